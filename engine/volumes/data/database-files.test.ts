/** Tests which files count as those of a database, and the limits of the search. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { searchDatabase } from './database-files.ts'

function newFolder(files: readonly string[]): string {
  const root = mkdtempSync(join(tmpdir(), 'tsswarm-database-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  for (const file of files) {
    mkdirSync(dirname(join(root, file)), { recursive: true })
    writeFileSync(join(root, file), '')
  }
  return root
}

test.each([
  ['PostgreSQL', ['18/docker/PG_VERSION', '18/docker/global/pg_control']],
  ['MariaDB', ['ibdata1', 'aria_log_control']],
  ['MySQL', ['data/ibdata1']],
  ['MongoDB', ['db/WiredTiger']],
  ['Redis', ['appendonlydir/appendonly.aof.manifest']],
  ['etcd', ['default.etcd/member/snap/db', 'default.etcd/member/wal/0.wal']],
  ['NATS JetStream', ['jetstream/APP/streams/orders/msgs/1.blk']],
  ['NATS JetStream', ['$G/streams/orders/msgs/1.blk']],
  ['', ['vendor/laravel/jetstream/composer.json']],
  ['', ['app.sqlite', 'app.sqlite-wal', 'PG_VERSION']],
  ['', ['a/b/c/d/e/dump.rdb']],
])('the database is %j for %j', async (database, files) => {
  expect(await searchDatabase(newFolder(files))).toMatchObject({ database })
})

test('the search follows no link', async () => {
  const root = newFolder([])
  symlinkSync(newFolder(['dump.rdb']), join(root, 'link'))

  expect(await searchDatabase(root)).toEqual({ database: '', folders: 1 })
})

test('a wide folder neither hides a database nor makes the search long', async () => {
  const wide = (folder: string) => Array.from({ length: 600 }, (_, at) => `${folder}/${at}/file`)
  const found = await searchDatabase(newFolder([...wide('a'), ...wide('b/db'), 'b/db/WiredTiger']))

  expect(found.database).toBe('MongoDB')
  expect(found.folders).toBeLessThanOrEqual(64)
})
