/** Makes checkpoints with the real storage daemons of two nodes on one host. The test plays the managers. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { readSpace } from '../../engine/volumes/commands.ts'
import { MIB } from '../../lib/amount.ts'
import { emptyBackupFacts } from '../../proto/gen/backups.ts'
import { emptyCheckpointOrder } from '../../proto/gen/checkpoints.ts'
import { emptyBackupAccess, emptyVolumeClaim } from '../../proto/gen/volumes.ts'
import { fetch, order, rewind, take } from './checkpoint-steps.ts'
import { expectEqualFiles, killStorage, newPair, takeOver, write } from './mirror-pair.ts'
import { NAME, sh, VolumeNode } from './volume-nodes.ts'

const SLOW = { timeout: 30_000, interval: 50 }
const [FIRST, SECOND, THIRD] = ['000000001aaa', '000000002aaa', '000000003aaa']
const SUMS = 'find . -type f | sort | xargs sha1sum'

/** Returns the checksums of the files in a copy of the checkpoint. */
async function readCopy(node: VolumeNode, snapshot: string): Promise<string> {
  const copy = { volumeId: 'v2', name: 'copy', epoch: Number.parseInt(snapshot, 10) }
  await node.run({ kind: 'restore', ...copy, snapshot, checkpointVolumeId: 'v1' })
  return sh(`${node.directory}/copies/v2.${copy.epoch}/_data`, SUMS)
}

test('a volume goes back and forward again in place, and its mirror stays complete', async () => {
  const { a, b, faults } = await newPair()
  a.sh('echo not synced >loose')
  const before = a.sh(SUMS)
  const first = await take(a, FIRST)
  a.sh('rm old loose')
  await write(a, 'new', 2)
  const after = a.sh(SUMS)
  const second = await take(a, SECOND)

  expect(await rewind(a, FIRST)).toMatchObject({ error: '' })
  expect(a.sh(SUMS)).toBe(before)
  expect(await rewind(a, SECOND)).toMatchObject({ error: '' })

  expect(a.sh(SUMS)).toBe(after)
  expect(second.storedBytes - first.storedBytes).toBeLessThan(4 * MIB)
  expect(faults).toEqual([])
  a.sh('sync -f .')
  expectEqualFiles(a, b)
})

test('a checkpoint has nothing of what is overwritten while it is stored', async () => {
  const { a } = await newPair()
  const overwrite = async (): Promise<void> =>
    void a.sh('dd if=/dev/urandom of=old bs=1M count=10 conv=notrunc,fsync; touch later; sync -f .')
  const first = a.sh(SUMS)
  await take(a, FIRST, overwrite)
  const second = a.sh(SUMS)
  await take(a, SECOND, overwrite)

  expect([await readCopy(a, FIRST), await readCopy(a, SECOND)]).toEqual([first, second])
})

test('held writes go on by themselves, and the checkpoint says that they did', async () => {
  const { a } = await newPair()
  for (const step of ['prepare', 'hold'] as const) await order(a, { step, checkpointId: FIRST })

  const writer = spawn('touch', [`${a.files}/late`])
  await once(writer, 'exit')

  expect(await order(a, { step: 'save', checkpointId: FIRST })).toMatchObject({ isApart: true })
  expect(await readCopy(a, FIRST)).not.toContain('late')
})

test('a cancelled step does not bring back a copy that the node has set aside', async () => {
  const { a } = await newPair()
  a.data.setHomes([])
  await a.run({ kind: 'tidy', epoch: 0 })

  await order(a, { step: 'prepare', checkpointId: FIRST }, { signal: AbortSignal.abort() })

  expect(existsSync(`${a.directory}/copies/v1.1`)).toBe(true)
})

test('the checkpoints outlive the home, and the next home builds on them', async () => {
  const { a, b } = await newPair()
  const before = a.sh(SUMS)
  await take(a, FIRST)
  await write(a, 'second')
  await take(a, SECOND)
  await fetch(b, a, SECOND)
  const fetched = await fetch(b, a, FIRST)
  await write(a, 'mistake')

  await takeOver(b, 'first')
  const third = await take(b, THIRD)
  await rewind(b, FIRST)

  expect(b.sh(SUMS)).toBe(before)
  expect(third.storedBytes - (fetched?.storedBytes ?? 0)).toBeLessThan(3 * MIB)
})

test('the mirror finishes a rewind whose home is lost half-way', async () => {
  const { a, b } = await newPair()
  const before = a.sh(SUMS)
  await take(a, FIRST)
  await fetch(b, a, FIRST)
  a.sh('dd if=/dev/urandom of=old bs=1M count=20 conv=notrunc,fsync')
  await take(a, SECOND)

  let batches = 0
  const onProgress = (): void => (++batches === 3 ? killStorage(a, 'front') : undefined)
  expect((await rewind(a, FIRST, { onProgress })).error).not.toBe('')
  await takeOver(b, 'first')

  expect(b.sh(SUMS)).toBe(before)
})

