/** Tests what the timeline and the question say about the points of a stack that the managers run. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { getCode } from '../../manager/model/backups/code.ts'
import { getDeployedWallMs } from '../../manager/model/checkpoints/revisions.ts'
import { stateOf, withState } from '../../manager/model/checkpoints/sets.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import { emptyStackMarks, type StackMarks } from '../../proto/gen/backups.ts'
import { emptyMount, type Mount } from '../../proto/gen/specs.ts'
import { emptyBackupStatus, emptyVolumeOutcome } from '../../proto/gen/volumes.ts'
import type { RewindPlan } from '../../rules/api/timeline.ts'
import { CHANGING } from '../../rules/data/backup-sets.ts'
import { CheckpointSwarm } from '../../test/checkpoint-swarm.ts'
import type { Backend } from '../backend.ts'
import { planRewind } from './rewind-plan.ts'
import { getSubject } from './subject.ts'
import type { RewindWish } from './target.ts'
import { describeTimeline } from './timeline.ts'

const nowOf = ({ view }: CheckpointSwarm): number => getDeployedWallMs(view, 'shop') + 9 * MINUTE_MS

function plan(
  swarm: CheckpointSwarm,
  wish: RewindWish = {},
  backups: readonly object[] = listStandIns(swarm),
  accepted: readonly string[] = [],
) {
  const { view } = swarm
  const backend = { listBackups: async () => ({ backups }) } as unknown as Backend
  return planRewind(
    backend,
    { view, wallMs: nowOf(swarm) },
    getSubject(view, 'stack', 'shop'),
    wish,
    accepted,
  )
}

function listStandIns(swarm: CheckpointSwarm): readonly object[] {
  const marks = { owner: { volumeId: swarm.volume().id } }
  return swarm
    .state()
    .points.flatMap(({ backupId: id, wallMs }) => (id ? { id, wallMs, marks } : []))
}

function listEntries(swarm: CheckpointSwarm) {
  const { view } = swarm
  return describeTimeline(view, getSubject(view, 'stack', 'shop'), new Map(), nowOf(swarm)).Entries
}

function deploy(swarm: CheckpointSwarm, ...wanted: Parameters<CheckpointSwarm['deploy']>): void {
  swarm.deploy(...wanted)
  swarm.pass(MINUTE_MS)
}

/** Its wall clock can step back. */
class SkewedSwarm extends CheckpointSwarm {
  skewMs = 0
  override get wallMs(): number {
    return super.wallMs + (this.skewMs ?? 0)
  }
}

function readPlan(swarm: CheckpointSwarm, { Request, Revision }: RewindPlan) {
  return [
    Revision,
    ...Request.Sources.map((each) => swarm.read(each.Checkpoint ?? each.Backup, each.Volume)),
  ]
}

test('a clock that steps back pairs neither data with other code, nor changes the order', async () => {
  const swarm = new SkewedSwarm().protect().open()
  swarm.pass(10 * MINUTE_MS)
  deploy(swarm, 'v2')
  swarm.skewMs = -5 * MINUTE_MS
  deploy(swarm, 'v3')

  expect(readPlan(swarm, await plan(swarm))).toEqual([2, 'v2'])
  expect(readPlan(swarm, await plan(swarm, { Revision: 1 }))).toEqual([1, 'v1'])
  const entries = listEntries(swarm).filter(({ IsRegular }) => !IsRegular)
  expect(entries.map(({ Revision, Point }) => Revision ?? swarm.read(Point))).toEqual([
    3,
    'v2',
    2,
    'v1',
    1,
  ])
  expect(readPlan(swarm, await plan(swarm, { Point: entries[2]?.Point }))).toEqual([1, 'v1'])

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expect(swarm.starts.at(-1)).toBe('db v2 on v2')
})

test.each([
  ['a deployment', (swarm: CheckpointSwarm) => swarm.deploy('v3')],
  ['its rollback', (swarm: CheckpointSwarm) => swarm.update('shop_db', 'rollback')],
])('a point after the update of one service keeps that code beyond %s', async (_, change) => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.updateImage('v2')
  swarm.pass(10 * MINUTE_MS)
  const Point = swarm.state().points.at(-1)?.id
  change(swarm)
  swarm.pass(MINUTE_MS)
  deploy(swarm, 'v4')

  const planned = await plan(swarm, { Point })

  const stored = listRevisions(swarm.view, 'shop').find(
    (each) => each.revision === planned.Revision,
  )
  expect([stored?.services[0]?.task?.container?.image, readPlan(swarm, planned)[1]]).toEqual([
    'v2',
    'v2',
  ])
})

