/** Claims, switches, measures and removes the copies of a volume on one node, with real btrfs. */
import { once } from 'node:events'
import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Session } from '../../engine/runtime/runtime.ts'
import type { Backups } from '../../engine/volumes/backup/backups.ts'
import { MIB } from '../../lib/amount.ts'
import { DAY_MS } from '../../lib/clock.ts'
import { refusal } from '../../lib/errors.ts'
import { emptyBackupAccess, emptyVolumeHome, type VolumeClaim } from '../../proto/gen/volumes.ts'
import { NODE_VOLUMES_MAX } from '../../rules/node-reports.ts'
import { FILL_RESERVE, NAME, runProgram, SIZE_BYTES, sh, VolumeNode } from './volume-nodes.ts'

const MISSING = { retriable: true, message: expect.stringContaining('restore db --replace') }
const NONE = new Map<string, string>()

function claim(node: VolumeNode, epoch: number, how: Partial<VolumeClaim>, volumeId = 'v1') {
  const all = { mode: 'existing', fromEpoch: 0, fromKey: '', isFirstUse: false, ...how } as const
  return node.run({ kind: 'claim', volumeId, epoch, claim: all })
}

describe.each([
  ['a plain volume', false],
  ['a volume with snapshots', true],
])('%s', (_, snapshots) => {
  test('gets the labels of its first mount only, and is back after a reboot', async () => {
    const node = await new VolumeNode('a').create(snapshots)
    const use = (value: string) =>
      node.store.use(
        node.store.folderOf(NAME),
        { labels: new Map([['stack', value]]), options: NONE },
        async ({ isSubvolume }) => isSubvolume,
      )
    expect([await use('first'), await use('second')]).toEqual([snapshots, snapshots])
    node.reboot()
    await node.open(1)

    expect((await node.store.get(NAME)).labels).toEqual(new Map([['stack', 'first']]))
    expect(node.sh('ls -A; cat file')).toBe('file\none')
    expect(await node.store.measure(NAME)).toBe(4)
  })

  test.each([
    ['the whole disk', 'rm -rf named pools'],
    ['the data', 'rm -rf named/db/_data'],
    ['the marker', 'rm named/db/copy.json'],
  ])('is not opened if %s is gone', async (_, damage) => {
    const node = await new VolumeNode('a').create(snapshots)
    node.reboot()
    sh(node.directory, damage)
    const before = node.list('named/*/*')

    await expect(node.open(1)).rejects.toMatchObject(MISSING)
    expect(node.list('named/*/*')).toEqual(before)
  })

  test('is set aside by an empty claim, taken back by its epoch, and deleted only on order', async () => {
    const node = await new VolumeNode('a').create(snapshots)
    await claim(node, 2, { mode: 'empty' })
    await node.open(2)
    expect(node.sh('ls -A; echo two > file')).toBe('')
    await claim(node, 2, { mode: 'empty' })
    await node.run({ kind: 'tidy', epoch: 2 })
    expect((await node.store.list()).map(({ name }) => name)).toEqual([NAME])

    expect(await claim(node, 3, { fromEpoch: 1 })).toEqual({ hasSnapshots: snapshots })
    await node.open(3)
    expect(sh(node.directory, 'cat named/db/_data/file copies/v1.2/_data/file')).toBe('one\ntwo')
    await expect(node.data.open({ ...node.home, epoch: 2 })).rejects.toThrow('a newer copy')

    node.data.setHomes([])
    await node.run({ kind: 'tidy', discardEpochs: [2, 3] })
    expect(node.list('named/* copies/* copies/.[a-z]* pools/*')).toEqual([])
  })

  test('can be claimed by a new volume after the managers have forgotten it', async () => {
    const node = await new VolumeNode('a').create(snapshots)
    node.data.setHomes([])

    expect(await claim(node, 1, { mode: 'any' }, 'v2')).toEqual({ hasSnapshots: snapshots })
    await node.run({ kind: 'tidy', volumeId: 'v1', discardEpochs: [1] })
    await node.data.open({ ...node.home, id: 'v2' })
    expect(node.sh('cat file')).toBe('one')
  })

  test('is removed only if the managers agree, with its loop file', async () => {
    const node = await new VolumeNode('a').create(snapshots)
    await new VolumeNode('b').copy(node, { wantsSnapshots: snapshots })
    // A restarted daemon does not know its homes yet.
    node.data.setHomes([])
    node.release = () => Promise.reject(refusal('a service mounts it'))
    await expect(node.store.remove(NAME)).rejects.toThrow('a service mounts it')
    expect(node.sh('cat file')).toBe('one')

    node.release = async () => undefined
    await node.store.remove(NAME)
    expect(node.list('named/* copies/* copies/.[a-z]* pools/*')).toEqual([])
    await expect.poll(() => sh('/', 'losetup --list')).not.toContain(node.directory)
  })

  test('is backed up after the command, and restored beside the live copy', async () => {
    const backups: Pick<Backups, 'backUp' | 'restore'> = {
      backUp: async ({ folder }) => {
        node.sh('echo later > dump')
        return { snapshot: sh(folder, 'cat dump'), bytes: 1 }
      },
      restore: async ({ folder }) => ({ snapshot: sh(folder, 'echo old > file; ls'), bytes: 1 }),
    }
    const exec = async (_id: string, { args }: { readonly args: readonly string[] }) =>
      ({
        copyOutput: (take) => take({ kind: 'stderr', data: Buffer.from('no such table\n') }),
        waitForExit: async () => Number(node.sh(args.join(' '))),
        close: () => Promise.resolve(),
      }) as Session
    const node: VolumeNode = await new VolumeNode('a', { backups, exec }).create(snapshots)
    const order = { kind: 'backup', epoch: 1, access: emptyBackupAccess, taskId: 't' } as const

    await expect(node.run({ ...order, command: ['echo 3'] })).rejects.toThrow('3: no such table')
    const made = await node.run({ ...order, command: ['echo dumped > dump'] })
    expect(made.snapshot).toBe(snapshots ? 'dumped' : 'later')
    expect(node.list('pools/*/*/root/snapshots/*')).toEqual([])

    await node.run({ ...order, kind: 'restore', epoch: 2, wantsSnapshots: snapshots })
    expect(node.sh('cat file')).toBe('one')
    await node.open(2)
    expect(node.sh('ls; cat file')).toBe('file\nold')
  })
})

