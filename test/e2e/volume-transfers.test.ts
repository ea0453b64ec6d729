/** Copies volumes between the stores of several nodes, with the real rsync and btrfs. */
import { describe, expect, test, vi } from 'vitest'
import type { VolumeExchange } from '../../engine/runtime/volume-sharing.ts'
import { readRoom } from '../../engine/volumes/data/room.ts'
import { MIB } from '../../lib/amount.ts'
import { refusal } from '../../lib/errors.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { FILL_RESERVE, NAME, runProgram, SIZE_BYTES, sh, VolumeNode } from './volume-nodes.ts'

/** An ACL that lets user 1234 read. */
const ACL =
  '0x0200000001000600ffffffff02000400d204000004000400ffffffff10000400ffffffff20000000ffffffff'
const FILL = `
  head -c 4194304 /dev/urandom > big; echo aaaa > same-size; echo gone > gone
  echo linked > link1; ln link1 link2; echo joined > apart1; ln apart1 apart2
  truncate -s 16m sparse; echo end >> sparse; mkfifo fifo; ln -s /etc/passwd symlink
  mkdir 'a folder'; touch acl; setfattr -n system.posix_acl_access -v ${ACL} acl
  setfattr -n user.note -v kept big; chown 70:71 . big; chmod 4750 big; chmod 700 .`
const CHANGE = `
  cp -p same-size old; echo bbbb > same-size; touch -r old same-size; rm old gone
  rm apart2; echo second > apart2; echo new > new
  dd if=/dev/zero of=big bs=64k seek=3 count=2 conv=notrunc status=none`
const DESCRIBE = `
  find . ! -type d -printf '%p %y %U:%G %m %n %s %Ts %l\\n' -o -printf '%p %U:%G %m\\n' | sort
  find . -type f | sort | xargs sha256sum; getfattr -d -m - -e hex big acl`
const BIG = 'head -c 4194304 /dev/urandom > big'
const SNAPSHOTS = 'pools/db/*/root/snapshots/*'

/** Ends the stream after some data, by throwing or as if it were complete. */
function cut(end: () => void): (exchange: VolumeExchange) => VolumeExchange {
  return (exchange) =>
    async function* read(messages, signal) {
      let bytes = 0
      for await (const part of exchange(messages, signal)) {
        bytes += part.data.length
        if (bytes > MIB) return end()
        yield part
      }
    }
}

test.each([
  { from: false, to: false, isOwn: false },
  { from: false, to: true, isOwn: false },
  { from: false, to: true, isOwn: true },
  { from: true, to: false, isOwn: false },
  { from: true, to: true, isOwn: false },
  { from: true, to: true, isOwn: false, disk: 'btrfs' as const },
])('a move keeps everything, and its last pass sends little: %j', async (each) => {
  const { from, to: wantsSnapshots, isOwn, ...setup } = each
  const source = await new VolumeNode('a', setup).create(from, FILL)
  const target = isOwn ? source : new VolumeNode('b', setup)
  const labels = new Map([['stack', 'shop']])
  await source.store.use(source.store.folderOf(NAME), { labels, options: new Map() }, async () => 0)
  const onProgress = vi.fn()
  await target.copy(source, { jobId: 'first', wantsSnapshots, options: { onProgress } })
  source.sh(CHANGE)
  const expected = source.sh(DESCRIBE)

  const last = { jobId: 'last', epoch: 2, wantsSnapshots, keepSnapshots: ['first'] }
  expect((await target.copy(source, last)).bytes).toBeLessThan(MIB)
  expect(await target.copy(source, last)).toEqual({})
  target.reboot()
  await target.open(2)
  expect(target.sh(DESCRIBE)).toBe(expected)
  expect(Number.parseInt(target.sh('du -k sparse'), 10)).toBeLessThan(1_024)
  expect(target.sh('stat -f -c %T .') === 'btrfs').toBe(wantsSnapshots)
  expect((await target.store.get(NAME)).labels).toEqual(labels)
  expect(onProgress.mock.lastCall?.[0].totalBytes).toBeGreaterThanOrEqual(4 * MIB)
})