test('a lost point is replaced by an older one only if the user accepts that', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2')
  for (const nodeId of ['n1', 'n2']) swarm.kept(nodeId).delete(swarm.state().deployedPointId)
  swarm.pass(6 * MINUTE_MS)

  for (const wish of [{}, { Revision: 1 }]) {
    await expect(plan(swarm, wish)).rejects.toThrow(
      /volume data has no point from .*, and would go back to its checkpoint of .*--accept-loss data$/,
    )
    expect(readPlan(swarm, await plan(swarm, wish, [], ['data']))).toEqual([1, 'v1'])
  }
})

test.each([
  ['the new code', ['files'], false],
  ['the new code', ['data', 'files'], false],
  ['the middle of the deployment', ['files'], true],
])('a backup of %s does not replace the lost point of %j', async (_, lacking, isChanging) => {
  const services = { db: { mounts: ['data', 'files'] } }
  const swarm = new CheckpointSwarm().protect().open(services)
  const former = { code: getCode(swarm.view, 'shop'), revision: 1 }
  swarm.pass(10 * MINUTE_MS)
  deploy(swarm, 'v2', services)
  const later = isChanging ? { code: CHANGING } : { code: getCode(swarm.view, 'shop'), revision: 2 }
  const { deployedPointId, deployedWallMs } = swarm.state()
  for (const volume of lacking.map((name) => swarm.volume(name))) {
    const points = stateOf(volume).points.filter(({ id }) => id !== deployedPointId)
    const backups = { ...emptyBackupStatus, ...volume.backups, succeededWallMs: 1 }
    const object = { ...withState(volume, { points }), backups }
    swarm.write([{ kind: 'update', table: 'volumes', object }])
  }
  // The clock has stepped back before the second backup.
  const backups = lacking.flatMap((name) =>
    [former, later].map((marks, at) => ({
      id: `${at}${name}`,
      wallMs: deployedWallMs - 2 + at,
      marks: {
        owner: { volumeId: swarm.volume(name).id },
        stack: { ...emptyStackMarks, ...marks, setId: `set${at}`, pointId: `p${at}` },
      },
    })),
  )

  const { Request, Revision } = await plan(swarm, {}, backups, lacking)

  expect([Revision, Request.Sources.find(({ Volume }) => Volume === 'files')?.Backup]).toEqual([
    1,
    '0files',
  ])
})

test('backups in place of a failed checkpoint are not called one instant', async () => {
  const services = { db: { mounts: ['data', 'files'] } }
  const swarm = new CheckpointSwarm().protect().open(services)
  swarm.broken.add('prepare on n1')
  deploy(swarm, 'v2', services)
  const points = ['data', 'files'].map((name) => swarm.state(name).points.at(-1))
  const backups = points.map((point) => ({ id: point?.backupId, wallMs: point?.wallMs }))
  const listed = [swarm.volume(), swarm.volume('files')].flatMap(({ id: volumeId }) =>
    backups.map((backup) => ({ ...backup, marks: { owner: { volumeId } } })),
  )

  expect(await plan(swarm, {}, listed)).toMatchObject({
    IsMixed: true,
    Warnings: [expect.stringContaining('not from one instant')],
  })
})

test('a point of changes that no revision has yet is offered in the timeline', () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.updateImage('v2')
  swarm.pass(6 * MINUTE_MS)

  expect(swarm.read(listEntries(swarm)[0]?.Point)).toBe('v2')
})

test('a backup that its repository has lost is refused before any task stops', async () => {
  const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open()
  deploy(swarm, 'v2')

  await expect(plan(swarm, {}, [])).rejects.toThrow('no longer has its backup of')
})

