/** Tests snapshots of one moment for standbys and backups, and a standby's own repeats, with real cgroups and btrfs. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { ContainerdClient } from '../../engine/containerd/client.ts'
import type { Backups } from '../../engine/volumes/backup/backups.ts'
import { Freezer, type FreezerOptions } from '../../engine/volumes/freezer.ts'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'
import { type BackupStage, emptyBackupPart, emptyStackMarks } from '../../proto/gen/backups.ts'
import { emptyBackupAccess, emptyVolumeClaim } from '../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { order } from './checkpoint-steps.ts'
import { runProgram, sh, VolumeNode } from './volume-nodes.ts'

const V2 = { file: 'cgroup.freeze', on: '1', off: '0' }
const FREEZERS = [
  { root: join(CGROUP_ROOT, 'freezer'), file: 'freezer.state', on: 'FROZEN', off: 'THAWED' },
  { root: join(CGROUP_ROOT, 'unified'), ...V2 },
  { root: CGROUP_ROOT, ...V2 },
].filter(({ root }) => existsSync(join(root, 'cgroup.procs')))
const DB = { volumeId: 'v1', name: 'db' }
const WAL = { volumeId: 'v2', name: 'wal' }
const BOTH = [DB, WAL]

/** Runs a script in a cgroup of its own, and returns the file that freezes it. */
function startContainer(cwd: string, script: string, kind = FREEZERS[0]): string {
  if (kind === undefined) throw new Error('this host has no freezer')
  const folder = mkdtempSync(join(kind.root, 'tsswarm-test-'))
  // With a socket as its input, bash would run .bashrc, whose programs would stay in the cgroup.
  const child = spawn('bash', ['--norc', '-c', script], { cwd })
  writeFileSync(join(folder, 'cgroup.procs'), String(child.pid))
  onTestFinished(async () => {
    writeFileSync(join(folder, kind.file), kind.off)
    child.kill('SIGKILL')
    await once(child, 'exit')
    rmdirSync(folder)
  })
  return join(folder, kind.file)
}

async function newGroup(backups: Partial<Backups> = {}) {
  const a = await new VolumeNode('a', { backups }).create(true, 'touch log')
  await a.run({ ...WAL, kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsSnapshots: true })
  const b = new VolumeNode('b')
  b.source = a.data.serve('b')
  const listJobs = (name: string) =>
    ['m1', 'm2'].map((momentId) => ({ momentId, jobId: `${momentId}${name}` }))
  const keep = (name: string) => listJobs(name).map(({ jobId }) => jobId)
  a.data.setHomes(
    BOTH.map(({ volumeId: id, name }) => {
      const readers = listJobs(name).map((job) => ({ ...job, nodeId: 'b', isFinal: false }))
      return { ...a.home, id, name, readers, keepSnapshots: keep(name) }
    }),
  )
  const source = { nodeId: 'a', addr: '', epoch: 1, hasSnapshots: true }
  const order = { kind: 'copy', source, wantsSnapshots: true } as const
  let epoch = 1
  return {
    a,
    b,
    write: (text: unknown) =>
      sh(a.directory, `echo ${text} | tee named/db/_data/log named/wal/_data/log`),
    copy: (volume: typeof DB, round = 0, moment = 'm1') =>
      b.run(
        { ...order, ...volume, jobId: moment + volume.name, keepSnapshots: keep(volume.name) },
        { round },
      ),
    /** Returns the last line in each promoted volume. */
    promote: async (moment: string) => {
      epoch += 1
      for (const volume of BOTH) {
        const snapshot = moment === NEWEST_SNAPSHOT ? moment : moment + volume.name
        await b.run({ ...volume, kind: 'promote', epoch, snapshot })
      }
      return sh(b.directory, `tail -qn1 copies/*.${epoch}/_data/log`).split('\n').map(Number)
    },
  }
}

/** Starts a container that writes rising numbers into both volumes. The result returns the last one. */
async function startCounter(a: VolumeNode): Promise<() => number> {
  const script = 'while :; do echo $((++n)) >> wal/_data/log; echo $n >> db/_data/log; done'
  const taskId = startContainer(join(a.directory, 'named'), script)
  a.users = [{ taskId, names: ['db', 'wal'], state: 'started' }]
  const count = () => Number(a.sh('tail -n1 log'))
  await expect.poll(count).toBeGreaterThan(0)
  return count
}