describe.each([
  ['rsync', false],
  ['btrfs', true],
])('a copy with %s', (_, wantsSnapshots) => {
  test('makes no copy from a stream that breaks, ends early or is cancelled', async () => {
    const source = await new VolumeNode('a').create(wantsSnapshots, BIG)
    const target = new VolumeNode('b')
    const order = { epoch: 2, wantsSnapshots }
    const abort = new AbortController()
    const broken = cut(() => {
      throw refusal('the link is down')
    })
    const options = { signal: abort.signal, onProgress: () => abort.abort() }

    await expect(target.copy(source, { ...order, through: broken })).rejects.toThrow('link is down')
    await expect(target.copy(source, { ...order, through: cut(() => 0) })).rejects.toThrow('early')
    await expect(target.copy(source, { ...order, options })).rejects.toThrow()
    expect(target.list(`copies/v1.2 ${SNAPSHOTS}`)).toEqual([])
    expect(sh('/', 'ps -eo args')).not.toMatch(
      new RegExp(`${source.directory}|${target.directory}`),
    )
    await target.copy(source, order)
    await target.open(2)
    expect(target.sh('sha256sum big')).toBe(source.sh('sha256sum big'))
  })

  test('is not final while a container runs at the source', async () => {
    const source = await new VolumeNode('a').create(wantsSnapshots)
    const target = new VolumeNode('b')
    const start = (): void => {
      source.users = [{ taskId: 'writer', names: [NAME], state: 'started' }]
    }
    const order = { epoch: 2, wantsSnapshots }

    const late = target.copy(source, { ...order, options: { onProgress: start } })
    await expect(late).rejects.toThrow('container writer still runs')
    await expect(target.copy(source, order)).rejects.toThrow('container writer still runs')
    await target.copy(source, { wantsSnapshots })
    expect(target.list('copies/v1.2')).toEqual([])
  })

  test('is refused if the target has no room', async () => {
    const source = await new VolumeNode('a').create(wantsSnapshots, 'fallocate -l 64m big')
    const target = new VolumeNode('b', { disk: 'tmpfs' })

    await expect(target.copy(source, { wantsSnapshots })).rejects.toThrow('free up space')
  })
})

test('a disk that fills during a copy gives a clear error', async () => {
  const source = await new VolumeNode('a').create(false)
  const target = new VolumeNode('b', { disk: 'tmpfs' })
  await target.copy(source, {})
  sh(target.directory, 'mount -o remount,size=1m .')
  source.sh(BIG)

  await expect(target.copy(source, {})).rejects.toThrow('there is no space left for the volume')
})

test('a home whose disk is full keeps its stamp, and its volume can still be copied', async () => {
  const a = await new VolumeNode('a', { disk: 'tmpfs' }).create(false)
  const { stampWallMs } = await a.run({ kind: 'measure', epoch: 1 })
  sh(a.directory, 'cat /dev/zero > filler || true')

  expect(await new VolumeNode('b').copy(a, {})).toMatchObject({ stampWallMs })
  expect(stampWallMs).toBeGreaterThan(0)
})

test('the free room counts writes that btrfs has not committed yet', async () => {
  const node = await new VolumeNode('a').create(true)
  await node.run({ kind: 'measure', epoch: 1, sizeBytes: 512 * MIB })
  const folder = `${node.directory}/${node.list('pools/db/*').join()}`
  const pool = { name: NAME, folder, root: `${folder}/root`, image: `${folder}/image` }

  node.sh('fallocate -l 576m old; sync -f .; fallocate -l 30m new')

  expect((await readRoom({ run: runProgram }, pool)).freeBytes).toBeLessThan(162 * MIB)
})

test('a volume that is larger than its size does not get snapshots', async () => {
  const node = await new VolumeNode('a').create(false, 'fallocate -l 300m big')

  await expect(node.copy(node, { wantsSnapshots: true })).rejects.toThrow('volume update db --size')
})

