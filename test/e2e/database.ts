/**
 * PostgreSQL as a stack on a test cluster, with clients that record each acknowledged row. The
 * end-to-end tests and `bench/volumes.ts` use it.
 */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { type Host, isRunning, mustTsswarm, waitFor } from '../../deploy/quickstart/cluster.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { defined } from '../../lib/assert.ts'
import { asJson, asList, BRIEF_WATCH, type Cluster } from './cluster.ts'
import {
  POSTGRES_DATA,
  POSTGRES_IMAGE,
  postgresProgram,
  writePostgresImage,
} from './postgres-image.ts'
import { type Row, RowWriter } from './row-writer.ts'

const WAIT_MS = 180_000
const PASSWORD = 'test'
/** With these, a client gives up a server that has lost power or its network. */
const TIMEOUTS = 'connect_timeout=2&tcp_user_timeout=2000&keepalives_idle=1&keepalives_interval=1'

type Json = Readonly<Record<string, unknown>>

export async function loadPostgres(
  cluster: Cluster,
  ...programs: readonly string[]
): Promise<void> {
  const archive = join(cluster.state.place.folder, 'postgres.tar')
  writePostgresImage(archive, programs)
  await mustTsswarm(cluster.host(1), 'image', 'load', '--input', archive)
}

/** Returns the status of a volume once it meets the condition. It asks any manager that is up. */
export function untilVolume(
  cluster: Cluster,
  name: string,
  what: string,
  holds: (status: Json) => unknown,
): Promise<Json> {
  let last: unknown
  return waitFor(`volume ${name} ${what}`, WAIT_MS, async () => {
    const asked = cluster.hosts.filter(isRunning)
    last = await Promise.any(
      asked.map((host) => cluster.call(host, 'GET', `/tsswarm/v1/volumes/${name}`)),
    ).catch(() => undefined)
    return last !== undefined && holds(asJson(last)) ? asJson(last) : undefined
  }).catch((cause) => {
    throw new Error(`volume ${name} is ${JSON.stringify(last)}`, { cause })
  })
}

/** Waits until a standby has a copy from after this call, or a mirror is in sync, and returns its host's name. */
export async function untilCopied(cluster: Cluster, name: string): Promise<string> {
  const sinceMs = Date.now()
  const find = ({ Standbys }: Json): Json | undefined =>
    asList(Standbys).find((standby) => isFresh(standby, sinceMs))
  return String(find(await untilVolume(cluster, name, 'to be copied', find))?.['Node'])
}

export function isFresh({ TakenAt, Mirror, NodeState }: Json, sinceMs: number): boolean {
  if (Mirror === undefined) return Date.parse(String(TakenAt)) > sinceMs
  return asJson(Mirror)['State'] === 'in-sync' && NodeState === 'ready'
}

export class Database {
  readonly stack: string
  readonly service: string
  readonly volume: string
  readonly #cluster: Cluster
  readonly #port: number
  readonly #wal: Json | undefined
  #writers: RowWriter[] = []
  #deployments = 0

  /** With the settings `wal`, the write-ahead log gets a volume of its own. */
  constructor(cluster: Cluster, stack: string, port: number, wal?: Json) {
    this.#wal = wal
    this.#cluster = cluster
    this.#port = port
    this.stack = stack
    this.service = `${stack}_db`
    this.volume = `${stack}_data`
  }

