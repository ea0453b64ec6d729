/** Follows docs/going-back.md and docs/upgrade-postgresql.md word for word. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, openCluster } from './cluster.ts'
import { loadPostgres, untilCopied } from './database.ts'
import { Guide } from './guide.ts'
import { writeNextPostgresImage } from './next-postgres-image.ts'

const LONG = { timeout: 300_000 }
const CLUSTER = 65

function readPage(name: string): string {
  return readFileSync(join(import.meta.dirname, `../../docs/${name}.md`), 'utf8')
}

describe('on two hosts', () => {
  let cluster: Cluster
  let guide: Guide

  beforeAll(async () => {
    cluster = await openCluster(CLUSTER, { hosts: 2, managers: 1 })
    const { folder } = cluster.state.place
    const run = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))
    await loadPostgres(cluster)
    writeNextPostgresImage(join(folder, 'next.tar'))
    await run(`image load --input ${folder}/next.tar`)
    await run(`swarm update --production --yes --backup-to ${folder}/backups`)
    guide = new Guide(['going-back', 'upgrade-postgresql'].map(readPage).join('\n'), cluster, {})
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
})

test.for([
  [true, 'a backup before each deployment takes their place'],
  [false, 'its tasks stop for a backup before each deployment'],
] as const)(
  'on one host, a backup undoes the migration (snapshots: %s)',
  LONG,
  async ([snapshots, note]) => {
    const cluster = await openCluster(CLUSTER, { hosts: 1, managers: 1 })
    onTestFinished(() => cluster.close())
    await loadPostgres(cluster)
    const destination = join(cluster.state.place.folder, 'backups')
    const update = ['swarm', 'update', '--production', '--yes', '--backup-to', destination]
    await mustTsswarm(cluster.host(1), ...update)
    const declared = `\n  data:\n    x-tsswarm: { snapshots: ${snapshots} }\n`
    // The first backup, and the one after going back, may stop the database for a moment.
    const page = readPage('going-back')
      .replace('\n  data:\n', declared)
      .replace(/^tsswarm task exec .*/gm, 'until $&; do sleep 1; done')
    const guide = new Guide(page, cluster, {})

    expect((await guide.follow('An example')).replace(/\s+/g, ' ')).toContain(note)
    expect(await guide.follow('Undo a bad migration')).toMatch(/goes back to its backup.*^ tea$/ms)
  },
)
