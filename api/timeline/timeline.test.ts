/** Asks for the timeline of a stack with two volumes, and for the plans that go back in it. */

import { beforeEach, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { stateOf, withState } from '../../manager/model/checkpoints/sets.ts'
import {
  emptyCheckpoint,
  emptyCheckpointRound,
  emptyRewindOutcome,
} from '../../proto/gen/checkpoints.ts'
import { emptyKeptCopy, emptySwarmVolume, emptyVolumeUser } from '../../proto/gen/volumes.ts'
import { member } from '../../test/api-client.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { planRewind } from './rewind-plan.ts'
import { getSubject } from './subject.ts'

const API = '/tsswarm/v1'
let world: TokenWorld
let startMs: number

const timeAt = (minutes: number): string => new Date(startMs + minutes * MINUTE_MS).toISOString()
const idAt = (minutes: number): string => String(minutes).padStart(12, 'z')

function addVolume(name: string, minutes: readonly number[]): void {
  const points = minutes.map((each) => {
    const wallMs = startMs + each * MINUTE_MS
    return { ...emptyCheckpoint, id: idAt(each), wallMs, asOfWallMs: wallMs, nodeIds: ['node1'] }
  })
  const labels = new Map([[STACK_LABEL, 'shop']])
  const volume = { ...emptySwarmVolume, id: name, name, labels, nodeId: 'node1' }
  world.backend.commit([
    { kind: 'create', table: 'volumes', object: withState(volume, { points }) },
  ])
}

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  startMs = Date.now()
  world.aheadMs = 60 * MINUTE_MS
  addVolume('shop_db', [5, 10, 15])
  addVolume('shop_files', [10])
  addVolume('copy', [])
})

test('the timeline shows a shared checkpoint once, and leaves out a restored copy', async () => {
  expect(await world.succeed(`GET ${API}/stacks/shop/timeline`)).toMatchObject({
    Entries: [
      { Point: idAt(15), Volumes: ['shop_db'] },
      { Point: idAt(10), Volumes: ['shop_db', 'shop_files'] },
      { Point: idAt(5), Volumes: ['shop_db'] },
      { Kind: 'deployment', Revision: 1 },
    ],
    Volumes: [{ Name: 'shop_db' }, { Name: 'shop_files' }],
  })
})

test.each([
  [14, [10, 10], []],
  [16, [10, 10], []],
  [9, [5], [expect.stringContaining('shop_files has no point from that time')]],
])(
  'minute %i takes the newest point before it that the volumes share',
  async (minute, chosen, Warnings) => {
    const plan = await world.succeed(`POST ${API}/stacks/shop/rewind/plan`, {
      Point: timeAt(minute),
    })

    expect(plan).toMatchObject({
      Request: { Sources: chosen.map((each) => ({ Checkpoint: idAt(each) })) },
      Warnings,
    })
    expect(member(plan, 'Effects')).toContainEqual(expect.stringContaining('It loses the writes'))
  },
)

test.each([
  ['have no point in common', { id: idAt(11) }],
  ['were not held together', { isApart: true }],
])('a time is refused for volumes that %s, unless the loss is accepted', async (_, part) => {
  const files = defined(world.backend.store.view().volumes.get('shop_files'), 'files')
  const points = stateOf(files).points.map((each) => ({ ...each, ...part }))
  world.backend.commit([{ kind: 'update', table: 'volumes', object: withState(files, { points }) }])
  const view = world.backend.store.view()
  const at = { view, wallMs: startMs + 60 * MINUTE_MS }
  const plan = (...accepted: string[]) =>
    planRewind(
      world.backend,
      at,
      getSubject(view, 'stack', 'shop'),
      { Point: timeAt(16) },
      accepted,
    )

  await expect(plan()).rejects.toThrow(
    /^volume shop_files has no point from the same instant as the checkpoint of .* of shop_db, and would go back to .* --accept-loss shop_files$/,
  )
  expect((await plan('shop_files')).Request.Sources).toMatchObject([
    { Checkpoint: idAt(15) },
    { Checkpoint: points[0]?.id },
  ])
})

