/** Runs the real storage daemons of two nodes on one host. The test plays the managers. */

import { existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, test, vi } from 'vitest'
import { readDigest } from '../../engine/volumes/backup/unchanged.ts'
import { knock } from '../../engine/volumes/blocks/knock.ts'
import { MIB } from '../../lib/amount.ts'
import { emptyBackupFacts } from '../../proto/gen/backups.ts'
import {
  emptyBackupAccess,
  emptyMirrorLink,
  emptyMirrorOrder,
  emptyVolumeClaim,
} from '../../proto/gen/volumes.ts'
import { listMirrorRange } from '../../rules/data/mirror.ts'
import { newLocalPrograms } from '../local-programs.ts'
import {
  expectEqualFiles,
  killStorage,
  letRead,
  link,
  newPair,
  takeOver,
  write,
} from './mirror-pair.ts'
import type { CopyPlan } from './volume-nodes.ts'
import { NAME, runProgram, SIZE_BYTES, sh, VolumeNode } from './volume-nodes.ts'

const SLOW = { timeout: 30_000, interval: 50 }
const USER = { taskId: 'db', names: [NAME], state: 'started' } as const

/** Overwrites blocks that the file system does not use. */
const ROT = 'dd if=/dev/urandom of=$(ls blocks/*/*/image) bs=1M seek=250 count=4 conv=notrunc,fsync'
const SWAP: CopyPlan = {
  epoch: 2,
  linkId: 'first',
  swapsSides: true,
  mirrorPorts: { numbers: listMirrorRange() },
  source: { nodeId: 'a', addr: '127.0.0.1:1', epoch: 1, hasSnapshots: false },
}

function breakAfter(parts: number): CopyPlan {
  return {
    through: (exchange) =>
      async function* (messages, signal) {
        let count = 0
        for await (const part of exchange(messages, signal)) {
          yield part
          if (++count === parts) return
        }
      },
  }
}

/** Runs `work` when the home has sent everything, before the mirror hears of that. */
function afterLast(work: () => Promise<void>): NonNullable<CopyPlan['through']> {
  return (exchange) =>
    async function* (messages, signal) {
      for await (const part of exchange(messages, signal)) {
        if (part.isLast) await work()
        yield part
      }
    }
}

/** `meanwhile` runs before the new home gets its orders. */
async function swap(from: VolumeNode, to: VolumeNode, meanwhile?: () => void): Promise<void> {
  expect(await to.copy(from, { ...SWAP, jobId: 'swap' })).toMatchObject({ hasSwapped: true })
  meanwhile?.()
  const link = { ...emptyMirrorLink, id: 'swap', isComplete: true }
  to.home = { ...to.home, link, mirrorHost: '127.0.0.1', isOpen: true }
  await to.open(2)
}

function readPoint(home: VolumeNode): string {
  return sh(home.directory, 'head -c 38 blocks/*/*/root/resync-point || :')
}

/** After its first resync point, a home writes nothing by itself. */
async function untilIdle(home: VolumeNode): Promise<void> {
  await expect.poll(() => readPoint(home), SLOW).toMatch(/^point-/)
  home.sh('fsfreeze -f .. && fsfreeze -u ..')
}

/**
 * Gives the server's sockets a filter that drops each packet, as if its host had lost power. Their
 * replies must be acknowledged first, or they would go on sending them.
 */
function silenceServer({ directory }: VolumeNode): void {
  const script = `$process = syscall(434, $ARGV[0] + 0, 0); opendir D, "/proc/$ARGV[0]/fd";
$drop = pack "SCCL", 6, 0, 0, 0;
for (readdir D) {
  open S, "<&=", syscall(438, $process, $_ + 0, 0) and getsockopt S, 6, 1 or next;
  select undef, undef, undef, 0.01 while ioctl S, 0x5411, $unsent = "" and unpack "i", $unsent;
  setsockopt S, 1, 26, pack "S x6 P", 1, $drop
}`
  sh(directory, `perl -e '${script}' $(cat ../run/blocks/*/server*.pid)`)
}

async function listKinds(node: VolumeNode): Promise<readonly string[]> {
  return (await node.data.describe()).copies.map(({ kind }) => kind)
}

