/** SQLite as a service that answers SQL on a TCP port, with clients that record each acknowledged row. */
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { Host } from '../../deploy/quickstart/cluster.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { POSTGRES_IMAGE } from './postgres-image.ts'
import { waitFor } from './waits.ts'

export const SQLITE = '/usr/bin/sqlite3'
const PORT = 7000
const PAUSE_MS = 300
/** With less than `extra`, SQLite may take back its last transaction after a power cut. */
export const SQLITE_SERVICE: readonly string[] = [
  ...[
    '--publish',
    `${PORT}:${PORT}`,
    '--stop-signal',
    'KILL',
    '--restart-delay',
    '1s',
    POSTGRES_IMAGE,
    'nc',
    '-ll',
    '-p',
    `${PORT}`,
  ],
  ...[
    '-e',
    SQLITE,
    '-bail',
    '-cmd',
    '.timeout 3000',
    '-cmd',
    'pragma synchronous=extra',
    '/sqlite/db',
  ],
]

export class SqliteClients {
  readonly rows: string[] = []
  readonly #hosts: readonly Host[]
  #writers: readonly Promise<void>[] = []
  #isStopped = false

  constructor(hosts: readonly Host[]) {
    this.#hosts = hosts
  }

  async start(): Promise<void> {
    await this.query('create table if not exists rows (id text primary key)')
    this.#writers = this.#hosts.map(async (host) => {
      for (; !this.#isStopped; await delay(PAUSE_MS)) {
        const id = randomUUID()
        await ask(host, `insert into rows values ('${id}')`).then(
          () => this.rows.push(id),
          () => undefined,
        )
      }
    })
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#writers)
  }

  query(sql: string): Promise<string> {
    return waitFor(`SQLite's answer to "${sql}"`, 120_000, () =>
      Promise.any(this.#hosts.map((host) => ask(host, sql))).catch(() => undefined),
    )
  }

  async listLost(): Promise<readonly string[]> {
    const rows = [...this.rows]
    const stored = new Set((await this.query('select id from rows')).split('\n'))
    return rows.filter((id) => !stored.has(id))
  }
}

async function ask({ netns, address }: Host, sql: string): Promise<string> {
  const argv = [...inNamespace(netns), 'busybox', 'nc', address, `${PORT}`]
  const running = promisify(execFile)('env', argv, { timeout: 5_000 })
  running.child.stdin?.on('error', () => undefined).end(`${sql};\nselect 'done';\n`)
  const { stdout } = await running
  if (!stdout.endsWith('done\n')) throw new Error('SQLite has not answered')
  return stdout.slice(0, -'done\n'.length).trim()
}