describe('the backups of a set', () => {
  const marks = { ...emptyStackMarks, setId: 'set' }
  const backUp = (node: VolumeNode, volume: typeof DB, stage: BackupStage) => {
    const backupPart = { ...emptyBackupPart, stage, marks }
    return node.run({ ...volume, kind: 'backup', epoch: 1, access: emptyBackupAccess, backupPart })
  }
  /** The id of each backup is the last line of its file. */
  const backups: Partial<Backups> = {
    findUnchanged: async () => undefined,
    backUp: async ({ folder }) => ({ snapshot: sh(folder, 'tail -n1 log'), bytes: 0 }),
  }

  test('read subvolumes as they were in one pause', async () => {
    const { a } = await newGroup(backups)
    a.data.setHomes(
      BOTH.map(({ volumeId: id, name }) => ({ ...a.home, id, name, backupSetId: 'set' })),
    )
    const count = await startCounter(a)

    const [one, other] = [await backUp(a, DB, 'comparing'), await backUp(a, WAL, 'comparing')]
    const [db, wal] = [await backUp(a, DB, 'sending'), await backUp(a, WAL, 'sending')]

    expect(one.facts?.stack?.pointId).toMatch(/./)
    expect(other.facts?.stack?.pointId).toBe(one.facts?.stack?.pointId)
    expect([0, 1]).toContain(Number(wal.snapshot) - Number(db.snapshot))
    await expect.poll(count).toBeGreaterThan(Number(wal.snapshot))
  })

  test('read a block file as it was in the hold of a checkpoint, and leave no snapshot', async () => {
    const a = new VolumeNode('a', { backups })
    await a.run({ kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsBlockFile: true })
    await a.open(1)
    a.setHome({ backupSetId: 'set' })
    a.sh('echo held >log')
    const checkpointId = '000000001aaa'
    for (const step of ['prepare', 'hold', 'save'] as const) await order(a, { step, checkpointId })
    a.sh('echo later >>log; sync -f .')

    expect((await backUp(a, DB, 'comparing')).facts?.stack?.pointId).toBe(checkpointId)
    expect((await backUp(a, DB, 'sending')).snapshot).toBe('held')

    await backUp(a, DB, 'comparing')
    const countSnapshots = () => Number(sh(a.directory, 'find . -name snapshot -prune | wc -l'))
    expect(countSnapshots()).toBe(1)
    a.setHome({ backupSetId: '' })
    await expect.poll(countSnapshots, { timeout: 30_000 }).toBe(0)
  })

  test("of a database are refused if their folder would be on the node's own disk", async () => {
    const a = await new VolumeNode('a', { backups }).create(false)
    const access = { ...emptyBackupAccess, repository: join(a.directory, 'not/there') }
    const backupPart = { ...emptyBackupPart, refusesOwnDisk: true }

    await expect(a.run({ kind: 'backup', epoch: 1, access, backupPart })).rejects.toThrow(
      'is on the disk of the database itself',
    )
  })
})

test('the readers of one moment get one moment, however late and often they come', async () => {
  const { a, copy, promote } = await newGroup()
  const count = await startCounter(a)

  for (const volume of [DB, WAL, DB]) await copy(volume)

  const [db = 0, wal = 0] = await promote('m1')
  expect([0, 1]).toContain(wal - db)
  await expect.poll(count).toBeGreaterThan(wal)
})

test('a reader whose moment is gone gets no other', async () => {
  const { a, copy } = await newGroup()
  await copy(DB)
  sh(a.directory, 'btrfs subvolume delete pools/*/*/root/snapshots/*/data')

  await expect(copy(WAL)).rejects.toThrow('no longer has the snapshot')
})

test('a promotion takes the last round that all volumes have, and repeats do not pile up', async () => {
  const { a, b, write, copy, promote } = await newGroup()
  write(0)
  for (const moment of ['m1', 'm2']) await Promise.all(BOTH.map((each) => copy(each, 0, moment)))
  for (const round of [1, 2, 3, 4, 5]) {
    write(round)
    await Promise.all((round <= 2 ? BOTH : [DB]).map((each) => copy(each, round)))
  }

  const count = (node: VolumeNode) =>
    BOTH.map(({ name }) => node.list(`pools/${name}/*/root/snapshots/*.m1*`).length)
  expect([...count(a), ...count(b)]).toEqual([2, 3, 2, 1])
  expect([...(await promote('m1')), ...(await promote(NEWEST_SNAPSHOT))]).toEqual([2, 2, 2, 2])
  for (const each of BOTH) await b.run({ ...each, kind: 'tidy', keepSnapshots: [`m2${each.name}`] })
  expect(await promote('m2')).toEqual([2, 2])
})

describe.each(FREEZERS)('a pause with $file', (kind) => {
  function setUp(more: Partial<FreezerOptions> = {}) {
    const { directory: cwd } = new VolumeNode('a')
    const file = startContainer(cwd, 'read', kind)
    const options = {
      host: { run: runProgram },
      directory: join(cwd, 'frozen'),
      findSwitch: () => file,
    }
    const freezer = new Freezer({ ...options, pauseMsMax: 60_000, ...more })
    sh(cwd, 'mkfifo gate')
    const state = () => readFileSync(file, 'utf8').trim()
    return {
      freezer,
      file,
      state,
      hang: ['cat', join(cwd, 'gate')],
      release: () => sh(cwd, ': > gate'),
    }
  }

  test('ends without the daemon if a command hangs, and then does not count', async () => {
    const { freezer, state, hang, release } = setUp({ pauseMsMax: 2_000 })
    const pausing = freezer.runFrozen(['c'], [hang])
    await expect.poll(state).toBe(kind.on)
    await expect.poll(state).toBe(kind.off)
    release()
    await expect(pausing).rejects.toThrow('took over 2 s')
  })

  test('is ended by the next daemon if its shell was killed', async () => {
    const run = () => new Promise<never>(() => writeFileSync(file, kind.on))
    const { freezer, file, state } = setUp({ host: { run } })
    void freezer.runFrozen(['c'], [])
    await expect.poll(state).toBe(kind.on)

    await freezer.clean()
    expect(state()).toBe(kind.off)
  })

  test("holds back new processes, reports a failure, and leaves a user's pause", async () => {
    const { freezer, file, state, hang, release } = setUp()
    const start = vi.fn(async () => state())
    const tasks = freezer.guard({ start } as unknown as ContainerdClient['tasks'])
    const pausing = freezer.runFrozen(['c'], [['ls', '/no/such/file'], hang])
    await expect.poll(state).toBe(kind.on)
    const starting = tasks.start({ containerId: 'c', execId: 'health' })
    await tasks.start({ containerId: 'other', execId: '' })
    release()
    await expect(pausing).rejects.toThrow('No such file')
    expect(await starting).toBe(kind.off)

    writeFileSync(file, kind.on)
    await expect.poll(state).toBe(kind.on)
    await freezer.runFrozen(['c'], [['true']])
    expect(state()).toBe(kind.on)
  })
})
