/** Tests what a node notes in its plain volumes, and what it says about them. */
import { mkdtemp, rm, stat, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { silentLog } from '../../../lib/log.ts'
import {
  emptyVolumeClaim,
  emptyVolumeHome,
  emptyVolumeOrder,
  type VolumeHome,
} from '../../../proto/gen/volumes.ts'
import type { Host } from '../../runtime/host.ts'
import { VolumeStore } from '../volume-store.ts'
import { NodeVolumeData, type NodeVolumeDataOptions } from './node-volume-data.ts'
import { Pools } from './pools.ts'

const HOME: VolumeHome = { ...emptyVolumeHome, id: 'v', name: 'data', epoch: 1, isClaimed: true }

async function newNode() {
  const directory = await mkdtemp(join(tmpdir(), 'tsswarm-live-'))
  const host: Pick<Host, 'run'> = { run: async () => ({ exitCode: 0, stdout: '', stderr: '' }) }
  const store = new VolumeStore(host as Host, { directory, listUsers: async () => [] })
  const pools = new Pools(host, directory, silentLog)
  const options = { host, directory, runDirectory: directory, pools, store, log: silentLog }
  const data = new NodeVolumeData(options as NodeVolumeDataOptions)
  onTestFinished(async () => {
    await data.close()
    await rm(directory, { recursive: true })
  })
  await store.create({ name: 'data', labels: new Map(), options: new Map() })
  const claim = (epoch: number) =>
    data.run(
      {
        ...emptyVolumeOrder,
        kind: 'claim',
        jobId: `j${epoch}`,
        volumeId: 'v',
        name: 'data',
        epoch,
        claim: { ...emptyVolumeClaim, mode: 'existing' },
      },
      { signal: new AbortController().signal, onProgress: () => undefined },
    )
  const readCode = async () => (await data.describe()).copies[0]?.code
  return { data, claim, readCode, folder: store.folderOf('data') }
}

test('a copy notes each new code once, also without a task', async () => {
  const { data, claim, readCode, folder } = await newNode()
  await claim(1)
  data.setHomes([{ ...HOME, code: 'a' }])
  data.setHomes([{ ...HOME, code: 'b' }])
  await expect.poll(readCode).toBe('b')
  const written = await stat(join(folder, 'copy.json'))

  await data.open({ ...HOME, code: 'b' })

  expect((await stat(join(folder, 'copy.json'))).ino).toBe(written.ino)
  await data.open(HOME)
  expect(await readCode()).toBe('b')
})

test('a restored swarm cannot open a copy with other code, also after an adoption', async () => {
  const { data, claim, readCode } = await newNode()
  await claim(1)
  await data.open({ ...HOME, code: 'later', requiresCode: true })
  await claim(2)

  const opening = data.open({ ...HOME, epoch: 2, code: 'restored', requiresCode: true })

  await expect(opening).rejects.toMatchObject({ code: 'unavailable', retriable: true })
  expect(await readCode()).toBe('later')
})

test('a folder that cannot be read may have files, and a missing one has none', async () => {
  const { data, folder } = await newNode()
  const hasFiles = async () => (await data.describe()).volumes[0]?.hasUnclaimedFiles
  await rm(join(folder, '_data'), { recursive: true })
  expect(await hasFiles()).toBe(false)

  // Root may read any folder, but nobody can follow a link to itself.
  await symlink('_data', join(folder, '_data'))

  expect(await hasFiles()).toBe(true)
})