test('a promoted mirror has each synced write, and the old home acknowledges no more', async () => {
  const { a, b } = await newPair()
  a.users = [USER]
  await write(a, 'new')
  const sums = a.sh('sha1sum *')

  await takeOver(b, 'first')
  const late = write(a, 'late')
  a.data.setHomes([])

  await expect(late).rejects.toThrow()
  expect(b.sh('sha1sum *')).toBe(sums)
  expect(await listKinds(b)).toEqual(['live'])
  await expect.poll(() => a.users, SLOW).toEqual([])
})

test('a mirror notes the code of its home, and keeps it when it takes over', async () => {
  const { a, b } = await newPair()
  const listCodes = async () => (await b.data.describe()).copies.map(({ code }) => code)
  const order = { ...emptyMirrorOrder, volumeId: 'v1', name: NAME, link: a.home.link, code: 'v2' }

  b.data.setHomes([], [order])
  await expect.poll(listCodes, SLOW).toEqual(['v2'])
  await takeOver(b, 'first')

  expect(await listCodes()).toEqual(['v2'])
})

test("the home's key opens no second connection once the link is made", async () => {
  const { a, b } = await newPair()
  const readKey = ({ directory }: VolumeNode): string =>
    sh(directory, 'cat ../run/blocks/*/*.tls/keys.psk')

  expect(readKey(b)).not.toBe(readKey(a))
})

test('writes wait for a dead mirror until the link ends, and the mirror gets only the changes', async () => {
  const { a, b, faults } = await newPair()
  const written = vi.fn()
  killStorage(b, 'server')

  const writing = write(a, 'new').then(written)
  await expect.poll(() => faults, SLOW).toContain('broken')
  expect(written).not.toHaveBeenCalled()
  a.setHome({ link: undefined })
  await writing

  expect(await link(a, b, 'second')).toBeLessThan(3 * MIB)
  await expect(takeOver(b, 'first')).rejects.toThrow('was set back')
})

test.for([
  ['has ended', (mirror: VolumeNode) => killStorage(mirror, 'server')],
  ['is silent', silenceServer],
] as const)('an idle link ends if its mirror %s, and the mirror catches up', async ([, harm]) => {
  const { a, b, faults } = await newPair()
  await untilIdle(a)

  harm(b)

  await expect.poll(() => faults, SLOW).toContain('broken')
  a.setHome({ link: undefined })
  expect(await link(a, b, 'second')).toBeLessThan(3 * MIB)
})

test('the mirror holds no reply back, as the algorithm of Nagle would', async () => {
  const { b } = await newPair()
  const listOptions = `$process = syscall(434, $ARGV[0] + 0, 0); opendir D, "/proc/$ARGV[0]/fd";
open S, "<&=", syscall(438, $process, $_ + 0, 0) and print unpack "i", getsockopt S, 6, 1 for readdir D`

  expect(sh(b.directory, `perl -e '${listOptions}' $(cat ../run/blocks/*/server*.pid)`)).toMatch(
    /^11+$/,
  )
})

test('a read needs no answer from the mirror', async () => {
  const { a, b } = await newPair()
  a.sh('sync -f .')
  killStorage(b, 'server')

  expect(a.sh('dd if=old iflag=direct bs=1M status=none | wc -c')).toMatch(`${20 * MIB}`)
  a.setHome({ link: undefined })
})

test.for([
  ['a', 'failed'],
  ['b', 'broken'],
] as const)(
  'a write that the disk of %s refuses fails, and the link is reported as %s',
  async ([side, fault]) => {
    const pair = await newPair()
    const { directory } = pair[side]
    sh(directory, 'chattr +i blocks/*/*/image')

    const writing = write(pair.a, 'new').finally(() => sh(directory, 'chattr -i blocks/*/*/image'))

    await expect(writing).rejects.toThrow()
    await expect.poll(() => pair.faults[0], SLOW).toBe(fault)
  },
)

test('a mirror that catches up under writes ends with the same blocks, and sides switch back', async () => {
  const { a, b } = await newPair()
  a.setHome({ link: undefined })
  let isLinked = false
  const writers = ['x', 'y', 'z'].map(async (name) => {
    while (!isLinked) await write(a, name, 3)
  })
  await link(a, b, 'second').finally(() => {
    isLinked = true
  })
  await Promise.all(writers)
  const sums = a.sh('fstrim . 2>/dev/null || :; echo unsynced >last; sha1sum *')

  await b.copy(a, { epoch: 2, linkId: 'second' })
  expectEqualFiles(a, b)
  sh(a.directory, 'e2fsck -fn blocks/db/*/image')
  await b.open(2)
  a.data.setHomes([])
  await a.run({ kind: 'tidy' })

  expect(b.sh('sha1sum *')).toBe(sums)
  // A block that has rotted at the new home must not replace the good one.
  sh(b.directory, ROT)
  expect(await link(b, a, 'third', { baseEpoch: 1 })).toBeLessThan(MIB)
  expect([await listKinds(a), a.list('blocks/db/*').length]).toEqual([['standby'], 1])
})