test('the home serves only the named reader, and waits for its own orders', async () => {
  const source = await new VolumeNode('a').create(false)
  const target = new VolumeNode('b')
  const changed = (change: () => void) => (exchange: VolumeExchange) => {
    change()
    return exchange
  }
  const refused = { code: 'permission-denied' }

  const stranger = () => source.data.serve('c')
  await expect(target.copy(source, { through: stranger })).rejects.toMatchObject(refused)
  const stale = { nodeId: 'a', addr: '', epoch: 7, hasSnapshots: false }
  await expect(target.copy(source, { source: stale })).rejects.toMatchObject(refused)
  const withdrawn = changed(() => source.setHome({ readers: [] }))
  await expect(target.copy(source, { through: withdrawn })).rejects.toMatchObject(refused)

  const ordersLate = (exchange: VolumeExchange): VolumeExchange => {
    const { readers } = source.home
    source.setHome({ readers: [] })
    return async function* read(messages, signal) {
      for await (const part of exchange(messages, signal)) {
        setImmediate(() => source.setHome({ readers }))
        yield part
      }
    }
  }
  expect((await target.copy(source, { through: ordersLate })).bytes).toBeGreaterThan(0)
})

test('a missing image fails a move, and does not delay a standby', async () => {
  const source = await new VolumeNode('a').create(false)
  const provideImage = vi.fn(() => Promise.reject<void>(new Error('no registry')))
  const target = new VolumeNode('b', { provideImage })
  const images = [{ image: 'pg:1', registryAuth: '' }]

  await expect(target.copy(source, { images, needsImages: true })).rejects.toThrow('pg:1 cannot')
  provideImage.mockImplementation(() => new Promise(() => undefined))
  await target.copy(source, { images })
  await target.copy(source, { images })
  expect(provideImage).toHaveBeenCalledTimes(2)
})