test('a rewind goes on alone if the mirror is lost half-way', async () => {
  const { a, b, faults } = await newPair()
  const before = a.sh(SUMS)
  await take(a, FIRST)
  a.sh('dd if=/dev/urandom of=old bs=1M count=20 conv=notrunc,fsync')

  let batches = 0
  const onProgress = (): void => (++batches === 3 ? killStorage(b, 'server') : undefined)
  const rewinding = rewind(a, FIRST, { onProgress })
  await expect.poll(() => faults, SLOW).toContain('broken')
  a.setHome({ link: undefined })

  expect(await rewinding).toMatchObject({ error: '' })
  expect(a.sh(SUMS)).toBe(before)
})

test('a volume that a container uses does not go back', async () => {
  const { a } = await newPair()
  await take(a, FIRST)
  await write(a, 'new')
  a.users = [{ taskId: 'db', names: [NAME], state: 'started' }]

  expect((await rewind(a, FIRST)).error).toContain('container db still runs')
  expect(a.sh('ls')).toContain('new')
})

test('a damaged checkpoint is found before any write, and is given up', async () => {
  const { a } = await newPair()
  await take(a, FIRST)
  sh(a.directory, 'dd if=/dev/urandom of=checkpoints/v1/chunks bs=1M seek=10 count=1 conv=notrunc')

  const result = await order(a, { step: 'verify', checkpointId: FIRST })

  expect(result).toMatchObject({ error: expect.stringContaining('damaged'), held: [] })
})

test('a checkpoint is made during a backup, and neither disturbs the other', async () => {
  const seen: string[] = []
  const { a } = await newPair({
    backups: {
      backUp: async ({ folder }) => {
        await write(a, 'between')
        await take(a, FIRST, () => write(a, 'later'))
        seen.push(sh(folder, 'ls'))
        return { snapshot: 'abcd', bytes: 0, facts: emptyBackupFacts }
      },
    },
  })

  await a.run({ kind: 'backup', epoch: 1, access: emptyBackupAccess })

  expect(seen).toEqual(['old'])
  expect((await readCopy(a, FIRST)).match(/\w+$/gm)).toEqual(['between', 'old'])
})

test('the oldest regular checkpoint gives way to other files and is reported, and a deleted one frees its room', async () => {
  const a = new VolumeNode('a', { disk: 'ext4', reserveBytes: 200 * MIB })
  await a.run({ kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsBlockFile: true })
  await a.open(1)
  for (const id of [FIRST, SECOND, THIRD]) {
    a.sh('dd if=/dev/urandom of=file bs=1M count=30 conv=notrunc')
    await take(a, id)
  }
  const sums = a.sh(SUMS)
  const lost: string[] = []
  a.data.watchFindings((_id, { lostCheckpointIds }) => lost.push(...lostCheckpointIds))
  await order(a, { step: 'tidy', keptIds: [FIRST] })
  onTestFinished(() => void sh(a.directory, 'rm -f filler'))

  const { freeBytes } = await readSpace(a.directory)
  sh(a.directory, `fallocate -l ${freeBytes - 185 * MIB} filler`)

  await expect.poll(() => lost, SLOW).toEqual([SECOND])
  sh(a.directory, 'rm filler')
  expect(await readCopy(a, THIRD)).toBe(sums)
  await order(a, { step: 'tidy', dropIds: [FIRST, THIRD] })
  expect(a.list('checkpoints/*')).toEqual([])
})

test('a small checkpoint of a deployment is made on a tight disk, and outlasts a full one', async () => {
  const a = new VolumeNode('a', { disk: 'ext4', reserveBytes: 400 * MIB })
  await a.run({ kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsBlockFile: true })
  await a.open(1)
  a.sh('dd if=/dev/urandom of=file bs=1M count=20')
  await take(a, FIRST)
  const lost: string[] = []
  a.data.watchFindings((_id, { lostCheckpointIds }) => lost.push(...lostCheckpointIds))
  onTestFinished(() => void sh(a.directory, 'rm -f filler*'))
  const leave = async (name: string, bytes: number): Promise<unknown> =>
    sh(a.directory, `fallocate -l ${(await readSpace(a.directory)).freeBytes - bytes} ${name}`)
  await order(a, { step: 'tidy', keptIds: [FIRST] })
  await leave('filler', 150 * MIB)

  for (const step of ['prepare', 'hold', 'save'] as const) {
    const asked = { step, checkpointId: SECOND, isAlone: true, keptIds: [FIRST, SECOND] }
    expect(await order(a, asked)).toMatchObject({ error: '' })
  }
  await leave('filler-2', 2 * MIB)

  // Nothing reports a look at the disk that deletes nothing, and there is one each second.
  await expect(vi.waitFor(() => expect(lost).not.toEqual([]), 3_000)).rejects.toThrow()
})

test('a node gets a checkpoint only if the managers have named it', async () => {
  const { a } = await newPair()
  await take(a, FIRST)
  a.data.setHomes([a.home], [], [{ volumeId: 'v1', jobId: 'fetch', nodeId: 'b' }])
  const stranger = new VolumeNode('c')
  stranger.source = a.data.serve(stranger.id)
  const checkpoint = { ...emptyCheckpointOrder, step: 'fetch', checkpointId: FIRST } as const
  const source = { nodeId: a.id, addr: '', epoch: 0, hasSnapshots: false }

  const result = await stranger.run({ kind: 'checkpoint', jobId: 'fetch', source, checkpoint })

  expect(result.checkpoints).toMatchObject({ error: expect.stringContaining('no order'), held: [] })
})