test('the old copy stays promotable while a mirror catches up', async () => {
  const { a, b } = await newPair()
  const sums = a.sh('sha1sum *')
  a.setHome({ link: undefined })
  await a.data.open(a.home)
  await write(a, 'old', 20)

  await expect(link(a, b, 'second', breakAfter(8))).rejects.toThrow('too early')

  // The orders still name the link, and the home needs no others to go on.
  await write(a, 'alone')
  expect([await listKinds(b), b.list('blocks/db/*/repairs')]).toEqual([['standby'], []])
  await takeOver(b, '')
  expect(b.sh('sha1sum *')).toBe(sums)
})

test('a merge that a crash has interrupted is finished before a promotion', async () => {
  const { a, b } = await newPair()
  a.setHome({ link: undefined })
  await write(a, 'new', 20)
  // The file refuses the merge, and then its repetition.
  const through = afterLast(async () => {
    await write(a, 'last')
    sh(b.directory, 'chattr +i blocks/*/*/image')
  })

  await expect(link(a, b, 'second', { through })).rejects.toThrow()
  sh(b.directory, 'chattr -i blocks/*/*/image')
  await takeOver(b, '')

  expect(b.sh('sha1sum *')).toBe(a.sh('sha1sum *'))
})

test('after a cut, only the changes travel, unless the mirror was set back', async () => {
  const { a, b } = await newPair()
  sh(b.directory, 'cp --sparse=always blocks/*/*/image ../earlier')
  await write(a, 'linked', 8)
  const first = readPoint(a)
  await expect.poll(() => readPoint(a), SLOW).not.toBe(first)
  const relink = async (id: string, harm: string): Promise<number> => {
    a.setHome({ link: undefined })
    await write(a, id)
    sh(b.directory, harm)
    return link(a, b, id)
  }

  // A comparison would send these blocks too.
  expect(await relink('second', ROT)).toBeLessThan(3 * MIB)
  expect(
    await relink('third', 'cp ../earlier blocks/*/*/image; sync blocks/*/*/image'),
  ).toBeGreaterThan(8 * MIB)

  await b.copy(a, { epoch: 2, linkId: 'third' })
  expectEqualFiles(a, b)
})

test('a switch of sides keeps the mirror complete', async () => {
  const { a, b } = await newPair()
  const report = vi.fn()
  b.data.watchLinks(report)

  await swap(a, b)
  await write(b, 'new')
  expect(report).not.toHaveBeenCalled()
  const sums = b.sh('sha1sum *')
  // The former home must not mount the file that is the mirror now.
  a.data.setHomes([])
  await expect(a.data.open(a.home)).rejects.toThrow('has moved')
  await a.run({ kind: 'tidy', discardEpochs: [1], keepSnapshots: ['swap'] })
  expect([await listKinds(a), a.list('blocks/db/*').length]).toEqual([['standby'], 1])
  killStorage(b, 'front')
  await a.run({ kind: 'promote', epoch: 3, linkId: 'swap' })
  a.home = { ...a.home, link: undefined }
  await a.open(3)

  expect(a.sh('sha1sum *')).toBe(sums)
})

test('a new home goes on alone if the former one dies before the first mount', async () => {
  const { a, b } = await newPair()
  b.data.watchLinks((_id, fault) => fault === 'broken' && b.setHome({ link: undefined }))

  await swap(a, b, () => killStorage(a, 'server'))

  await write(b, 'new')
  expect(b.sh('ls')).toBe('new\nold')
})

test('the former home goes on if a switch of sides is cancelled', async () => {
  const { a, b } = await newPair()
  await b.copy(a, { ...SWAP, jobId: 'swap' })

  a.setHome({ link: undefined })
  await a.data.open(a.home)
  await b.run({ kind: 'tidy', discardEpochs: [2], keepSnapshots: ['first'] })
  await write(a, 'new')
  await link(a, b, 'second')

  expect([await listKinds(a), await listKinds(b)]).toEqual([['live'], ['standby']])
})

