/** Runs the `BackupRunner` while this node is a manager, and carries out its writes and backups. */

import type { SwarmBackups } from '../../api/backup/swarm-backups.ts'
import type { StoredSwarmBackups, SwarmFile } from '../../engine/volumes/backup/backups.ts'
import { parsePassword } from '../../engine/volumes/backup/credentials.ts'
import { messageOf } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { type BackupOrder, BackupRunner } from '../../manager/backups/runner.ts'
import { localCaller } from '../../manager/manager.ts'
import {
  type BackupRunResult,
  type BackupScheduleChange,
  emptyBackupRunResult,
} from '../../proto/gen/backup-schedule.ts'
import { checkNewPassword } from '../../rules/data/backup-file.ts'
import { newError } from '../../rules/reasons/codes.ts'
import type { LoopPart, RoundTime } from '../io/main-loop.ts'
import { runJob } from '../jobs/run-job.ts'
import type { ManagerShell } from '../manager/manager-shell.ts'

type Manager = Pick<ManagerShell, 'view' | 'status' | 'write' | 'runner'>

export type RunnerShellOptions = {
  /** Returns undefined while this node runs no manager. */
  readonly findManager: () => { readonly nodeId: string; readonly shell: Manager } | undefined
  readonly files: Pick<SwarmBackups, 'create'>
  readonly repositories: Pick<StoredSwarmBackups, 'backUpSwarm'>
  readonly log: Log
}

const TICK_MS = 250

export class RunnerShell implements LoopPart {
  readonly #options: RunnerShellOptions
  #current: { readonly shell: Manager; readonly runner: BackupRunner } | undefined
  #job: AbortController | undefined
  #isWriting = false
  #tickedMs = -Infinity

  constructor(options: RunnerShellOptions) {
    this.#options = options
  }

  round({ wallMs, monotonicMs }: RoundTime): void {
    if (monotonicMs - this.#tickedMs < TICK_MS) return
    this.#tickedMs = monotonicMs
    const found = this.#options.findManager()
    if (found?.shell !== this.#current?.shell) {
      this.#job?.abort()
      const runner = found && new BackupRunner(found.nodeId, newId(systemRandom))
      this.#current = found && runner && { shell: found.shell, runner }
    }
    if (this.#current === undefined || this.#isWriting) return
    const { shell, runner } = this.#current
    runJob(shell.runner, 'backups of the swarm', {
      tick: () => [runner.tick(shell.view(), shell.status().isLeading, wallMs)],
      perform: async (effect) => {
        if (effect?.kind === 'abort') this.#job?.abort()
        if (effect?.kind === 'write') await this.#write(shell, effect.change)
        if (effect?.kind === 'start') await this.#backUp(runner, effect.order)
      },
      reset: () => {
        this.#current = undefined
      },
    })
  }

  /** The runner repeats a write that has failed, if it is still needed. */
  async #write(shell: Manager, backupScheduleChange: BackupScheduleChange): Promise<void> {
    this.#isWriting = true
    await shell
      .write({ caller: localCaller, body: { kind: 'backupScheduleChange', backupScheduleChange } })
      .catch((error) => this.#options.log.debug({ error }, 'the state of a backup was not stored'))
    this.#isWriting = false
  }

  async #backUp(runner: BackupRunner, order: BackupOrder): Promise<void> {
    const { log } = this.#options
    const { repository } = order.access
    this.#job = new AbortController()
    const { signal } = this.#job
    const result = await this.#store(order, signal).catch((error: unknown) => ({
      ...emptyBackupRunResult,
      error: messageOf(error) || 'the cause is unknown',
    }))
    if (signal.aborted) return
    if (result.error === '') log.info({ repository, id: result.snapshot }, 'swarm backed up')
    else log.warn({ repository, reason: result.error }, 'the backup of the swarm failed')
    runner.ended(order.runId, result)
  }

  async #store(order: BackupOrder, signal: AbortSignal): Promise<BackupRunResult> {
    const { files, repositories } = this.#options
    const { runId: _, keep, ...rest } = order
    const { access, checks } = order
    // One password opens the repository and the file, so a disaster needs only one.
    const password = Buffer.from(parsePassword(access.password))
    checkNewPassword(password)
    let missingImages = ''
    const over = new AbortController()
    const open = async (): Promise<SwarmFile> => {
      const made = await files.create(password, AbortSignal.any([signal, over.signal]))
      missingImages = made.catalog.missingImages.map(({ name }) => name).join(', ')
      return { blobs: made.catalog.blobs, readStart: made.readStart, readBlobs: made.readBlobs }
    }
    // An earlier backup may hold the only copy of an image that is missing now.
    const findRetention = () => (missingImages === '' ? keep : undefined)
    const request = { ...rest, findRetention, open }
    const { snapshot, bytes, place } = await repositories
      .backUpSwarm(request, signal)
      .finally(() => over.abort())
    return { snapshot, bytes, ...newError(''), missingImages, isChecked: checks, place }
  }
}
