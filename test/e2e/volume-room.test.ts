/** Tests the room that real old copies take, and how it is counted. The test plays the managers. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { emptyVolumeClaim } from '../../proto/gen/volumes.ts'
import { SIZE_BYTES, sh, VolumeNode } from './volume-nodes.ts'

const FORMS = [{ wantsBlockFile: true }, { wantsSnapshots: true }]
/** The files take 10 MiB, and the journal and the inodes of ext4 up to 16 MiB each. */
const SHRUNK_BYTES_MAX = 48 * MIB
/** The deleted file leaves blocks that are free, but have been written. */
const FILL = 'head -c 9M /dev/urandom >file; head -c 90M /dev/urandom >gone; sync -f .; rm gone'

async function newVolume(form: object): Promise<VolumeNode> {
  const a = new VolumeNode('a', { disk: 'ext4' })
  await a.run({ ...form, kind: 'claim', epoch: 1, claim: emptyVolumeClaim })
  await a.open(1)
  a.sh(FILL)
  return a
}

async function setAside(a: VolumeNode, baseEpoch = 0): Promise<void> {
  a.data.setHomes([])
  await a.run({ kind: 'tidy', baseEpoch })
}

function adopt(a: VolumeNode, fromEpoch: number): Promise<unknown> {
  return a.run({ kind: 'claim', epoch: fromEpoch + 1, claim: { ...emptyVolumeClaim, fromEpoch } })
}

async function measure(a: VolumeNode, part: string): Promise<number> {
  const stored = await a.data.listStored()
  expect(stored.map((each) => each.part)).toEqual([part])
  return stored[0]?.bytes ?? 0
}

test.each(FORMS)('an old copy with %j shrinks, and is whole and reserved again', async (form) => {
  const a = await newVolume(form)
  const sum = a.sh('md5sum file')

  for (const epoch of [1, 2]) {
    await setAside(a)
    expect(await measure(a, `old copy ${epoch}`)).toBeLessThan(SHRUNK_BYTES_MAX)
    await adopt(a, epoch)

    expect(await measure(a, '')).toBeGreaterThanOrEqual(SIZE_BYTES)
    expect(a.sh('md5sum file')).toBe(sum)
  }
})

test.each(FORMS)('an old copy with %j stays aside while the disk lacks its size', async (form) => {
  const a = await newVolume(form)
  await setAside(a)
  sh(a.directory, 'fallocate -l $(($(stat -f -c %a .) * 4096 - 200000000)) filler')

  expect((await a.data.describe()).copies[0]?.lackingBytes).toBeGreaterThan(0)
  await expect(adopt(a, 1)).rejects.toThrow('free up space on the node')
  sh(a.directory, 'rm filler; sync -f .')

  expect((await a.data.describe()).copies).toMatchObject([{ kind: 'kept', lackingBytes: 0 }])
})

test('the block file of a home that has lost its power shrinks, and keeps its synced files', async () => {
  const a = await newVolume({ wantsBlockFile: true })
  const sum = a.sh('sync -f .; head -c 1M /dev/urandom >late; sync late; md5sum file late')
  sh(a.directory, 'cp --sparse=never blocks/db/*/image crashed')
  await setAside(a, 1)
  sh(a.directory, 'mv crashed blocks/db/*/image')

  await setAside(a)

  expect(await measure(a, 'old copy 1')).toBeLessThan(SHRUNK_BYTES_MAX)
  await adopt(a, 1)
  expect(a.sh('md5sum file late')).toBe(sum)
})

test('a block file keeps all blocks if a mirror builds on it, shares it, or its bitmap is wrong', async () => {
  const a = await newVolume({ wantsBlockFile: true })
  const block = sh(a.files, "filefrag -v file | tr -d '.:' | awk '$1 == 0 { print $4 }'")

  await setAside(a, 1)
  sh(a.directory, 'ln blocks/db/*/image shared')
  await setAside(a)
  sh(a.directory, `rm shared; debugfs -w -R 'freeb ${block} 100' blocks/db/*/image`)
  await setAside(a)

  expect(await measure(a, 'old copy 1')).toBeGreaterThanOrEqual(SIZE_BYTES)
})