test.for(['front', 'back'])('the mirror is not blamed if the %s hangs', async (role) => {
  const { a, faults } = await newPair()
  sh(a.directory, `kill -STOP $(cat ../run/blocks/*/${role}*.pid)`)
  const writing = write(a, 'new').catch(() => undefined)

  await expect.poll(() => faults[0], SLOW).toBe('failed')

  a.setHome({ isCutOff: true })
  await writing
})

test('a file system with an error is reported, checked and mounted again', async () => {
  const { a, faults } = await newPair()
  a.users = [USER]
  a.sh('echo test >/sys/fs/ext4/$(basename $(findmnt -no SOURCE -T .))/trigger_fs_error')

  await expect.poll(() => [faults[0], a.users], SLOW).toEqual(['failed', []])
  a.setHome({ link: undefined })
  await a.data.open(a.home)
  await write(a, 'new')

  expect(sh(a.directory, 'dumpe2fs -h blocks/db/*/image')).toMatch(/state: +clean$/m)
  expect(await a.data.listWarnings()).toEqual([expect.stringContaining('had errors')])
})

test('a mirror grows with its home, and the link stays', async () => {
  // A host in a container cannot grow a mounted ext4, so the test writes to the larger device.
  const run = (argv: readonly string[]) => runProgram(argv[0] === 'resize2fs' ? ['true'] : argv)
  const { a, b, faults } = await newPair({ host: { run }, growsMounted: true })
  const { source, order } = letRead(a, b)
  b.data.setHomes([], [{ ...order, growth: { source, ports: listMirrorRange() } }])

  const [{ capacityBytes }] = await Promise.all([
    a.run({ kind: 'measure', epoch: 1, sizeBytes: 2 * SIZE_BYTES }),
    write(a, 'meanwhile', 20),
  ])
  sh(
    a.directory,
    'dd if=/dev/urandom of=$(ls ../run/blocks/*/fuse) bs=1M seek=500 count=2 conv=notrunc,fsync',
  )
  expect(a.sh('blockdev --getsize64 $(findmnt -no SOURCE -T .)')).toBe(`${2 * SIZE_BYTES}`)
  await b.copy(a, { epoch: 2, linkId: 'first' })

  expect([capacityBytes, faults]).toEqual([2 * SIZE_BYTES, []])
  expectEqualFiles(a, b)
})

test.for([
  [false, SIZE_BYTES, 0],
  [true, 2 * SIZE_BYTES, 1],
] as const)(
  'a file system that is smaller than its file is noticed (%j)',
  async ([growsMounted, bytes, count]) => {
    const resized: string[] = []
    const run = (argv: readonly string[]) =>
      runProgram(argv[0] === 'resize2fs' && resized.push(argv[0]) ? ['true'] : argv)
    const a = new VolumeNode('a', { host: { run }, growsMounted })
    await a.run({ wantsBlockFile: true, kind: 'claim', epoch: 1, claim: emptyVolumeClaim })
    await a.open(1)
    await a.run({ kind: 'measure', epoch: 1, sizeBytes: SIZE_BYTES })
    sh(a.directory, `fallocate -l ${2 * SIZE_BYTES} blocks/db/*/image`)

    const { capacityBytes } = await a.run({ kind: 'measure', epoch: 1, sizeBytes: 2 * SIZE_BYTES })

    expect([capacityBytes, resized.length]).toEqual([bytes, count])
  },
)

test.for([
  ['back', 'broken', [USER]],
  ['front', 'failed', []],
] as const)('the volume works again after its %s was killed', async ([role, fault, users]) => {
  const { a, faults } = await newPair()
  a.users = [USER]

  killStorage(a, role)
  await expect.poll(() => faults, SLOW).toContain(fault)
  a.setHome({ link: undefined })
  await a.data.open(a.home)
  await write(a, 'new')

  expect([a.sh('ls'), a.users]).toEqual(['new\nold', users])
})

test('a home whose disk is older than the complete link refuses its copy', async () => {
  const { a, faults } = await newPair()

  a.setHome({ link: { ...emptyMirrorLink, id: 'later', isComplete: true } })

  await expect.poll(() => [faults.at(-1), existsSync(a.files)], SLOW).toEqual(['lost', false])
})