test('a time takes the last set of backups from one instant, with the code that it names', async () => {
  const services = { db: { mounts: ['data', 'files'] } }
  const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open(services)
  const code = getCode(swarm.view, 'shop')
  deploy(swarm, 'v2', services)
  const [data, files] = [swarm.volume().id, swarm.volume('files').id]
  const stored = (id: string, volumeId: string, seconds: number, set: Partial<StackMarks>) => ({
    id: id.repeat(8),
    wallMs: swarm.wallMs + seconds * SECOND_MS,
    marks: { owner: { volumeId }, stack: { ...emptyStackMarks, code, ...set } },
  })
  const members = new Map([[files, 'a'.repeat(8)]])
  const backups = [
    stored('a', files, 1, {}),
    stored('b', data, 2, { setId: 'whole', pointId: 'p', members }),
    stored('c', data, 3, { setId: 'apart' }),
    stored('d', files, 4, { setId: 'apart' }),
  ]
  const Point = new Date(swarm.wallMs + MINUTE_MS).toISOString()

  const { Request, Revision } = await plan(swarm, { Point }, backups)

  expect([Revision, ...Request.Sources.map(({ Backup }) => Backup?.[0])]).toEqual([1, 'b', 'a'])
})

test('the plan names all data that does not go back', async () => {
  const at = (target: string, part: Partial<Mount>): Mount => ({
    ...emptyMount,
    type: 'volume',
    target,
    ...part,
  })
  const mounts = [
    at('/a', {}),
    at('/b', { type: 'bind', source: '/srv' }),
    at('/c', { type: 'bind', source: '/etc', readOnly: true }),
    at('/d', {
      source: 'nfs',
      volumeOptions: new Map([
        ['type', 'nfs'],
        ['device', ':/x'],
      ]),
    }),
  ]
  const services = {
    db: {},
    web: { mounts, replicas: 2 },
    cache: { mounts: ['cache'], settings: { checkpoints: false } },
    agent: { mode: 'global', mounts: ['own'] },
  } as const
  const swarm = new CheckpointSwarm().protect().open(services)
  deploy(swarm, 'v2', services)

  expect((await plan(swarm)).Uncovered?.toSorted()).toEqual([
    'the anonymous volume at /a in service shop_web',
    "the host's path /srv in service shop_web",
    'the state of the global service shop_agent, which is not stopped meanwhile',
    'volume cache, which has no point from that time',
    'volume nfs, which a driver keeps',
    'volume own, of which each node has its own',
  ])
})

test('the timeline marks the points whose data a rewind has given up', () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2')
  swarm.pass(6 * MINUTE_MS)
  swarm.rewind()
  swarm.pass(6 * MINUTE_MS)

  const points = listEntries(swarm).filter(({ Kind }) => Kind === 'checkpoint')

  expect(
    new Set(points.map(({ Point, IsReplaced }) => `${swarm.read(Point)} ${IsReplaced}`)),
  ).toEqual(new Set(['v1 undefined', 'v2 true']))
})

test.each([0, 456])('a point at %i ms has one time, which selects it', async (fractionMs) => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.pass(SECOND_MS + fractionMs)
  swarm.slow.add('prepare')
  swarm.deploy('v2')
  swarm.pass(6 * SECOND_MS)
  swarm.mend(MINUTE_MS)
  const { At, Point } = defined(
    listEntries(swarm).find(({ Text }) => Text === 'before a deployment'),
    'entry',
  )
  const shown = At.replace(/\.\d+Z$/, 'Z')

  const { Request, Effects } = await plan(swarm, { Point: shown })
  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expect(Request.Sources).toMatchObject([{ Checkpoint: Point }])
  expect(Effects.join()).toContain(`checkpoint of ${shown.replace('T', ' ').replace('Z', ' UTC')}`)
  expect(listEntries(swarm).map(({ Text }) => Text)).toContain(`went back to ${shown}`)
})

test('the present second is not in the future', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2')
  const Point = new Date(nowOf(swarm)).toISOString().replace(/\.\d+Z$/, '.999Z')

  await expect(plan(swarm, { Point })).resolves.toBeDefined()
})

test('the backup before a deployment belongs to the earlier revision, whenever it began', async () => {
  const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open()
  deploy(swarm, 'v2')
  const { backupId: id, wallMs } = defined(swarm.state().points.at(-1), 'point')
  const backup = { id, wallMs: wallMs + 300, marks: { owner: { volumeId: swarm.volume().id } } }
  const Point = new Date(wallMs + 8 * MINUTE_MS).toISOString()

  expect(await plan(swarm, { Point }, [backup])).toMatchObject({ Revision: 1 })
})

