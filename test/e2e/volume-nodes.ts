/**
 * The volume stores of several nodes on one host, with the real programs. Their streams are direct
 * calls, and the test plays the managers.
 */

import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { killAll, unmountBelow } from '../../deploy/quickstart/processes.ts'
import type { Host, RunResult } from '../../engine/runtime/host.ts'
import type { JobOptions, JobResult } from '../../engine/runtime/volume-data.ts'
import type { VolumeExchange } from '../../engine/runtime/volume-sharing.ts'
import {
  NodeVolumeData,
  type NodeVolumeDataOptions,
} from '../../engine/volumes/data/node-volume-data.ts'
import { Pools, WITHOUT_MOUNTS } from '../../engine/volumes/data/pools.ts'
import { Freezer } from '../../engine/volumes/freezer.ts'
import {
  VolumeStore,
  type VolumeStoreOptions,
  type VolumeUser,
} from '../../engine/volumes/volume-store.ts'
import { MIB } from '../../lib/amount.ts'
import { silentLog } from '../../lib/log.ts'
import {
  emptyVolumeClaim,
  emptyVolumeHome,
  emptyVolumeOrder,
  type VolumeHome,
  type VolumeOrder,
} from '../../proto/gen/volumes.ts'
import { newLocalPrograms } from '../local-programs.ts'

export const NAME = 'db'
export const SIZE_BYTES: number = 256 * MIB
/** This script leaves a volume with only the room that it had in format 3. */
export const FILL_RESERVE = 'fallocate -l 128m filler'

export type NodeSetup = Partial<
  Pick<NodeVolumeDataOptions, 'exec' | 'host' | 'provideImage' | 'growsMounted' | 'reserveBytes'>
> &
  Pick<VolumeStoreOptions, 'engine'> & {
    readonly backups?: Partial<NodeVolumeDataOptions['backups']>
    readonly listing?: NodeVolumeDataOptions['engine']
    /** Gives the node a disk of its own with this file system. */
    readonly disk?: 'btrfs' | 'tmpfs' | 'ext4'
  }

export type CopyPlan = Partial<VolumeOrder> & {
  /** Changes the stream on its way. */
  readonly through?: (exchange: VolumeExchange) => VolumeExchange
  readonly options?: Partial<JobOptions>
}

let jobs = 0

export class VolumeNode {
  readonly id: string
  readonly directory: string
  readonly store: VolumeStore
  readonly data: NodeVolumeData
  /** The path of the live copy's files. */
  readonly files: string
  readonly commands: (readonly string[])[] = []
  users: readonly VolumeUser[] = []
  home: VolumeHome = { ...emptyVolumeHome, id: 'v1', name: NAME, isClaimed: true }
  hasSnapshots = false
  release: (name: string) => Promise<'kept' | undefined> = async () => undefined
  findHome: (name: string) => Promise<string> = () => Promise.resolve('')
  source: VolumeExchange | undefined

  constructor(id: string, { disk, engine, listing, backups, ...others }: NodeSetup = {}) {
    const root = mkdtempSync(join(tmpdir(), 'tsswarm-data-'))
    const directory = join(root, 'volumes')
    onTestFinished(async () => {
      await this.data.close()
      killAll([root])
      unmountBelow([root])
      rmSync(root, { recursive: true, force: true })
    })
    mkdirSync(directory)
    if (disk === 'tmpfs') sh(root, 'mount -t tmpfs -o size=160m tmpfs volumes')
    if (disk === 'ext4') sh(root, 'truncate -s 1g d; mkfs.ext4 -q d; mount -o loop d volumes')
    if (disk === 'btrfs') {
      sh(root, 'truncate -s 1g d')
      execFileSync('env', [...WITHOUT_MOUNTS, 'mkfs.btrfs', '-q', 'd'], { cwd: root })
      sh(root, 'mount -o loop d volumes')
    }
    const run = (argv: readonly string[]): Promise<RunResult> => {
      this.commands.push(argv)
      return runProgram(argv)
    }
    const pools = new Pools({ run }, directory, silentLog)
    const unused = (): Promise<never> => Promise.reject(new Error('the test does not expect this'))
    this.id = id
    this.directory = directory
    this.files = join(directory, 'named', NAME, '_data')
    this.store = new VolumeStore({ run } as Host, {
      directory,
      engine,
      listUsers: async () => this.users,
      attach: (folder) => this.data.attach(folder),
      requireLocal: (name) => this.data.requireLocal(name),
      expectChange: (name) => this.data.expectChange(name),
      beforeRemove: (name, folder, wish) => this.data.beforeRemove(name, folder, wish),
    })
    this.data = new NodeVolumeData({
      host: { run },
      directory,
      pools,
      store: this.store,
      programs: newLocalPrograms(root),
      log: silentLog,
      engine: listing,
      // The id of a test's container is the file that freezes it.
      freezer: new Freezer({
        host: { run },
        directory: join(root, 'frozen'),
        findSwitch: (file) => file,
      }),
      readerWaitMs: 200,
      runDirectory: join(root, 'run'),
      killContainer: async (id) => {
        this.users = this.users.filter(({ taskId }) => taskId !== id)
      },
      backups: {
        backUp: unused,
        findUnchanged: unused,
        restore: unused,
        probe: unused,
        check: unused,
        prune: unused,
        ...backups,
      },
      exec: unused,
      provideImage: unused,
      ...others,
    })
    this.data.connect({
      reach: () => this.source ?? this.data.serve(id),
      findHome: (name) => this.findHome(name),
      release: (name) => this.release(name),
    })
  }