test('a backup reads one moment while writes go on and the link ends', async () => {
  const seen: string[] = []
  const { a } = await newPair({
    backups: {
      backUp: async ({ folder }) => {
        await write(a, 'old', 20)
        a.setHome({ link: undefined })
        await a.data.open(a.home)
        seen.push(sh(folder, 'sha1sum *'))
        return { snapshot: '', bytes: 0, facts: emptyBackupFacts }
      },
    },
  })

  for (const at of [0, 1]) {
    const sums = a.sh('date >unsynced; sha1sum *')
    await a.run({ kind: 'backup', epoch: 1, access: emptyBackupAccess })
    expect(seen[at]).toBe(sums)
  }
  expect(a.list('blocks/db/*/snapshot')).toEqual([])
})

test('the snapshots of a mirrored volume have one digest until a file changes', async () => {
  const digests: unknown[] = []
  const host = { programs: newLocalPrograms(tmpdir()), prefix: [] }
  const { a } = await newPair({
    backups: {
      backUp: async (request, { signal }) => {
        digests.push(await readDigest(host, request, signal))
        return { snapshot: '', bytes: 0, facts: emptyBackupFacts }
      },
    },
  })

  for (const script of [':', 'cat old >/dev/null', 'echo more >>old']) {
    a.sh(script)
    await a.run({ kind: 'backup', epoch: 1, access: emptyBackupAccess })
  }

  expect(digests).toEqual([expect.any(String), digests[0], expect.any(String)])
  expect(digests[2]).not.toBe(digests[0])
})

test('a look shows the files of a mirror with and without its link', async () => {
  const { a, b, faults } = await newPair()
  const look = async (): Promise<string> => {
    const wanted = { name: NAME, key: 'v1.1.standby', path: '/', mode: 'list' } as const
    let text = ''
    for await (const line of b.data.look(wanted, new AbortController().signal)) text += line
    return text
  }

  expect(await look()).toContain('"old"')
  await write(a, 'new')
  expect(faults).toEqual([])
  a.setHome({ link: undefined })
  killStorage(b, 'server')
  await a.data.open(a.home)

  expect(await look()).toContain('"new"')
  expect(b.list('../run/blocks/*/*.pid')).toEqual([])
})

test('a plain volume gets a block file, and becomes plain again', async () => {
  const a = await new VolumeNode('a').create(false)

  await a.copy(a, { wantsBlockFile: true })
  await a.copy(a, { wantsBlockFile: true, epoch: 2 })
  await a.open(2)
  expect(a.sh('echo two >>file; pwd -P')).toContain('/blocks/')
  await a.copy(a, { epoch: 3 })
  await a.open(3)
  await a.run({ kind: 'tidy', epoch: 3, discardEpochs: [1, 2] })

  expect([a.sh('cat file'), a.list('blocks/* ../run/blocks/*/')]).toEqual(['one\ntwo', []])
})

test('a mirror listens only on the ports that its order names', async () => {
  const { a, b } = await newPair()

  await expect(link(a, b, 'none', { mirrorPorts: { numbers: [] } })).rejects.toThrow('all ports')
  await link(a, b, 'one', { mirrorPorts: { numbers: [7_993] } })

  expect(await knock('127.0.0.1', 7_993, 5_000)).toBe('open')
})

test('a mirror whose disk cannot hold its repairs too catches up at the second attempt', async () => {
  const [a, b] = [new VolumeNode('a'), new VolumeNode('b')]
  sh(
    b.directory,
    'truncate -s 560m ../d && mkfs.ext4 -q -m 0 -T largefile ../d && mount -o loop ../d .',
  )
  await a.run({ kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsBlockFile: true })
  await a.open(1)
  await link(a, b, 'first')
  a.setHome({ link: undefined })
  await write(a, 'large', 200)

  await expect(link(a, b, 'second')).rejects.toThrow('the disk is full')
  expect(await listKinds(b)).toEqual(['standby'])
  await link(a, b, 'third')

  await takeOver(b, 'third')
  expect(b.sh('sha1sum *')).toBe(a.sh('sha1sum *'))
})

test('a dead storage daemon keeps no other volume from getting snapshots', async () => {
  const a = new VolumeNode('a')
  await a.run({ wantsBlockFile: true, kind: 'claim', epoch: 1, claim: emptyVolumeClaim })
  await a.open(1)
  await a.data.close()
  killStorage(a, 'front')
  // The kernel knows the attributes of a FUSE file for a second.
  await expect
    .poll(() => sh(a.directory, 'stat $(echo ../run/blocks/*/)fuse 2>&1 || :'))
    .toContain('not connected')

  const b = await new VolumeNode('b').create(true)

  expect(b.sh('stat -f -c %T .')).toBe('btrfs')
})
