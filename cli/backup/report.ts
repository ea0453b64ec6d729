/** Uploads a backup file, and prints the daemon's report of what its restore would do. */
import { statSync } from 'node:fs'
import {
  type Json,
  listAt,
  numberAt,
  parseJson,
  textAt,
  textsAt,
  timeAt,
} from '../../lib/json/json.ts'
import type { Query } from '../client.ts'
import type { Invocation, World } from '../command.ts'
import { openArchive } from '../image/archive.ts'
import { formatAgo } from '../text/ago.ts'
import { alignCells, DOCKER_LAYOUT } from '../text/table.ts'
import { formatMinute } from '../volume/phrases.ts'
import { toPasswordHeader } from './password.ts'
import { withProgress } from './progress.ts'

export type Upload = {
  readonly path: string
  readonly password: string
  readonly action: 'verify' | 'restore'
  readonly query: Query
  /** The word for the progress. */
  readonly verb: string
}

export async function upload(given: Invocation, sent: Upload): Promise<Json> {
  const { path, password, action, query, verb } = sent
  const file = openArchive(path)
  const { size } = statSync(path)
  const headers = { ...toPasswordHeader(password), 'Content-Type': 'application/octet-stream' }
  const pieces = withProgress(given, file, { verb, getTotal: () => size })
  const call = { method: 'POST', query, headers } as const
  return parseJson(await given.client.upload(`/tsswarm/v1/backup/${action}`, call, pieces))
}

export function printReport(world: World, report: Json): void {
  const age = formatAgo(timeAt(report, 'CreatedAt'), world.nowMs()).toLowerCase()
  const count = (number: number, noun: string): string =>
    `${number} ${noun}${number === 1 ? '' : 's'}`
  const held = [
    count(numberAt(report, 'Secrets'), 'secret'),
    count(numberAt(report, 'Configs'), 'config'),
    count(numberAt(report, 'Tokens'), 'API token'),
    count(numberAt(report, 'Certificates'), 'route certificate'),
    count(listAt(report, 'Images').length, 'image'),
  ]
  world.print(
    `The backup is intact. tsswarm ${textAt(report, 'Version')} made it of swarm ${textAt(report, 'ClusterID')} at ${formatMinute(report, 'CreatedAt')}, ${age}.`,
  )
  world.print(`It holds ${held.join(', ')}.`)
  for (const kind of ['Node', 'Volume', 'Service']) {
    const rows = listAt(report, `${kind}s`).map((row) => [textAt(row, 'Name'), textAt(row, 'Text')])
    const heading = [kind.toUpperCase(), 'AFTER A RESTORE']
    if (rows.length > 0) world.print(`\n${alignCells([heading, ...rows], DOCKER_LAYOUT)}`)
  }
  const warnings = textsAt(report, 'Warnings').map((warning) => `WARNING: ${warning}`)
  if (warnings.length > 0) world.print(`\n${warnings.join('\n')}`)
}