  run(order: Partial<VolumeOrder>, options: Partial<JobOptions> = {}): Promise<JobResult> {
    jobs += 1
    const ids = { volumeId: 'v1', jobId: `job${jobs}`, name: NAME }
    return this.data.run(
      { ...emptyVolumeOrder, ...ids, sizeBytes: SIZE_BYTES, ...order },
      { signal: new AbortController().signal, onProgress: () => undefined, ...options },
    )
  }

  /** Claims a new volume with epoch 1, and runs a script in it. */
  async create(wantsSnapshots: boolean, script = 'echo one > file'): Promise<this> {
    const claim = { ...emptyVolumeClaim, isFirstUse: true }
    await this.run({ kind: 'claim', epoch: 1, claim, wantsSnapshots })
    await this.open(1, wantsSnapshots)
    this.sh(script)
    return this
  }

  /** Makes this node the home. */
  async open(epoch: number, hasSnapshots: boolean = this.hasSnapshots): Promise<void> {
    this.hasSnapshots = hasSnapshots
    this.setHome({ epoch, readers: [] })
    await this.data.open(this.home)
  }

  setHome(change: Partial<VolumeHome>): void {
    this.home = { ...this.home, ...change }
    this.data.setHomes([this.home])
  }

  /** Gives both nodes their orders for one copy. */
  copy(from: VolumeNode, { through, options, ...order }: CopyPlan): Promise<JobResult> {
    jobs += 1
    const { jobId = `job${jobs}`, epoch = 0 } = order
    const keepSnapshots = [...(order.keepSnapshots ?? []), jobId]
    from.setHome({
      readers: [{ jobId, nodeId: this.id, isFinal: epoch !== 0, momentId: '' }],
      keepSnapshots,
    })
    const exchange = from.data.serve(this.id)
    this.source = through?.(exchange) ?? exchange
    const { hasSnapshots } = from
    const source = { nodeId: from.id, addr: '', epoch: from.home.epoch, hasSnapshots }
    return this.run({ kind: 'copy', source, ...order, jobId, keepSnapshots }, options)
  }

  /** Runs a script in the live copy. */
  sh(script: string): string {
    return sh(this.files, script)
  }

  /** Returns the paths that match a pattern below the folder of the node's volumes. */
  list(pattern: string): readonly string[] {
    return sh(this.directory, `ls -d ${pattern} 2>/dev/null || true`).split('\n').filter(Boolean)
  }

  /** Takes away all mounts, as a reboot does. */
  reboot(): void {
    unmountBelow([join(this.directory, 'pools')])
  }
}

export function sh(cwd: string, script: string): string {
  return execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8', stdio: 'pipe' }).trim()
}

export function runProgram([name = '', ...args]: readonly string[]): Promise<RunResult> {
  return new Promise((resolve) => {
    execFile(name, args, (error, stdout, stderr) =>
      resolve({ exitCode: error === null ? 0 : Number(error.code) || 1, stdout, stderr }),
    )
  })
}
