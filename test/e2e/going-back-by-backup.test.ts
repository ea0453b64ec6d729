/** Undoes the migration of docs/going-back.md on one host, where a backup stands in for a checkpoint. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { openCluster } from './cluster.ts'
import { loadPostgres } from './database.ts'
import { Guide } from './guide.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/going-back.md'), 'utf8')

test.for([
  [true, 'a backup before each deployment takes their place'],
  [false, 'its tasks stop for a backup before each deployment'],
] as const)('a volume with snapshots: %s', { timeout: 300_000 }, async ([snapshots, note]) => {
  const cluster = await openCluster(7, { hosts: 1, managers: 1 })
  onTestFinished(() => cluster.close())
  await loadPostgres(cluster)
  const destination = join(cluster.state.place.folder, 'backups')
  const update = ['swarm', 'update', '--production', '--yes', '--backup-to', destination]
  await mustTsswarm(cluster.host(1), ...update)
  const declared = `\n  data:\n    x-tsswarm: { snapshots: ${snapshots} }\n`
  const guide = new Guide(PAGE.replace('\n  data:\n', declared), cluster, {})

  expect((await guide.follow('An example')).replace(/\s+/g, ' ')).toContain(note)
  expect(await guide.follow('Undo a bad migration')).toMatch(/goes back to its backup.*^ tea$/ms)
})
