/** Damages blocks of a home and of its mirror, with the real storage daemons. The test plays the managers. */
import { expect, test } from 'vitest'
import type { VolumeFinding } from '../../proto/gen/volumes.ts'
import { fetch, order, rewind, take } from './checkpoint-steps.ts'
import {
  expectEqualFiles,
  killStorage,
  letRead,
  link,
  newPair,
  type Pair,
  takeOver,
  write,
} from './mirror-pair.ts'
import { NAME, sh, type VolumeNode } from './volume-nodes.ts'

const [FIRST, SECOND] = ['000000001aaa', '000000002aaa']
const SLOW = { timeout: 30_000, interval: 50 }
const BLOCK_BYTES = 4_096

/** Overwrites one block of a file below the file system, on the disk of `node`. */
function damage({ a }: Pair, node: VolumeNode, block: number, file = 'old'): void {
  const extents = a.sh(`filefrag -e -b${BLOCK_BYTES} ${file}`)
  const [at] = [...extents.matchAll(/^ *\d+: *(\d+)\.\. *(\d+): *(\d+)/gm)]
    .filter(([, first, last]) => Number(first) <= block && block <= Number(last))
    .map(([, first, , place]) => Number(place) + block - Number(first))
  const where = `bs=${BLOCK_BYTES} seek=${at} count=1 oflag=direct conv=notrunc`
  sh(node.directory, `dd if=/dev/urandom of=$(ls blocks/*/*/image) ${where}`)
}

/** Reads past the cache. */
function readSum(node: VolumeNode, file = 'old'): string {
  return node.sh(`dd if=${file} iflag=direct bs=1M status=none | sha1sum`)
}

function expectEqualSides({ a, b }: Pair): void {
  a.sh('fsfreeze -f ..')
  try {
    expectEqualFiles(a, b)
  } finally {
    a.sh('fsfreeze -u ..')
  }
}

function giveOrders({ a, b }: Pair, differs = false): void {
  const { source, order } = letRead(a, b)
  b.source = a.data.serve(b.id)
  b.data.setHomes([], [{ ...order, scrub: source, differs }])
}

/** Runs a scrub under writes. Returns whether the mirror has told the managers of a difference. */
async function scrub(pair: Pair): Promise<boolean> {
  const { a, b } = pair
  const findings: VolumeFinding[] = []
  b.data.watchFindings((_id, finding) => findings.push(finding))
  giveOrders(pair)
  await b.data.scrub()
  sh(b.directory, 'touch -d "8 days ago" scrubs/db/last')
  let isOver = false
  const writing = (async () => {
    while (!isOver) await write(a, 'busy')
  })()
  await b.data.scrub().finally(() => {
    isOver = true
  })
  await writing
  expect(sh(b.directory, 'find scrubs/db/last -mtime -1')).not.toBe('')
  return findings.some(({ copiesDiffer }) => copiesDiffer)
}

/** The file's last change is in an earlier second than the checkpoint. The home then writes alone. */
async function takeAndCrash({ a, faults }: Pair, id: string, file: string): Promise<void> {
  const isPast = `echo $(($(date +%s) - $(stat -c %Z ${file}) > 1))`
  await expect.poll(() => a.sh(isPast), SLOW).toBe('1')
  await take(a, id)
  killStorage(a, 'front')
  await expect.poll(() => faults, SLOW).toContain('failed')
  a.setHome({ link: undefined })
  await a.data.open(a.home)
}

test('going back repairs blocks that nobody has written, on both sides', async () => {
  const pair = await newPair()
  const { a, b } = pair
  const good = readSum(a)
  await take(a, FIRST)
  await fetch(b, a, FIRST)
  damage(pair, a, 100)
  damage(pair, b, 900)
  giveOrders(pair)
  a.users = [{ taskId: 'db', names: [NAME], state: 'started' }]

  for (const node of [a, b])
    expect(await order(node, { step: 'verify', checkpointId: FIRST, isEarly: true })).toMatchObject(
      { error: '' },
    )
  a.sh('dd if=/dev/urandom of=old bs=4k seek=2000 count=1 conv=notrunc,fsync')
  a.users = []
  expect(await order(a, { step: 'verify', checkpointId: FIRST })).toMatchObject({ error: '' })
  expect(await rewind(a, FIRST)).toMatchObject({ error: '' })

  expect(readSum(a)).toBe(good)
  expectEqualSides(pair)
})

