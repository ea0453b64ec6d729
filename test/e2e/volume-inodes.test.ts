/** Fills real block files with many small files. The test plays the managers. */
import { expect, test } from 'vitest'
import {
  hasGrowthNote,
  removeGrowthNote,
  writeGrowthNote,
} from '../../engine/volumes/blocks/growth-note.ts'
import { MIB } from '../../lib/amount.ts'
import { emptyBackupFacts } from '../../proto/gen/backups.ts'
import { emptyBackupAccess, emptyImportedFiles, emptyVolumeClaim } from '../../proto/gen/volumes.ts'
import { sh, VolumeNode } from './volume-nodes.ts'

const FILE = { wantsBlockFile: true, sizeBytes: 512 * MIB }
/** With the defaults of ext4, a file system of that size has 32,768 inodes. */
const FILES = 34_000
const BURST_FILES = 140_000
const FILL = `seq ${FILES} | xargs touch`

async function newVolume(sizeBytes: number): Promise<VolumeNode> {
  const a = new VolumeNode('a')
  await a.run({ ...FILE, sizeBytes, kind: 'claim', epoch: 1, claim: emptyVolumeClaim })
  await a.open(1)
  return a
}

test('a new volume holds many small files, and its home reports them in time', async () => {
  const a = await newVolume(1_024 * MIB)
  a.setHome({ isOpen: true, growingBytes: 1_024 * MIB, watchesInodes: true })

  a.sh(`seq ${BURST_FILES} | xargs touch`)

  await expect.poll(async () => (await a.data.describe()).filling.size).toBe(1)
  const { usedInodes = 0, capacityInodes } = await a.run({ ...FILE, kind: 'measure', epoch: 1 })
  expect([Math.round(usedInodes / 100) * 100, capacityInodes]).toEqual([BURST_FILES, 262_144])
})

test('a move and an import make a block file with inodes for all files', async () => {
  const a = await new VolumeNode('a').create(false, FILL)
  const b = new VolumeNode('b')
  // These have one inode for each block, which is too few.
  const small = { ...FILE, sizeBytes: 128 * MIB, epoch: 2 }

  await b.run({ ...small, kind: 'import', files: { ...emptyImportedFiles, folder: a.files } })
  await a.copy(a, small)

  for (const node of [a, b]) {
    await node.open(2)
    expect(node.sh('ls | wc -l')).toBe(String(FILES))
  }
})

test('a restore makes a block file with inodes for all files', async () => {
  const a = new VolumeNode('a', {
    backups: {
      restore: async ({ folder, provideFolder }) => {
        sh((await provideFolder?.({ bytes: 0, files: 4 * FILES })) ?? folder, 'touch file')
        return { snapshot: '', bytes: 0, facts: emptyBackupFacts }
      },
    },
  })

  await a.run({ ...FILE, kind: 'restore', epoch: 1, access: emptyBackupAccess })
  await a.open(1)

  expect(Number(a.sh('stat -f -c %d file'))).toBeGreaterThan(4 * FILES)
})

test('a volume without a free inode can note that it grows', async () => {
  const a = await newVolume(128 * MIB)
  a.sh(`${FILL} 2>/dev/null || :`)
  const [folder] = a.list('blocks/db/*')
  const file = { folder: `${a.directory}/${folder}`, root: `${a.directory}/${folder}/root` }

  await writeGrowthNote(file)

  expect([a.sh('stat -f -c %d .'), await hasGrowthNote(file)]).toEqual(['0', true])
  await removeGrowthNote(file)
  expect(await hasGrowthNote(file)).toBe(false)
})
