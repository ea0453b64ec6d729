/** Runs the real storage daemons of two nodes on one host. The test plays the managers. */

import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, test, vi } from 'vitest'
import { knock } from '../../engine/volumes/blocks/knock.ts'
import { MIB } from '../../lib/amount.ts'
import { emptyBackupFacts } from '../../proto/gen/backups.ts'
import { emptyBackupAccess, emptyMirrorLink, emptyVolumeClaim } from '../../proto/gen/volumes.ts'
import type { CopyPlan } from './volume-nodes.ts'
import { NAME, type NodeSetup, sh, VolumeNode } from './volume-nodes.ts'

const SLOW = { timeout: 30_000, interval: 50 }
const USER = { taskId: 'db', names: [NAME], state: 'started' } as const

/** Writes and syncs a file, without blocking the nodes in this process. */
function write({ files }: VolumeNode, name: string, megabytes = 1): Promise<unknown> {
  return promisify(execFile)('dd', [
    'if=/dev/urandom',
    `of=${files}/${name}`,
    'bs=1M',
    `count=${megabytes}`,
    'conv=fsync',
  ])
}

async function link(
  home: VolumeNode,
  mirror: VolumeNode,
  id: string,
  plan: CopyPlan = {},
): Promise<number> {
  const link = { ...emptyMirrorLink, id }
  home.setHome({ link, mirrorHost: '127.0.0.1', isOpen: true })
  const { bytes = 0 } = await mirror.copy(home, { ...plan, jobId: id, linkId: id })
  home.setHome({ link: { ...link, isComplete: true } })
  return bytes
}

async function newPair(setup?: NodeSetup) {
  const [a, b] = [new VolumeNode('a', setup), new VolumeNode('b')]
  const faults: string[] = []
  a.data.watchLinks((_id, fault) => faults.push(fault))
  await a.run({ kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsBlockFile: true })
  await a.open(1)
  await write(a, 'old', 20)
  await link(a, b, 'first')
  return { a, b, faults }
}

function killStorage({ directory }: VolumeNode, role: string): void {
  sh(directory, `kill -KILL $(cat ../run/blocks/*/${role}*.pid)`)
}

async function takeOver(mirror: VolumeNode, linkId: string): Promise<void> {
  await mirror.run({ kind: 'promote', epoch: 2, linkId })
  await mirror.open(2)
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
  sh(
    a.directory,
    `cmp blocks/db/*/image ${b.directory}/${b.list('blocks/db/*/image')[0]}; e2fsck -fn blocks/db/*/image`,
  )
  await b.open(2)
  a.data.setHomes([])
  await a.run({ kind: 'tidy' })

  expect(b.sh('sha1sum *')).toBe(sums)
  expect(await link(b, a, 'third', { baseEpoch: 1 })).toBeLessThan(MIB)
  expect([await listKinds(a), a.list('blocks/db/*').length]).toEqual([['standby'], 1])
})

test('a mirror stays whole until its home connects, and cannot be promoted halfway', async () => {
  const { a, b } = await newPair()
  const breakAfter = (parts: number): CopyPlan => ({
    through: (exchange) =>
      async function* (messages, signal) {
        let count = 0
        for await (const part of exchange(messages, signal)) {
          yield part
          if (++count === parts) return
        }
      },
  })

  await expect(link(a, b, 'second', breakAfter(2))).rejects.toThrow('too early')
  expect(await listKinds(b)).toEqual(['standby'])
  await expect(link(a, b, 'third', breakAfter(4))).rejects.toThrow('too early')

  // The orders still name the link, and the home needs no others to go on.
  await write(a, 'alone')
  expect(await listKinds(b)).toEqual([])
  await expect(takeOver(b, '')).rejects.toThrow('is missing')
})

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

  expect([a.sh('cat file'), a.list('blocks/* ../run/blocks/*')]).toEqual(['one\ntwo', []])
})

test('a mirror listens only on the ports that its order names', async () => {
  const { a, b } = await newPair()

  await expect(link(a, b, 'none', { mirrorPorts: { numbers: [] } })).rejects.toThrow('all ports')
  await link(a, b, 'one', { mirrorPorts: { numbers: [7_993] } })

  expect(await knock('127.0.0.1', 7_993, 5_000)).toBe('open')
})