test('a claim of an existing volume fails without one, and keeps the files of one', async () => {
  const node = new VolumeNode('a')
  await expect(claim(node, 1, {})).rejects.toThrow('it has no volume of this name')
  await node.store.create({ name: NAME, labels: NONE, options: NONE })
  node.sh('echo mine > file')

  await claim(node, 1, {})
  await node.open(1)
  expect(node.sh('cat file')).toBe('mine')
})

test('names and ids from the managers cannot leave the folder of the volumes', async () => {
  const node = new VolumeNode('a')

  await expect(node.run({ kind: 'tidy', volumeId: '../x' })).rejects.toThrow('no valid name or id')
  await expect(node.run({ kind: 'claim', name: '..' })).rejects.toThrow('no valid name or id')
})

test('a switch waits for running containers, and finishes after a crash between its renames', async () => {
  const node = await new VolumeNode('a').create(false)
  await node.copy(node, { epoch: 2 })
  node.users = [{ taskId: 'writer', names: [NAME], state: 'started' }]
  await expect(node.open(2)).rejects.toThrow('container writer still runs')

  // A container that started after the crash has created a volume of this name.
  sh(node.directory, 'mv named/db copies/v1.1; mkdir -p named/db/_data; touch named/db/_data/x')
  node.users = [{ taskId: 'writer', names: [NAME], state: 'ended' }]
  await node.open(2)
  expect(node.sh('ls')).toBe('file')
  expect(node.list('copies/db.unknown.*/_data/x')).toHaveLength(1)
})

test('an empty claim that a container holds up builds no copy, however often it is tried', async () => {
  const node = await new VolumeNode('a').create(false)
  node.users = [{ taskId: 'writer', names: [NAME], state: 'started' }]

  await expect(claim(node, 2, { mode: 'empty' })).rejects.toThrow('container writer still runs')
  await expect(claim(node, 2, { mode: 'empty' })).rejects.toThrow('container writer still runs')
  expect(node.list('copies/*')).toEqual([])
})

test('a tidy job of managers that have gone back in time leaves a newer copy in place', async () => {
  const node = await new VolumeNode('a').create(false)
  await claim(node, 2, { mode: 'empty' })

  await node.run({ kind: 'tidy', epoch: 1 })
  await expect(node.open(1)).rejects.toThrow('a newer copy')
})

test('a backup of plain files without a command is refused while a container runs', async () => {
  const node = await new VolumeNode('a').create(false)
  node.users = [{ taskId: 'writer', names: [NAME], state: 'started' }]

  await expect(node.run({ kind: 'backup', epoch: 1, access: emptyBackupAccess })).rejects.toThrow(
    'container writer still runs',
  )
})

