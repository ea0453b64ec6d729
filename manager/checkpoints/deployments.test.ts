/** Tests that the way back is named after a failed deployment, and outlasts later ones. */

import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { CheckpointSwarm, SUPPORT } from '../../test/checkpoint-swarm.ts'
import { getDeployedWallMs } from '../model/checkpoints/revisions.ts'
import { getMethod } from '../model/checkpoints/sets.ts'
import { listRevisions } from '../model/stacks.ts'
import { judgeServices } from '../model/survival/survival.ts'

const SHOP = { web: { mounts: [] }, migrate: { mode: 'job' } } as const

test('an automatic rollback leaves the data, and names the command that returns it', () => {
  const swarm = new CheckpointSwarm().protect().open(SHOP)
  swarm.exit('shop_migrate', 'complete')
  swarm.pass(MINUTE_MS)

  swarm.deploy('v2', SHOP)
  swarm.pass(1_000)
  swarm.exit('shop_migrate', 'complete')
  const isNew = (): boolean => swarm.service('shop_web').spec?.task?.container?.image === 'v2'
  for (let crashes = 0; crashes < 20 && isNew(); crashes++) {
    swarm.exit('shop_web')
    swarm.pass(6_000)
  }
  swarm.pass(MINUTE_MS)

  const failed = listRevisions(swarm.view, 'shop').find(({ revision }) => revision === 2)
  expect(failed?.verification?.notes).toEqual([
    'job shop_migrate has run, and its changes to the data stay',
    'to return the data too, run: tsswarm stack rollback --with-data shop',
  ])
  expect(swarm.data.get('data')).toBe('v2')

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expect(swarm.data.get('data')).toBe('v1')
})

test('a rewind can be undone after more deployments than a stack keeps revisions for', () => {
  const swarm = new CheckpointSwarm().protect().open()
  const deploy = (image: string): void => {
    swarm.deploy(image)
    swarm.pass(MINUTE_MS)
  }
  deploy('v2')
  swarm.rewind()
  swarm.pass(MINUTE_MS)
  const undo = swarm.state().points.find(({ cause }) => cause === 'rewind')
  for (let number = 3; number < 15; number++) deploy(`v${number}`)

  swarm.rewind(undo?.asOfWallMs)
  swarm.pass(MINUTE_MS)

  expect(swarm.starts.at(-1)).toBe('db v2 on v2')
})

test('a request tries a checkpoint again after backups have taken its place', () => {
  const swarm = new CheckpointSwarm().protect()
  swarm.broken.add('prepare')
  swarm.open().pass(10 * MINUTE_MS)
  expect(getMethod(swarm.view, swarm.volume())).toBe('backup')
  swarm.mend()

  swarm.take()
  swarm.pass(1_000)

  expect(swarm.state().points.at(-1)).toMatchObject({ cause: 'request', backupId: '' })
})

function judge({ view }: CheckpointSwarm) {
  const wallMs = getDeployedWallMs(view, 'shop') + MINUTE_MS
  const sight = { wallMs, isScoped: false, seesSwarmBackups: true }
  return judgeServices(view, [...view.services.list()], sight)
}

test.each([
  ['checkpoint', SUPPORT],
  ['backup', { checkpoints: true }],
])('the table says that a deployment went on without its %s', (_, support) => {
  const swarm = new CheckpointSwarm(support).protect().open()
  swarm.pass(10 * MINUTE_MS)
  swarm.broken.add('prepare')
  swarm.failing.set('backup', 'no room')

  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)

  const { Warnings, Notes } = judge(swarm)
  const fact = `olume data got no point before the last deployment \\(.*no room\\): its newest earlier point is from .* before it`
  expect(Warnings).toEqual([expect.stringMatching(fact)])
  expect(Notes.filter((note) => /point/.test(note))).toEqual([expect.stringMatching(fact)])
})

test('a checkpoint that is under way, or that two deployments share, is not missed', () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.slow.add('save')
  swarm.deploy('v2')
  swarm.pass(2_000)
  swarm.deploy('v3')
  expect(judge(swarm).Warnings).toBeUndefined()

  swarm.mend(MINUTE_MS)

  expect(judge(swarm).Warnings).toBeUndefined()
})

test('a stack cannot be removed while it goes back', () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)
  swarm.slow.add('verify')
  swarm.rewind()
  const stackRemove = { name: 'shop', expectedRevision: undefined }

  expect(() => swarm.send({ kind: 'stackRemove', stackRemove })).toThrow(
    /is going back.*'tsswarm volume cancel data'/,
  )
})