test.each([
  ['checkpoints', undefined],
  ['backups', { btrfs: false, listsCopies: true }],
])(
  'a time after going back never gets the %s of the data that was given up',
  async (_, support) => {
    const swarm = new CheckpointSwarm(support).protect().open()
    deploy(swarm, 'v2')
    swarm.rewind()
    swarm.pass(MINUTE_MS)
    const { endedWallMs } = defined(swarm.state().outcomes.at(-1), 'outcome')

    const { Request, Revision } = await plan(swarm, {
      Point: new Date(endedWallMs + 1).toISOString(),
    })

    const [source] = Request.Sources
    expect([swarm.read(source?.Checkpoint ?? source?.Backup), Revision]).toEqual(['v1', 1])
  },
)

test('a time after a restore gets the restored backup, or nothing if that is gone', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2')
  const volume = swarm.volume()
  const endedWallMs = swarm.wallMs
  const outcomes = [
    { ...emptyVolumeOutcome, kind: 'restore', snapshot: 'ab', endedWallMs } as const,
  ]
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...volume, outcomes } }])
  const backup = {
    id: 'ab',
    wallMs: endedWallMs - 90_000,
    marks: { owner: { volumeId: volume.id } },
  }
  const wish = { Point: new Date(endedWallMs + 1).toISOString() }

  expect((await plan(swarm, wish, [backup])).Request.Sources).toMatchObject([{ Backup: 'ab' }])
  await expect(plan(swarm, wish)).rejects.toThrow('has no checkpoint or backup from before')
})

test('a point from before an adoption is not said to lose only the latest writes', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2')
  const outcomes = [{ ...emptyVolumeOutcome, kind: 'adopt', endedWallMs: swarm.wallMs } as const]
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...swarm.volume(), outcomes } }])

  expect((await plan(swarm)).Effects.join()).toMatch(/before its data was replaced.*loses all/)
})

test('without the revision of a point, the advice has the command with its id', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.send({ kind: 'stackRemove', stackRemove: { name: 'shop', expectedRevision: undefined } })
  swarm.pass(MINUTE_MS)
  deploy(swarm, 'v2')
  const id = swarm.state().points.findLast(({ cause }) => cause === 'deployment')?.id

  await expect(plan(swarm)).rejects.toThrow(
    new RegExp(`'tsswarm volume restore data --at ${id} --replace'.*'tsswarm volume timeline`),
  )
})

test('the advice for a lost revision starts no task on data of another time', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  const stackRemove = { name: 'shop', expectedRevision: undefined }
  swarm.send({ kind: 'stackRemove', stackRemove })
  swarm.pass(MINUTE_MS)
  deploy(swarm, 'v2')
  const atWallMs = getDeployedWallMs(swarm.view, 'shop')
  swarm.starts.length = 0

  await expect(plan(swarm)).rejects.toThrow(/'tsswarm stack rm shop'.*volume restore.*deploy/)
  swarm.send({ kind: 'stackRemove', stackRemove })
  swarm.pass(MINUTE_MS)
  swarm.rewind(atWallMs, 'data')
  swarm.pass(MINUTE_MS)
  deploy(swarm, 'v1')

  expect(swarm.starts).toEqual(['db v1 on v1'])
})

const APART = { db: {}, web: { mounts: ['files'] } }

/** Only the home of `files` has its newest point, and is down. */
function newSwarmWithHomeDown() {
  const swarm = new CheckpointSwarm().protect().open(APART)
  swarm.move('n3', 'files')
  swarm.pass(10 * MINUTE_MS)
  const sharedId = swarm.state().points.at(-1)?.id
  const files = swarm.volume('files')
  swarm.take()
  swarm.pass(10 * SECOND_MS)
  const points = swarm
    .state('files')
    .points.map((each) => (each.cause === 'request' ? { ...each, nodeIds: ['n3'] } : each))
  const object = { ...withState(swarm.volume('files'), { points }), mirror: undefined }
  swarm.write([{ kind: 'update', table: 'volumes', object }])
  const home = swarm.getNode(files.nodeId)
  swarm.setNode({ ...home, status: home.status && { ...home.status, state: 'down' } })
  const { view, wallMs } = swarm
  const backend = { listBackups: async () => ({ backups: [] }) } as unknown as Backend
  const ask = (Point = new Date(wallMs).toISOString(), accepted: readonly string[] = []) =>
    planRewind(backend, { view, wallMs }, getSubject(view, 'stack', 'shop'), { Point }, accepted)
  return { swarm, sharedId, ask }
}