  /** Runs `tsswarm` on the first host that has power. */
  tsswarm(...args: readonly string[]): Promise<string> {
    return mustTsswarm(defined(this.#cluster.hosts.find(isRunning), 'a host is up'), ...args)
  }

  /** Deploys a Compose file that replaces the task. `settings` are those of the volume. */
  async deploy(settings?: Json, ...flags: readonly string[]): Promise<void> {
    const wal = this.#wal && { 'x-tsswarm': settings && this.#wal }
    const db = {
      image: POSTGRES_IMAGE,
      environment: {
        POSTGRES_PASSWORD: PASSWORD,
        POSTGRES_INITDB_WALDIR: wal && '/wal',
        DEPLOYMENT: String(++this.#deployments),
      },
      ports: [`${this.#port}:5432`],
      volumes: [`data:${POSTGRES_DATA}`, ...(wal ? ['wal:/wal'] : [])],
      deploy: BRIEF_WATCH,
    }
    const file = join(this.#cluster.state.place.folder, `${this.stack}.yaml`)
    const data = settings === undefined ? {} : { 'x-tsswarm': settings }
    writeFileSync(file, JSON.stringify({ services: { db }, volumes: { data, wal } }))
    await this.tsswarm('stack', 'deploy', ...flags, '-c', file, this.stack)
    // The table is created only once, so clients cannot write to a database that is new.
    if (this.#deployments === 1)
      await this.query('create table if not exists rows (id uuid primary key)')
  }

  /** Returns the address of the published port on these hosts. */
  url(hosts: readonly Host[] = this.#cluster.hosts.filter(isRunning)): string {
    const places = hosts.map(({ address }) => `${address}:${this.#port}`)
    return `postgresql://postgres:${PASSWORD}@${places.join()}/postgres?${TIMEOUTS}`
  }

  /** Runs one of PostgreSQL's clients against the database, and returns its output. */
  async run(program: string, ...args: readonly string[]): Promise<string> {
    const options = { maxBuffer: 1 << 28 }
    const run = promisify(execFile)
    return (await run(postgresProgram(program), [...args, this.url()], options)).stdout.trim()
  }

  /** Repeats a statement until the database answers. */
  query(sql: string): Promise<string> {
    return waitFor(`an answer to "${sql}"`, WAIT_MS, () =>
      this.run('psql', '-qAtXc', sql).catch(() => undefined),
    )
  }

  /** Throws if `pg_amcheck` finds a damaged table or index. */
  async checkIntegrity(): Promise<void> {
    await this.run('pg_amcheck', '--install-missing', '--heapallindexed')
  }

  /** Starts one client on each host. It goes on when its host is cut off from the others. */
  startWriters(hosts: readonly Host[] = this.#cluster.hosts): void {
    this.#writers = hosts.map((host) => new RowWriter(this.url([host]), inNamespace(host.netns)))
  }

  async stopWriters(): Promise<void> {
    await Promise.all(this.#writers.map((writer) => writer.stop()))
  }

  countFailures(): number {
    return this.#writers.reduce((sum, { failures }) => sum + failures, 0)
  }

  /** Returns the rows since `startWriters`, in the order of their acknowledgement. */
  listRows(): readonly Row[] {
    return this.#writers
      .flatMap(({ rows }) => rows)
      .toSorted((a, b) => a.acknowledgedMs - b.acknowledgedMs)
  }

  /** Returns the longest time without an acknowledged row, from the last row before `sinceMs` on. */
  measurePause(sinceMs = 0): number {
    const times = this.listRows().map(({ acknowledgedMs }) => acknowledgedMs)
    return Math.max(...times.map((ms, at) => (ms < sinceMs ? 0 : ms - (times[at - 1] ?? ms))))
  }

  /** Waits for a row that is sent after this call. It can be limited to a new server. */
  untilWritten(formerServer = ''): Promise<Row> {
    const sinceMs = performance.now()
    return waitFor('an acknowledged row', WAIT_MS, async () =>
      this.listRows().find(({ sentMs, server }) => sentMs > sinceMs && server !== formerServer),
    )
  }

  /** Returns the acknowledged rows that the database does not have. */
  async listLost(): Promise<readonly Row[]> {
    const rows = this.listRows()
    const stored = new Set((await this.query('select id from rows')).split('\n'))
    return rows.filter(({ id }) => !stored.has(id))
  }

  /** Returns the rows that a server took although a later server had answered already. */
  listOverlapping(): readonly Row[] {
    const rows = this.listRows()
    const firsts = [...Map.groupBy(rows, ({ server }) => server).values()].flatMap(
      ([first]) => first ?? [],
    )
    return rows.filter((row) =>
      firsts
        .slice(firsts.findIndex(({ server }) => server === row.server) + 1)
        .some(({ acknowledgedMs }) => acknowledgedMs < row.sentMs),
    )
  }

  until(what: string, holds: (status: Json) => unknown): Promise<Json> {
    return untilVolume(this.#cluster, this.volume, what, holds)
  }

  /** Deletes the copies that earlier operations have left. Unfinished ones go by themselves. */
  async discardCopies(): Promise<void> {
    for (const name of [this.volume, ...(this.#wal ? [`${this.stack}_wal`] : [])]) {
      const { Copies } = await untilVolume(this.#cluster, name, 'to be known', Boolean)
      if (asList(Copies).some(({ Reason }) => Reason !== 'unfinished'))
        await this.tsswarm('volume', 'discard', '--yes', name)
      await untilVolume(this.#cluster, name, 'to have one copy', ({ Copies }) => !asList(Copies)[0])
    }
  }

  /** Waits until no operation is under way, and returns the home. */
  async home(): Promise<Host> {
    const { Home } = await this.until('to be ready', ({ State }) => State === 'ready')
    const { Node } = asJson(Home)
    return defined(
      this.#cluster.hosts.find(({ name }) => name === Node),
      'the home is a host',
    )
  }
}
