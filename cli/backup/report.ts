/** Uploads a backup file, and prints the daemon's report of what its restore would do. */
import { statSync } from 'node:fs'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { timeAt } from '../../lib/json/json.ts'
import type { BackupReportJson } from '../../rules/api/backups.ts'
import type { Input, Key, Reply } from '../../rules/api/operations.ts'
import { toRequest } from '../client.ts'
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
  /** The word for the progress. */
  readonly verb: string
}

export async function upload<K extends Key>(
  given: Invocation,
  key: K,
  input: NoInfer<Input<K>>,
  sent: Upload,
): Promise<Reply<K>> {
  const { path, password, verb } = sent
  const file = openArchive(path)
  const { size } = statSync(path)
  const headers = { ...toPasswordHeader(password), 'Content-Type': 'application/octet-stream' }
  const pieces = withProgress(given, file, { verb, getTotal: () => size })
  const { path: route, ...call } = toRequest(key, input)
  return JSON.parse(await given.client.upload(route, { ...call, headers }, pieces))
}

export function printReport(world: World, report: BackupReportJson): void {
  const age = formatAgo(timeAt(report.CreatedAt), world.nowMs()).toLowerCase()
  const count = (number: number, noun: string): string =>
    `${number} ${noun}${number === 1 ? '' : 's'}`
  const held = [
    count(report.Secrets, 'secret'),
    count(report.Configs, 'config'),
    count(report.Tokens, 'API token'),
    count(report.Certificates, 'route certificate'),
    count(report.Images.length, 'image'),
  ]
  world.print(
    `The backup is intact. tsswarm ${toOwnVersion(report.Version)} made it of swarm ${report.ClusterID} at ${formatMinute(report.CreatedAt)}, ${age}.`,
  )
  world.print(`It holds ${held.join(', ')}.`)
  const { Nodes: NODE, Volumes: VOLUME, Services: SERVICE, APITokens: TOKEN = [] } = report
  for (const [kind, all] of Object.entries({ NODE, VOLUME, SERVICE, TOKEN })) {
    const rows = all.map((row) => [row.Name, row.Text])
    const heading = [kind, 'AFTER A RESTORE']
    if (rows.length > 0) world.print(`\n${alignCells([heading, ...rows], DOCKER_LAYOUT)}`)
  }
  const warnings = report.Warnings.map((warning) => `WARNING: ${warning}`)
  if (warnings.length > 0) world.print(`\n${warnings.join('\n')}`)
}