test('a time skips a point on a node that is down only if the user accepts that', async () => {
  const { sharedId, ask } = newSwarmWithHomeDown()

  await expect(ask()).rejects.toThrow(
    /volume files has a newer checkpoint of .* only on n3, which is not up.*--accept-loss files$/,
  )
  expect((await ask(undefined, ['files'])).Request.Sources).toMatchObject([
    { Checkpoint: sharedId },
    { Checkpoint: sharedId },
  ])
})

test('present data that cannot be saved needs consent, and is not said to be saved', async () => {
  const { sharedId, ask } = newSwarmWithHomeDown()

  await expect(ask(sharedId)).rejects.toThrow(
    /^the present data of volume files cannot be saved first, because its home n3 is not up.*--accept-loss files$/,
  )
  expect((await ask(sharedId, ['files'])).Effects.slice(-2)).toEqual([
    expect.stringContaining('The present data of data is saved first'),
    expect.stringContaining('The present data of files cannot be saved'),
  ])
})

test('an undo that would leave a volume in another time needs consent', async () => {
  const swarm = new CheckpointSwarm().protect().open(APART)
  deploy(swarm, 'v2', APART)
  swarm.rewind()
  swarm.pass(MINUTE_MS)
  const Point = swarm.state().outcomes.at(-1)?.undoId
  const points = swarm.state('files').points.filter(({ id }) => id !== Point)
  const object = withState(swarm.volume('files'), { points })
  swarm.write([{ kind: 'update', table: 'volumes', object }])

  await expect(plan(swarm, { Point })).rejects.toThrow(
    /keep its present data.*--accept-loss files$/,
  )
  expect(await plan(swarm, { Point }, [], ['files'])).toMatchObject({ Left: ['files'] })
})

test('a volume of that revision with no point that early stays only with consent', async () => {
  const swarm = new CheckpointSwarm().protect().open(APART)
  deploy(swarm, 'v2', APART)
  const points = swarm
    .state()
    .points.map((each) => ({ ...each, origin: each.origin && { ...each.origin, volumeIds: [] } }))
  const objects = [
    withState(swarm.volume(), { points }),
    withState(swarm.volume('files'), { points: [] }),
  ]
  swarm.write(objects.map((object) => ({ kind: 'update', table: 'volumes', object })))

  await expect(plan(swarm)).rejects.toThrow(/keep its present data.*--accept-loss files$/)
})

test('a volume that the undone deployment has added needs no consent, either way', async () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2', APART)

  expect(await plan(swarm)).toMatchObject({ Left: ['files'] })
  const body = swarm.planRewind()
  if (body?.kind !== 'checkpointChange' || body.checkpointChange.action?.kind !== 'rewind')
    throw new Error('no rewind')
  const { rewind } = body.checkpointChange.action
  const sources = rewind.sources.filter(({ volume }) => volume === 'data')
  const action = { kind: 'rewind', rewind: { ...rewind, sources } } as const
  swarm.send({ ...body, checkpointChange: { ...body.checkpointChange, action } })
  swarm.pass(MINUTE_MS)

  const Point = swarm.state().outcomes.at(-1)?.undoId
  expect(await plan(swarm, { Point })).toMatchObject({ Revision: 2, Left: ['files'] })
})

test('each rewind in place begins a series of backups, so retention spares the earlier ones', () => {
  const swarm = new CheckpointSwarm().protect().open()
  deploy(swarm, 'v2')
  const { epoch } = swarm.volume()

  for (const _ of [1, 2]) {
    const before = swarm.volume().backups?.series ?? 0
    swarm.rewind()
    swarm.pass(MINUTE_MS)

    expect(swarm.volume().backups?.series).toBeGreaterThan(before)
  }
  expect(swarm.volume().epoch).toBe(epoch)
})

test('the question names a job that does not come back', async () => {
  const swarm = new CheckpointSwarm()
    .protect()
    .open({ db: {}, migrate: { mode: 'job', mounts: [] } })
  deploy(swarm, 'v2')

  expect(await plan(swarm)).toMatchObject({
    LeftJobs: ['shop_migrate'],
    Warnings: [expect.stringContaining('job shop_migrate of revision 1 does not come back')],
  })
})
