/** Follows docs/going-back.md and docs/upgrade-postgresql.md word for word. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, openCluster } from './cluster.ts'
import { loadPostgres, untilCopied } from './database.ts'
import { Guide } from './guide.ts'
import { writeNextPostgresImage } from './next-postgres-image.ts'

const LONG = { timeout: 300_000 }
let cluster: Cluster
let guide: Guide

beforeAll(async () => {
  cluster = await openCluster(65, { hosts: 2, managers: 1 })
  const { folder } = cluster.state.place
  const run = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))
  await loadPostgres(cluster)
  writeNextPostgresImage(join(folder, 'next.tar'))
  await run(`image load --input ${folder}/next.tar`)
  await run(`swarm update --production --yes --backup-to ${folder}/backups`)
  const pages = ['going-back', 'upgrade-postgresql'].map((name) =>
    readFileSync(join(import.meta.dirname, `../../docs/${name}.md`), 'utf8'),
  )
  guide = new Guide(pages.join('\n'), cluster, {})
}, LONG.timeout)

afterAll(() => cluster.close())

test.for([
  ['An example', /^INSERT 0 1$/m],
  ['Undo a bad migration', /has revision 1 and its data again.*To undo this.*^ tea$/ms],
  ['Choose another point', /before a deployment.*went back.*on request/s],
  ['Get one table back', /^ tea +\| later$/m],
  ['Dump the old database', /^$/],
  ['Start the new version', /^ 18\.\d+.*^ tea$/ms],
  ['Go back', /^ (?!18)\d+\.\d+.*^ tea$/ms],
] as const)('%s', LONG, async ([title, expected]) => {
  expect(await guide.follow(title)).toMatch(expected)
  await untilCopied(cluster, 'shop_data')
})
