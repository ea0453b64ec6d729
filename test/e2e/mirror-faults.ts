/**
 * Faults for PostgreSQL and SQLite on two mirrored volumes that fail over together. CI runs some of
 * them in `mirrors.test.ts`, and `bench/volumes/mirrors.ts` runs them all.
 */

import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Host } from '../../deploy/quickstart/cluster.ts'
import { findProcesses, kill, unmountBelow } from '../../deploy/quickstart/processes.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { assert, defined } from '../../lib/assert.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import type { Cluster } from './cluster.ts'
import { Database, untilCopied } from './database.ts'
import { POSTGRES_DATA } from './postgres-image.ts'
import { SQLITE_SERVICE, SqliteClients } from './sqlite.ts'
import { VolatileDisk } from './volatile-disk.ts'
import { waitFor } from './waits.ts'

export type Roles = Readonly<Record<'home' | 'mirror' | 'third', Host>>
type Role = keyof Roles
/** Causes a fault, and returns what ends it. That is called once the databases take writes. */
export type Fault = (site: MirrorSite, roles: Roles) => Promise<() => unknown>

const VOLUMES = ['shop_data', 'lite']
/** A partition lasts at least this long, which outlasts the managers' patience. */
const PARTITION_MS = 12_000

export const SITE_FAULTS: Readonly<Record<string, Fault>> = {
  'power cut of the home': cutPower('home'),
  'power cut of the mirror': cutPower('mirror'),
  'power cut of both': async (site, { home, mirror }) => {
    site.cutPower(home, mirror)
    await site.restorePower(mirror)
    return () => site.restorePower(home)
  },
  'power cut after a switch': async (site, { mirror }) => {
    await site.database.tsswarm('volume', 'move', 'shop_data', mirror.name)
    await site.database.untilWritten()
    site.cutPower(mirror)
    return () => site.restorePower(mirror)
  },
  'home cut off': partition('home mirror', 'mirror home', 'home third', 'third home'),
  'home and mirror apart': partition('home mirror', 'mirror home'),
  'home and third apart': partition('home third', 'third home'),
  'mirror and third apart': partition('mirror third', 'third mirror'),
  'mirror deaf to the home': partition('mirror home'),
  'home deaf to all': partition('home mirror', 'home third'),
  'frozen home': async ({ cluster }, { home }) => {
    // The kernel of a paused virtual machine answers no packet either.
    cluster.setLink(home, false)
    const pids = findProcesses([home.stateDirectory, runDirectoryOf(home)])
    for (const pid of pids) kill(pid, 'SIGSTOP')
    // The hosts share their loop devices, and `mount` asks about each. A front can do nothing alone.
    signalStorage(home, 'front', 'CONT')
    return () => {
      cluster.setLink(home, true)
      for (const pid of pids) kill(pid, 'SIGCONT')
    }
  },
  'killed front': killStorage('home', 'front'),
  'killed back': killStorage('home', 'back'),
  'killed server': killStorage('mirror', 'server'),
  'full disk at the home': fillDisk('home'),
  'full disk at the mirror': fillDisk('mirror'),
  'write errors at the home': refuseWrites('home'),
  'write errors at the mirror': refuseWrites('mirror'),
}

export class MirrorSite {
  readonly cluster: Cluster
  readonly database: Database
  readonly sqlite: SqliteClients
  readonly #disks: ReadonlyMap<Host, VolatileDisk>

  constructor(cluster: Cluster) {
    this.cluster = cluster
    this.database = new Database(cluster, 'shop', 5432)
    this.sqlite = new SqliteClients(cluster.hosts)
    this.#disks = new Map(
      cluster.hosts.map((host) => [
        host,
        new VolatileDisk(join(this.#folder, host.name), join(host.stateDirectory, 'volumes'), 3),
      ]),
    )
  }

  get #folder(): string {
    return join(this.cluster.state.place.folder, 'disks')
  }

  /** The cluster must have PostgreSQL's image with SQLite. */
  async open(): Promise<void> {
    const { database } = this
    await database.deploy({ mirrors: 1, size: '256m' })
    await database.tsswarm('volume', 'update', 'lite', '--mirrors', '1', '--size', '256m')
    const mounts = [
      'source=lite,target=/sqlite',
      `source=shop_data,target=${POSTGRES_DATA},readonly`,
    ]
    await database.tsswarm(
      'service',
      'create',
      '--name',
      'lite',
      ...mounts.flatMap((each) => ['--mount', each]),
      ...SQLITE_SERVICE,
    )
    await this.sqlite.start()
    database.startWriters()
  }