test.each([
  [() => timeAt(1), 'has no checkpoint or backup from before'],
  [() => timeAt(90), 'is in the future'],
  [() => idAt(7), 'has no point'],
  [() => 'soon', 'is no point and no time'],
])('a point that does not exist is refused (%#)', async (point, cause) => {
  const reply = await world.admin(`POST ${API}/stacks/shop/rewind/plan`, { Point: point() })

  expect([reply.status, reply.text]).toEqual([400, expect.stringContaining(cause)])
})

test('an undo takes no older point for a volume that it has not saved', async () => {
  const { volumes } = world.backend.store.view()
  const [db, files] = [
    defined(volumes.get('shop_db'), 'db'),
    defined(volumes.get('shop_files'), 'files'),
  ]
  const points = stateOf(db).points.map((each) => ({ ...each, cause: 'rewind' }) as const)
  const outcome = { ...emptyRewindOutcome, id: 'r', epoch: 3 }
  const copies = [{ ...emptyKeptCopy, nodeId: 'node1', epoch: 3 }]
  const objects = [
    withState(db, { points, outcomes: [{ ...outcome, undoId: idAt(15) }] }),
    withState({ ...files, copies }, { outcomes: [outcome] }),
  ]
  world.backend.commit(objects.map((object) => ({ kind: 'update', table: 'volumes', object })))

  const view = world.backend.store.view()
  const at = { view, wallMs: startMs + 60 * MINUTE_MS }
  const subject = getSubject(view, 'stack', 'shop')

  const plan = await planRewind(world.backend, at, subject, { Point: idAt(15) }, ['shop_files'])

  expect(plan).toMatchObject({
    Request: { Sources: [{ Volume: 'shop_db' }] },
    Left: ['shop_files'],
    Warnings: [expect.stringContaining('tsswarm volume adopt shop_files alpha --copy 3')],
  })
})

test('a token of another stack neither sees nor returns the data, and its attempt is audited', async () => {
  const ask = await world.asNew({ Role: 'operator', Stacks: ['blog'] })
  const body = {
    Sources: [{ Volume: 'shop_db', At: timeAt(5), Checkpoint: idAt(5) }],
    AsOf: timeAt(5),
  }

  const replies = [
    await ask(`GET ${API}/stacks/shop/timeline`),
    await ask(`GET ${API}/volumes/shop_db/timeline`),
    await ask(`POST ${API}/stacks/shop/rewind`, body),
    await ask(`POST ${API}/volumes/shop_db/rewind`, body),
    await ask(`POST ${API}/stacks/blog/rewind`, body),
  ]

  expect(replies.map(({ status }) => status).filter((each) => each < 400)).toEqual([])
  expect(world.backend.store.view().volumes.get('shop_db')?.checkpoints?.rewind).toBeUndefined()
  expect(world.audited.at(-1)).toMatchObject({ Object: 'blog', Result: 'denied' })
})

test.each([
  [20, 409],
  [19, 200],
])('minute %i gets the status %i while the point of minute 20 is saved', async (minute, status) => {
  const point = {
    ...emptyCheckpoint,
    cause: 'deployment',
    asOfWallMs: Date.parse(timeAt(20)),
  } as const
  const round = { ...emptyCheckpointRound, point, step: 'backup' } as const
  const object = withState(
    { ...emptySwarmVolume, id: 'shop_up', name: 'shop_up', nodeId: 'node1' },
    { round },
  )
  const labels = new Map([[STACK_LABEL, 'shop']])
  const users = [emptyVolumeUser]
  world.backend.commit([{ kind: 'create', table: 'volumes', object: { ...object, labels, users } }])

  const reply = await world.admin(`POST ${API}/stacks/shop/rewind/plan`, { Point: timeAt(minute) })

  expect([reply.status, reply.text.includes('still saving')]).toEqual([status, status !== 200])
})
