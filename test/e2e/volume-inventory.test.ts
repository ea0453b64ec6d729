/** Lists, shows, adopts and discards every kind of copy on a node, with real btrfs. */
import { execFileSync } from 'node:child_process'
import { buffer } from 'node:stream/consumers'
import { describe, expect, test, vi } from 'vitest'
import type { LookMode } from '../../proto/gen/container-streams.ts'
import { emptyVolumeClaim, type VolumeClaim } from '../../proto/gen/volumes.ts'
import { NAME, sh, VolumeNode } from './volume-nodes.ts'

const SNAPSHOTS = 'pools/db/*/root/snapshots/*'
const WANTED = { name: NAME, labels: new Map(), options: new Map() }

function claim(node: VolumeNode, volumeId: string, epoch: number, how: Partial<VolumeClaim>) {
  return node.run({ kind: 'claim', volumeId, epoch, claim: { ...emptyVolumeClaim, ...how } })
}

async function list(node: VolumeNode): Promise<readonly string[]> {
  const { copies } = await node.data.describe()
  return copies.map(({ kind, name, volumeId, epoch }) => `${kind} ${name} ${volumeId}.${epoch}`)
}

async function keyOf(node: VolumeNode): Promise<string> {
  return (await node.data.describe()).copies.findLast(({ key }) => key !== '')?.key ?? 'none'
}

function look(node: VolumeNode, key: string, mode: LookMode, path = '/') {
  return node.data.look({ name: NAME, key, mode, path }, new AbortController().signal)
}

async function newPair(setup: { disk?: 'btrfs' } = {}): Promise<readonly [VolumeNode, VolumeNode]> {
  const home = await new VolumeNode('a').create(true)
  const standby = new VolumeNode('b', setup)
  await standby.copy(home, { jobId: 's1', wantsSnapshots: true })
  return [home, standby]
}

test.each([false, true])(
  "another volume's copy is listed, shown, adopted and discarded (snapshots: %s)",
  async (snapshots) => {
    const node = await new VolumeNode('a').create(snapshots, 'echo one > file; ln -s .. up')
    await new VolumeNode('b').copy(node, { wantsSnapshots: snapshots })
    node.data.setHomes([])
    await claim(node, 'v2', 1, { mode: 'empty' })
    node.reboot()
    expect(await list(node)).toEqual(['live db v2.1', 'kept db .1'])

    const fromKey = await keyOf(node)
    const input = await buffer(look(node, fromKey, 'archive'))
    expect(execFileSync('tar', ['-xO', 'file'], { input }).toString()).toBe('one\n')
    await expect(buffer(look(node, fromKey, 'list', 'up/copy.json'))).rejects.toThrow(
      'no such file',
    )
    await expect(buffer(look(node, '../named/db', 'list'))).rejects.toThrow('no longer has')
    expect(node.list('looks/*')).toEqual([])

    await claim(node, 'v2', 2, { fromKey })
    await claim(node, 'v2', 2, { fromKey })
    expect(node.sh('cat file')).toBe('one')
    await claim(node, 'v3', 1, { mode: 'empty' })
    const discardKeys = (await node.data.describe()).copies.map(({ key }) => key)
    await node.run({ kind: 'tidy', volumeId: 'v4', name: 'other', discardKeys })
    expect(await list(node)).toEqual(['live db v3.1', 'kept db .2', 'kept db v2.1'])
    await node.run({ kind: 'tidy', volumeId: 'v3', epoch: 1, discardKeys: [...discardKeys, '..'] })
    expect(await list(node)).toEqual(['live db v3.1'])
    expect(node.list('pools/*')).toEqual([])
  },
)

test('a name that is not UTF-8 is listed, and an archive names it', async () => {
  const node = await new VolumeNode('a').create(false, 'printf x > "$(printf "caf\\351")"')

  const listing = (await buffer(look(node, '', 'list'))).toString()

  expect(JSON.parse(listing)).toMatchObject({ Name: 'caf\uFFFD', Size: 1 })
  await expect(buffer(look(node, '', 'archive'))).rejects.toThrow('/caf\uFFFD is not UTF-8')
})

test('copies whose markers have no name are listed, and unfinished ones are not', async () => {
  const node = new VolumeNode('a')
  sh(
    node.directory,
    `add() { mkdir -p $1/_data; echo '{"volumeId":"'$2'","epoch":'$3',"jobId":"j"}' > $1/copy.json; }
    add named/db v1 3; add copies/v1.2 v1 2; add copies/v1.2.unknown.7 v1 2; add copies/v9.4 v9 4
    add copies/v1.staging v1 4; add copies/.discarded.1 v1 1; add named/lost v5 1
    rmdir named/lost/_data; mkdir -p named/own/_data copies/a.b.unknown.7/_data; touch copies/note`,
  )

  expect(await list(node)).toEqual([
    'live db v1.3',
    'kept a.b .0',
    'kept db v1.2',
    'kept db .2',
    'kept  v9.4',
  ])
})