test('a scrub repairs each side from the checkpoint, and keeps the later writes', async () => {
  const pair = await newPair()
  const { a, b, faults } = pair
  await take(a, FIRST)
  a.sh('dd if=/dev/urandom of=old bs=4k seek=2000 count=1 conv=notrunc,fsync')
  const good = readSum(a)
  damage(pair, a, 100)
  damage(pair, b, 900)

  expect(await scrub(pair)).toBe(false)

  expect([readSum(a), b.list('scrubs/db/damage/*').length, faults]).toEqual([good, 4, []])
  expectEqualSides(pair)
})

test.for(['was written since', 'has come into'])(
  'a scrub changes nothing and reports a damaged block that %s the checkpoint',
  async (how) => {
    const pair = await newPair()
    const { a, b } = pair
    await take(a, FIRST)
    // This write reaches only the chunk of the damaged block.
    a.sh('dd if=old of=old bs=4k skip=100 seek=100 count=1 conv=notrunc,fsync')
    damage(pair, a, 100)
    if (how === 'has come into') await take(a, SECOND)
    const damaged = readSum(a)

    expect(await scrub(pair)).toBe(true)

    expect([readSum(a), b.list('scrubs/db/damage/*').length]).toEqual([damaged, 2])
    giveOrders(pair, true)
    await expect.poll(() => b.list('scrubs/db/reported')).toEqual([])
    a.setHome({ link: undefined })
    await link(a, b, 'second', { comparesAll: true })
    expectEqualSides(pair)
  },
)

test('a full comparison gives the mirror no damaged block of the home, and no outdated one', async () => {
  const pair = await newPair()
  const { a, b } = pair
  await take(a, FIRST)
  a.setHome({ link: undefined })
  await a.data.open(a.home)
  a.sh('dd if=/dev/urandom of=old bs=4k seek=2000 count=1 conv=notrunc,fsync')
  const good = readSum(a)
  damage(pair, a, 100)

  await link(a, b, 'second', { comparesAll: true })

  expect(readSum(a)).toBe(good)
  expectEqualSides(pair)
})

test("after a crash, the mirror keeps its version of an unchanged file's block, and takes all writes", async () => {
  const pair = await newPair()
  const { a, b } = pair
  const findings: VolumeFinding[] = []
  b.data.watchFindings((_id, finding) => findings.push(finding))
  await write(a, 'table')
  const good = readSum(a)
  await takeAndCrash(pair, FIRST, 'table')
  a.sh('dd if=/dev/urandom of=table bs=4k seek=100 count=1 conv=notrunc,fsync')
  const written = readSum(a, 'table')
  damage(pair, a, 100)

  await link(a, b, 'second')
  giveOrders(pair)

  await expect.poll(() => findings).toMatchObject([{ copiesDiffer: true }])
  expect(b.list('scrubs/db/damage/*')).toHaveLength(2)
  await takeOver(b, 'second')
  expect([readSum(b), readSum(b, 'table')]).toEqual([good, written])
})

test('a mirror that has missed a rewind takes the earlier data, although its files look old', async () => {
  const pair = await newPair()
  const { a, b } = pair
  await take(a, FIRST)
  a.sh('dd if=/dev/urandom of=old bs=1M count=1 conv=notrunc,fsync')
  await takeAndCrash(pair, SECOND, 'old')
  await rewind(a, FIRST)

  await link(a, b, 'second')

  expect(b.list('scrubs/db/*')).toEqual([])
  expectEqualSides(pair)
})