describe('a standby', () => {
  const round = (jobId: string, ...keepSnapshots: string[]) => ({
    jobId,
    keepSnapshots,
    wantsSnapshots: true,
  })

  test('takes over, and the old home keeps its writes aside and follows with changes only', async () => {
    const a = await new VolumeNode('a').create(true, `${BIG}; echo 1 > file`)
    const b = new VolumeNode('b')
    await b.copy(a, round('s1'))
    a.sh('echo 2 > file')
    expect((await b.copy(a, round('s2', 's1'))).bytes).toBeLessThan(MIB)
    a.sh('echo unconfirmed > file; touch extra')
    await b.copy(a, round('s3', 's2'))
    expect([a.list(SNAPSHOTS).length, b.list(SNAPSHOTS).length]).toEqual([2, 2])

    b.reboot()
    await expect(b.run({ kind: 'promote', epoch: 2, snapshot: 's1' })).rejects.toThrow('missing')
    await b.run({ kind: 'promote', epoch: 2, snapshot: 's2', wantsSnapshots: true })
    await b.open(2, true)
    expect(b.sh('cat file; echo 3 > file; touch other')).toBe('2')

    a.data.setHomes([])
    await a.run({ kind: 'tidy', keepSnapshots: ['s2'] })
    expect((await a.copy(b, round('s4', 's2'))).bytes).toBeLessThan(MIB)
    await a.copy(b, { ...round('s5', 's4'), epoch: 3 })
    await a.open(3)
    expect(a.sh('sha256sum *')).toBe(b.sh('sha256sum *'))
    expect(sh(a.directory, 'cat copies/v1.1/_data/file')).toBe('unconfirmed')
  })

  test.each([
    ['the managers have confirmed', true],
    ['only the standby has', false],
  ])('keeps a copy that %s, if the home is set back', async (_, isConfirmed) => {
    const a = await new VolumeNode('a').create(true)
    const b = new VolumeNode('b')
    a.setHome({ stampWallMs: (await b.copy(a, round('s1'))).stampWallMs ?? 0 })
    a.reboot()
    sh(a.directory, 'mkdir ../old; cp -a named pools ../old')
    await a.open(1)
    a.sh('echo two > file')
    const { stampWallMs = 0 } = await b.copy(a, { ...round('s1'), options: { round: 1 } })
    if (isConfirmed) a.setHome({ stampWallMs })
    a.reboot()
    await a.open(1)

    a.reboot()
    sh(a.directory, 'rm -r named pools; mv ../old/* .')

    const refusal = 'cloned or set back'
    await (isConfirmed
      ? expect(a.open(1)).rejects.toThrow(refusal)
      : a.run({ kind: 'measure', epoch: 1, keepSnapshots: ['s1'] }))
    await expect(b.copy(a, round('s2', 's1'))).rejects.toThrow(refusal)
    for (const kind of ['open', 'measure', 'backup'] as const)
      await expect(a.run({ kind, epoch: 1 })).rejects.toThrow(refusal)
    expect((await a.data.describe()).copies).toMatchObject([{ kind: 'live', isSetBack: true }])
    await b.run({ kind: 'promote', epoch: 2, snapshot: 's1', wantsSnapshots: true })
    await b.open(2, true)
    expect(b.sh('cat file')).toBe('two')
  })

  test('keeps its newest snapshot for a restored swarm, which does not know the name', async () => {
    const a = await new VolumeNode('a').create(true, 'echo 1 > file')
    const b = new VolumeNode('b')
    await b.copy(a, round('s1'))
    a.sh('echo 2 > file')
    await b.copy(a, round('s2', 's1'))

    await b.run({ kind: 'tidy', keepSnapshots: [NEWEST_SNAPSHOT] })

    expect(b.list(SNAPSHOTS)).toHaveLength(1)
    await b.run({ kind: 'promote', epoch: 2, snapshot: NEWEST_SNAPSHOT, wantsSnapshots: true })
    await b.open(2, true)
    expect(b.sh('cat file')).toBe('2')
  })

  test('loses its parent when the home is nearly full, and then gets a full copy', async () => {
    const a = await new VolumeNode('a').create(true, BIG)
    const b = new VolumeNode('b')
    await b.copy(a, round('s1'))
    await a.data.relieve()
    expect(a.list(SNAPSHOTS)).toHaveLength(1)

    a.sh('fallocate -l $(($(stat -f -c "%a * %S" .) - 4194304)) filler; sync -f .')
    await a.data.relieve()
    expect(a.list(SNAPSHOTS)).toEqual([])
    a.sh('rm filler; sync -f .')
    const sizeBytes = SIZE_BYTES + 64 * MIB
    expect((await b.copy(a, { ...round('s2', 's1'), sizeBytes })).bytes).toBeGreaterThan(4 * MIB)
    expect(sh(b.directory, 'stat -c %s pools/db/*/image')).toBe(String(1.5 * sizeBytes))

    await b.run({ kind: 'tidy' })
    expect(b.list('pools/*')).toEqual([])
  })

  test('that repeats a job keeps only the last snapshot, and is promoted with it', async () => {
    const a = await new VolumeNode('a').create(true, BIG)
    const b = new VolumeNode('b')
    await b.copy(a, round('s1'))
    for (const at of [1, 2, 3]) {
      a.sh(`echo ${at} > file`)
      expect((await b.copy(a, { ...round('s1'), options: { round: at } })).bytes).toBeLessThan(MIB)
    }

    expect([a.list(SNAPSHOTS).length, b.list(SNAPSHOTS).length]).toEqual([2, 1])
    await b.run({ kind: 'promote', epoch: 2, snapshot: 's1' })
    expect(sh(b.directory, 'cat copies/v1.2/_data/file')).toBe('3')
  })

  test('gets no reserve on a disk that has room only for the volume', async () => {
    const a = await new VolumeNode('a').create(true)
    const b = new VolumeNode('b', { disk: 'tmpfs' })
    sh(b.directory, 'mount -o remount,size=400m .')

    await b.copy(a, round('s1'))

    expect(sh(b.directory, 'stat -c %s pools/db/*/image')).toBe(String(SIZE_BYTES))
  })

  test('has a reserve, so that a half-full volume can be overwritten in one burst', async () => {
    const a = await new VolumeNode('a').create(true, 'head -c 140M /dev/zero > big')
    await new VolumeNode('b').copy(a, round('s1'))

    a.sh('dd if=/dev/zero of=big bs=10M count=14 conv=notrunc,fsync status=none')

    expect(a.list(SNAPSHOTS)).toHaveLength(1)
  })

  test('on btrfs gets one full copy if its pool is a plain folder', async () => {
    const a = await new VolumeNode('a').create(true, BIG)
    const b = new VolumeNode('b', { disk: 'btrfs' })
    await b.copy(a, round('s1'))
    sh(
      b.directory,
      `cd pools/db; mv * new; place=$(cd new; echo root/snapshots/*)
      mkdir -p host-0/root/data host-0/$place
      btrfs send new/$place/data | btrfs receive host-0/$place
      btrfs subvolume delete new/$place/data new`,
    )

    expect((await b.copy(a, round('s2', 's1'))).bytes).toBeGreaterThan(4 * MIB)
    expect((await b.copy(a, round('s3', 's2'))).bytes).toBeLessThan(MIB)
    expect(b.list('pools/db/*')).toHaveLength(1)
    await b.run({ kind: 'tidy' })
    expect(b.list('pools/*')).toEqual([])
  })

  test.each(['follows', 'stalls'])(
    'that %s leaves room to overwrite a volume without a reserve',
    async (how) => {
      const a = await new VolumeNode('a').create(
        true,
        `${FILL_RESERVE}; head -c 140M /dev/zero > big`,
      )
      const b = new VolumeNode('b')
      const [began, written] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
      const through = (exchange: VolumeExchange): VolumeExchange =>
        async function* read(messages, signal) {
          for await (const part of exchange(messages, signal)) {
            if (part.data.length > 0) await Promise.all([began.resolve(), written.promise])
            yield part
          }
        }
      const first = b
        .copy(a, { ...round('s0'), ...(how === 'stalls' && { through }) })
        .catch(String)
      await Promise.race([first, began.promise])

      for (let at = 0; at < 18; at++) {
        const place = [`of=${a.files}/big`, `seek=${at % 14}`, 'conv=notrunc,fsync', 'status=none']
        expect(
          (await runProgram(['dd', 'if=/dev/zero', 'bs=10M', 'count=1', ...place])).stderr,
        ).toBe('')
        await a.data.relieve()
        if (how === 'follows' && at % 2 === 1) await b.copy(a, round(`s${at + 1}`, `s${at - 1}`))
      }
      written.resolve()
      if (how === 'stalls') expect(await first).toContain('no room for snapshots')
    },
  )

  test('ignores and deletes the partial snapshot that a crash has left', async () => {
    const a = await new VolumeNode('a').create(true)
    const b = new VolumeNode('b')
    await b.copy(a, round('s1'))
    sh(
      b.directory,
      'cd pools/db/*/root/snapshots; mkdir v1.partial; btrfs sub create v1.partial/data',
    )

    await b.copy(a, round('s2', 's1'))
    expect(b.list(SNAPSHOTS).map((path) => path.split('.').at(-1))).toEqual(['s1', 's2'])
  })

  test('deletes the loop file that a crash has left unfinished', async () => {
    const a = await new VolumeNode('a').create(true)
    const b = new VolumeNode('b')
    sh(b.directory, 'mkdir -p pools/db/loop-0/root; touch pools/db/loop-0/image.new')

    await b.copy(a, round('s1'))
    expect(b.list('pools/db/loop-0')).toEqual([])
  })

  test('that has failed leaves no snapshot at the home after the next measurement', async () => {
    const a = await new VolumeNode('a').create(true, BIG)
    const b = new VolumeNode('b')
    await b.copy(a, round('s1'))
    await b.copy(a, round('s2', 's1'))
    a.setHome({ readers: [], keepSnapshots: ['s1'] })

    await a.run({ kind: 'measure', epoch: 1 })
    expect(a.list(SNAPSHOTS).map((path) => path.split('.').at(-1))).toEqual(['s1'])
  })

  test('reports a nested subvolume, and such a volume can still be removed', async () => {
    const a = await new VolumeNode('a').create(true, 'btrfs subvolume create inner')

    await expect(new VolumeNode('b').copy(a, round('s1'))).rejects.toThrow('subvolume inner')
    await a.store.remove(NAME)
    expect(a.list('pools/*')).toEqual([])
  })
})