test('a database is reported soon after its container has created it', async () => {
  const node = await new VolumeNode('a').create(false)
  expect((await node.data.describe()).volumes).toMatchObject([{ database: '' }])
  const onChange = vi.fn(() => Promise.resolve())
  node.store.watch(onChange)

  await node.store.mountFor('task', [NAME])
  node.sh('mkdir -p pgdata/global; touch pgdata/PG_VERSION')

  await vi.waitFor(() => expect(onChange).toHaveBeenCalled())
  expect((await node.data.describe()).volumes).toMatchObject([{ database: 'PostgreSQL' }])
})

describe('a standby', () => {
  test.each([{}, { disk: 'btrfs' as const }])(
    'is listed until it is adopted: %j',
    async (setup) => {
      const [a, b] = await newPair(setup)
      b.reboot()
      expect([await list(a), await list(b)]).toEqual([['live db v1.1'], ['standby db v1.1']])
      const onChange = vi.fn(() => Promise.resolve())
      b.store.watch(onChange)
      await b.copy(a, { keepSnapshots: ['s1'], wantsSnapshots: true })
      expect(onChange).not.toHaveBeenCalled()

      expect(await claim(b, 'v2', 1, { fromKey: await keyOf(b) })).toEqual({ hasSnapshots: true })
      expect([await list(b), b.sh('cat file'), b.list(SNAPSHOTS)]).toEqual([
        ['live db v2.1'],
        'one',
        [],
      ])
    },
  )

  test('stays mounted read-only for a look while it gets later snapshots', async () => {
    const [a, b] = await newPair()
    for await (const line of look(b, await keyOf(b), 'mount')) {
      const { Path } = JSON.parse(line.toString())
      a.sh('echo two > file')
      await b.copy(a, { jobId: 's2', keepSnapshots: ['s1'], wantsSnapshots: true })
      await b.run({ kind: 'tidy', keepSnapshots: ['s2'] })
      await b.store.clean()
      expect(sh(Path, 'cat file')).toBe('one')
      expect(() => sh(Path, 'touch file')).toThrow('Read-only')
      break
    }
    expect(b.list(`looks/* ${SNAPSHOTS}`)).toHaveLength(1)
  })

  test('keeps a snapshot that the managers do not know until another has arrived', async () => {
    const [a, b] = await newPair()
    const through = () => a.data.serve('stranger')

    await expect(b.copy(a, { wantsSnapshots: true, through })).rejects.toThrow('no order')
    expect(await list(b)).toEqual(['standby db v1.1'])
  })

  test('of a later epoch survives the chores and the adoption of an older copy', async () => {
    const [a, b] = await newPair()
    await b.run({ kind: 'promote', epoch: 2, snapshot: 's1' })
    await b.open(2, true)
    a.data.setHomes([])
    await a.copy(b, { keepSnapshots: ['s1'], wantsSnapshots: true })

    await a.run({ kind: 'measure', epoch: 1 })
    await claim(a, 'v2', 1, {})
    expect(await list(a)).toEqual(['live db v2.1', 'standby db v1.2'])
    await a.run({ kind: 'tidy', volumeId: 'v2', epoch: 1, discardKeys: [await keyOf(a)] })
    expect(await list(a)).toEqual(['live db v2.1'])
  })

  test('is not deleted because its pool cannot be mounted for a while', async () => {
    const [, b] = await newPair()
    await b.run({ kind: 'promote', epoch: 2, snapshot: 's1' })
    b.reboot()
    sh(b.directory, 'cd pools/db/*; rmdir root; touch root')

    await b.run({ kind: 'tidy', discardEpochs: [2], keepSnapshots: ['s1'] })
    await b.run({ kind: 'tidy', volumeId: 'v2' })
    expect(await b.data.listWarnings()).toEqual([expect.stringContaining('cannot be mounted')])
    sh(b.directory, 'rm pools/db/*/root')
    await b.data.clean()
    expect([await list(b), b.list('pools/db/*/root/data/*')]).toEqual([['standby db v1.1'], []])
  })
})

test('a name whose home is another node is refused, and other names need no managers', async () => {
  const [a, b] = await newPair()
  await b.store.create({ ...WANTED, name: 'own' })
  b.findHome = () => Promise.resolve('h2')
  await expect(b.store.create(WANTED)).rejects.toThrow('volume db has its home on h2')
  await b.store.create({ ...WANTED, name: 'own' })

  for (const node of [a, b]) node.findHome = () => Promise.reject(new Error('no manager'))
  a.data.setHomes([])
  await a.store.create(WANTED)
  await expect(b.store.create(WANTED)).rejects.toThrow('has its home on another node')
  await b.store.create({ ...WANTED, name: 'new' })
  expect(b.list('named/*')).toEqual(['named/new', 'named/own'])
})