test('plain volumes are measured one at a time', async () => {
  const steps: string[] = []
  const run = async (argv: readonly string[]) => {
    if (argv.includes('du')) steps.push('begin')
    return runProgram(argv).finally(() => argv.includes('du') && steps.push('end'))
  }
  const node = await new VolumeNode('a', { host: { run } }).create(false)
  const other = { volumeId: 'v2', name: 'other', epoch: 1 }
  await node.run({
    ...other,
    kind: 'claim',
    claim: { mode: 'any', fromEpoch: 0, fromKey: '', isFirstUse: true },
  })

  await Promise.all([
    node.run({ kind: 'measure', epoch: 1 }),
    node.run({ ...other, kind: 'measure' }),
  ])
  expect(steps).toEqual(['begin', 'end', 'begin', 'end'])
})

test('copies that the managers cannot know are kept and reported', async () => {
  const node = await new VolumeNode('a').create(false)
  node.data.setHomes([])
  expect(await node.data.listWarnings()).toEqual([])

  // The managers have forgotten the first volume, and then give out an epoch twice.
  await claim(node, 1, { mode: 'empty' }, 'v2')
  sh(node.directory, 'cp -a named/db copies/v2.1')
  await claim(node, 2, { mode: 'empty' }, 'v2')

  const folders = node.list('copies/*.unknown.*').map((path) => join(node.directory, path))
  expect(folders).toHaveLength(2)
  expect(await node.data.listWarnings()).toEqual(folders.map((f) => expect.stringContaining(f)))
  expect(sh(node.directory, 'cat copies/db.unknown.*/_data/file')).toBe('one')

  // The managers know this copy, so the node names it only once it has stayed for long.
  vi.setSystemTime(Date.now() + 9.5 * DAY_MS)
  onTestFinished(() => void vi.useRealTimers())
  const later = await node.data.listWarnings()
  expect(later[0]).toContain('(4B, set aside 9 days ago)')
  expect(later).toContainEqual(
    expect.stringMatching(
      /copy 1 of volume db \(0B, set aside 9 days ago.*discard db NODE --copy 1/,
    ),
  )
})

test('a loop file is preallocated, has direct I/O, grows, and must exist', async () => {
  const node = await new VolumeNode('a').create(true)
  const image = join(node.directory, node.list('pools/db/*/image').join())
  const allocated = (): number => statSync(image).blocks * 512
  expect(allocated()).toBeGreaterThanOrEqual(SIZE_BYTES)
  expect(sh('/', `losetup --noheadings --output DIO,AUTOCLEAR -j ${image}`)).toMatch(/^1 +1$/)
  expect(node.sh('findmnt --noheadings --output OPTIONS --target .')).not.toContain('discard=')

  node.sh('fstrim .')
  const sizeBytes = SIZE_BYTES + 64 * MIB
  const usage = await node.run({ kind: 'measure', epoch: 1, sizeBytes })
  expect(usage.capacityBytes).toBe(sizeBytes)
  expect((await node.run({ kind: 'measure', epoch: 1, sizeBytes: 0 })).capacityBytes).toBe(
    sizeBytes,
  )
  expect(allocated()).toBeGreaterThanOrEqual(sizeBytes)

  sh('/', `rm ${image}`)
  await expect(node.open(1)).rejects.toMatchObject(MISSING)
})

test('a loop file that does not fit on the disk is refused, and leaves nothing', async () => {
  const node = new VolumeNode('a', { disk: 'tmpfs' })

  await expect(node.create(true)).rejects.toThrow(/volume db needs .* but only .* are free/)
  expect(node.list('named/* pools/*')).toEqual([])
})

test('a backup ends before its snapshot fills the volume', async () => {
  const backUp: Backups['backUp'] = async (_, { signal }) => {
    let at = 0
    const overwrite = (): boolean => {
      node.sh(`dd if=/dev/zero of=big bs=4M count=1 seek=${at++ % 35} conv=notrunc,fsync`)
      return signal.aborted
    }
    await vi.waitUntil(overwrite, { timeout: 60_000 })
    throw signal.reason
  }
  const node = new VolumeNode('a', { backups: { backUp } })
  await node.create(true, `${FILL_RESERVE}; head -c 140M /dev/zero > big`)

  await expect(node.run({ kind: 'backup', epoch: 1, access: emptyBackupAccess })).rejects.toThrow(
    'no room for snapshots',
  )
  expect(node.list('pools/*/*/root/snapshots/*')).toEqual([])
})

test('a restore ends before it fills the disk of the node', async () => {
  const backups: Pick<Backups, 'backUp' | 'restore'> = {
    backUp: () => Promise.reject(refusal('unused')),
    restore: async ({ folder }, { signal }) => {
      sh(folder, 'head -c 64M /dev/zero > file')
      await once(signal, 'abort')
      throw signal.reason
    },
  }
  const node = await new VolumeNode('a', { disk: 'tmpfs', backups }).create(false)

  await expect(node.run({ kind: 'restore', epoch: 2, access: emptyBackupAccess })).rejects.toThrow(
    'there is no space left for the restored files',
  )
  expect(node.sh('cat file')).toBe('one')
})

test("a Docker Engine's volume is claimed, measured and moved, and its files stay", async () => {
  const other = await new VolumeNode('engine').create(false, 'head -c 1048576 /dev/zero > file')
  const options = new Map(Object.entries({ type: 'none', o: 'bind', device: other.files }))
  const node = new VolumeNode('a', {
    engine: { findVolume: async () => ({ labels: NONE, options }) },
  })
  await claim(node, 1, {})
  await node.open(1)
  expect((await node.run({ kind: 'measure', epoch: 1 })).usedBytes).toBeGreaterThan(MIB)

  await node.copy(node, { epoch: 2 })
  await node.open(2)
  await node.run({ kind: 'tidy', epoch: 2, discardEpochs: [1] })
  expect([node.sh('ls'), existsSync(join(other.files, 'file'))]).toEqual(['file', true])
})

test('a copy remembers the latest restore of the swarm under which it was opened', async () => {
  const node = await new VolumeNode('a').create(false)

  for (const restoreEpoch of [900, 800])
    await node.data.open({ ...emptyVolumeHome, id: 'v1', name: NAME, epoch: 1, restoreEpoch })
  await node.run({ kind: 'measure', epoch: 1 })

  expect((await node.data.describe()).copies).toMatchObject([{ epoch: 1, restoreEpoch: 900 }])
})

test('the description says whether a volume without a mark has files', async () => {
  const node = new VolumeNode('a')
  await node.store.create({ name: NAME, labels: NONE, options: NONE })
  const hasFiles = async () => (await node.data.describe()).volumes[0]?.hasUnclaimedFiles
  expect(await hasFiles()).toBe(false)

  node.sh('echo 1 > rows')
  expect(await hasFiles()).toBe(true)

  await claim(node, 1, {})
  expect(await hasFiles()).toBe(false)
})

test('the description lists programs and named volumes, and says if the list is partial', async () => {
  const listVolumes = vi.fn()
  const node = await new VolumeNode('a', { listing: { listVolumes } }).create(false)
  const tmpfs = new Map(Object.entries({ type: 'tmpfs', device: 'tmpfs' }))
  const onChange = vi.fn(() => Promise.resolve())
  node.store.watch(onChange)
  await node.store.create({ name: 'shared', labels: NONE, options: tmpfs })
  expect(onChange).toHaveBeenCalled()
  const describeWith = (names: readonly string[] | undefined) => {
    listVolumes.mockImplementation(
      async () =>
        names?.map((name) => ({ name, labels: NONE, options: NONE })) ??
        Promise.reject(new Error()),
    )
    return node.data.describe()
  }

  expect(await describeWith(['old', 'shared'])).toEqual({
    rsync: true,
    btrfs: true,
    restic: true,
    mirrors: true,
    checkpoints: true,
    backupSets: true,
    syncsBlockFiles: true,
    lateSyncs: new Map(),
    copySources: new Map(),
    roomBytes: expect.any(Number),
    filling: new Map(),
    isPartial: false,
    listsCopies: true,
    copies: [
      {
        kind: 'live',
        name: NAME,
        volumeId: 'v1',
        epoch: 1,
        key: '',
        sinceWallMs: 0,
        isSetBack: false,
        restoreEpoch: 0,
        code: '',
        lackingBytes: 0,
      },
    ],
    volumes: [
      { name: NAME, hasOptions: false, hasPlugin: false, hasUnclaimedFiles: false, database: '' },
      { name: 'old', hasOptions: false, hasPlugin: false, hasUnclaimedFiles: false, database: '' },
      {
        name: 'shared',
        hasOptions: true,
        hasPlugin: false,
        hasUnclaimedFiles: false,
        database: '',
      },
    ],
  })
  expect((await describeWith(undefined)).isPartial).toBe(true)
  const many = await describeWith(Array.from({ length: NODE_VOLUMES_MAX }, (_, at) => `v${at}`))
  expect([many.isPartial, many.volumes.length]).toEqual([true, NODE_VOLUMES_MAX])
})

test('a standby lists the restore of the swarm under which it got its snapshot', async () => {
  const home = await new VolumeNode('a').create(true)
  const standby = new VolumeNode('b')

  await standby.copy(home, { wantsSnapshots: true, restoreEpoch: 900, code: 'v2' })
  standby.reboot()

  const { copies } = await standby.data.describe()
  expect(copies).toMatchObject([{ kind: 'standby', epoch: 1, restoreEpoch: 900, code: 'v2' }])
})
