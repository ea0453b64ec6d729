/** Tests that a copy of another stack's data is marked on the node and in its backups. */
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { COPY_LABEL } from '../../../lib/docker/labels.ts'
import { silentLog } from '../../../lib/log.ts'
import { emptyBackupMarks, emptyBackupOwner } from '../../../proto/gen/backups.ts'
import { emptyVolumeOrder } from '../../../proto/gen/volumes.ts'
import { listMarkFlags, listSnapshots } from '../backup/listing.ts'
import type { Repository } from '../backup/repository.ts'
import { BlockFiles } from '../blocks/block-files.ts'
import type { Commands } from '../commands.ts'
import { findRecord, newBlankRecord } from '../volume-record.ts'
import { Copies } from './copies.ts'
import { Pools } from './pools.ts'

const copiedFrom = ['pr', 'shop']

test('a restored copy gets the label with its sources, and keeps its other labels', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'tsswarm-copy-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const host: Commands = { run: async () => ({ exitCode: 0, stdout: '', stderr: '' }) }
  const blocks = new BlockFiles({ host, directory, runDirectory: directory })
  const pools = new Pools(host, directory, silentLog)
  const copies = new Copies({ host, directory, pools, blocks, log: silentLog })
  await mkdir(join(copies.folderOf('v', 'staging'), '_data'), { recursive: true })
  const order = { ...emptyVolumeOrder, volumeId: 'v', name: 'data', epoch: 2, copiedFrom }

  await copies.seal(
    { ...order, kind: 'restore' },
    { ...newBlankRecord(), labels: new Map([['a', 'b']]) },
  )

  const { labels = [] } = (await findRecord(copies.folderOf('v', 2))) ?? {}
  expect(Object.fromEntries(labels)).toEqual({ a: 'b', [COPY_LABEL]: 'pr,shop' })
})

test("the tags of a backup keep its volume's sources", async () => {
  const owner = { ...emptyBackupOwner, volumeId: 'v', copiedFrom }
  const flags = listMarkFlags('data', { ...emptyBackupMarks, owner, isRequested: false })
  const tags = flags.slice(1).map((flag) => flag.slice('--tag='.length))
  const repository: Pick<Repository, 'run'> = {
    run: async (_args, options) => {
      options?.onJson?.([{ tags }])
      return 0
    },
  }

  expect(await listSnapshots(repository, [])).toMatchObject([{ owner }])
})