  async close(): Promise<void> {
    await Promise.all([this.database.stopWriters(), this.sqlite.stop()])
    unmountBelow([this.#folder])
  }

  /** Waits until all nodes are up and both mirrors are in sync. */
  async untilProtected(): Promise<Roles> {
    const { cluster, database } = this
    for (const host of cluster.hosts) await cluster.untilReady(host, cluster.hosts.length)
    await database.untilWritten()
    const count = this.sqlite.rows.length
    await waitFor('a row in SQLite', 120_000, async () => this.sqlite.rows[count])
    let name = ''
    for (const volume of VOLUMES) name = await untilCopied(cluster, volume)
    const home = await database.home()
    const find = (holds: (host: Host) => boolean): Host =>
      defined(cluster.hosts.find(holds), 'there are three hosts')
    return {
      home,
      mirror: find((host) => host.name === name),
      third: find((host) => host !== home && host.name !== name),
    }
  }

  /** Returns the longest time without an acknowledged row in PostgreSQL. Throws if data was harmed. */
  async suffer(fault: Fault): Promise<number> {
    const { database, sqlite } = this
    const roles = await this.untilProtected()
    const beganMs = performance.now()
    const end = await fault(this, roles)
    await database.untilWritten().finally(end)
    await this.untilProtected()
    const harm = [await database.listLost(), await sqlite.listLost(), database.listOverlapping()]
    assert(
      harm.flat().length === 0,
      `no row is lost, and one server writes: ${JSON.stringify(harm)}`,
    )
    await database.checkIntegrity()
    assert((await sqlite.query('pragma integrity_check')) === 'ok', 'SQLite finds no damage')
    return database.measurePause(beganMs)
  }

  cutPower(...hosts: readonly Host[]): void {
    for (const host of hosts) this.cluster.setLink(host, false)
    for (const host of hosts) this.#disks.get(host)?.cutPower()
    for (const host of hosts) this.cluster.cutPower(host)
  }

  async restorePower(host: Host): Promise<void> {
    await this.#disks.get(host)?.restorePower()
    await this.cluster.start(host)
  }
}

/** Sends a signal to the host's storage daemons of one kind. */
export function signalStorage(host: Host, kind: string, signal: string): void {
  execFileSync('sh', ['-c', `kill -${signal} $(cat blocks/*/${kind}*.pid)`], {
    cwd: runDirectoryOf(host),
  })
}

function cutPower(role: Role): Fault {
  return async (site, roles) => {
    site.cutPower(roles[role])
    return () => site.restorePower(roles[role])
  }
}

/** In each pair, the first host drops what the second one sends. */
function partition(...pairs: readonly `${Role} ${Role}`[]): Fault {
  const nft = ({ netns }: Host, input: string): unknown =>
    execFileSync('env', [...inNamespace(netns), 'nft', '-f', '-'], { input })
  return async (_site, roles) => {
    for (const [role, host] of Object.entries(roles)) {
      const rules = Object.entries(roles)
        .filter(([other]) => pairs.some((pair) => pair === `${role} ${other}`))
        .map(([, { address }]) => `ip saddr ${address} drop;`)
      nft(
        host,
        `table ip apart { chain input { type filter hook prerouting priority -400; ${rules.join(' ')} }; }\n`,
      )
    }
    await delay(PARTITION_MS)
    return () => Object.values(roles).map((host) => nft(host, 'delete table ip apart\n'))
  }
}

function killStorage(role: Role, kind: string): Fault {
  return async (_site, roles) => {
    signalStorage(roles[role], kind, 'KILL')
    return () => undefined
  }
}

/** The link breaks too, so the full host has to end one, and to try another. */
function fillDisk(role: Role): Fault {
  return async ({ database }, roles) => {
    const cwd = join(roles[role].stateDirectory, 'volumes')
    execFileSync('sh', ['-c', 'fallocate -l 1t filler; cat /dev/zero >>filler; :'], {
      cwd,
      stdio: 'ignore',
    })
    await database.query(
      'create table filling as select generate_series(1, 100000); drop table filling; checkpoint',
    )
    signalStorage(roles.home, 'back', 'KILL')
    return () => rmSync(join(cwd, 'filler'))
  }
}

/** ext4 refuses each write to an immutable file, also through a descriptor that is open. */
function refuseWrites(role: Role): Fault {
  return async (_site, roles) => {
    const cwd = join(roles[role].stateDirectory, 'volumes', 'blocks')
    execFileSync('sh', ['-c', 'chattr +i */*/image'], { cwd })
    return () => execFileSync('sh', ['-c', 'chattr -i */*/image'], { cwd })
  }
}

function runDirectoryOf({ stateDirectory }: Host): string {
  return openHostPaths(stateDirectory).runDirectory
}
