/** Tests that the managers verify the deployment of a commit like any other (`world.ts`). */
import { expect, test } from 'vitest'
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { listRevisions } from '../../../manager/model/stacks.ts'
import { emptyRouteVerdict, emptyStackDeploy } from '../../../proto/gen/control.ts'
import { emptyRouteTrouble } from '../../../proto/gen/verification.ts'
import { BranchWorld, running, STACK, toSpecs } from './world.ts'

/** Returns a swarm in which the commit `a` is deployed. */
function start(): BranchWorld {
  const world = new BranchWorld()
  world.push('a', { web: running('web:a') })
  world.run(MINUTE_MS)
  return world
}

function deployUntilRunning(world: BranchWorld): void {
  world.push('b', { web: running('web:b') })
  world.run(MINUTE_MS, () => world.images.includes('web:b'))
}

function failRoute(world: BranchWorld, isOld: boolean): void {
  const subjectId = listRevisions(world.view, STACK)[0]?.id ?? ''
  const troubles = [{ ...emptyRouteTrouble, route: 'shop.test', symptom: 'no luck', isOld }]
  const routeVerdict = { ...emptyRouteVerdict, deployment: { subjectId, troubles, pages: [] } }
  world.send({ kind: 'routeVerdict', routeVerdict })
}

test('a commit that crashes after 20 s is rolled back once, under a new leader too', () => {
  const world = start()
  deployUntilRunning(world)
  world.run(20 * SECOND_MS)
  world.elect()

  for (const { id } of [...world.view.tasks.by('desired', 'running')])
    world.report(id, 'failed', { error: 'exit code 1' })
  world.run(2 * MINUTE_MS)

  expect(world.branch.commits[0]).toMatchObject({ commit: 'b', state: 'rolled-back' })
  expect([world.images, listRevisions(world.view, STACK).length]).toEqual([['web:a'], 3])
  expect(world.messages).toEqual([
    'succeeded: stack shop was deployed',
    'failed: the deployment of stack shop has failed, and is rolled back',
  ])
})

test.each([
  [false, 'rolled-back', 'web:a'],
  [true, 'failed', 'web:b'],
])('a commit whose route fails (before too: %s) is %s', (isOld, state, image) => {
  const world = start()
  deployUntilRunning(world)

  failRoute(world, isOld)
  world.run(MINUTE_MS)

  const error = expect.stringContaining('route shop.test fails')
  expect(world.branch.commits[0]).toMatchObject({ state, error })
  expect(world.images).toEqual([image])
})

test("the rollback of a user's deployment does not pause the following", () => {
  const world = start()
  const services = toSpecs({ web: running('broken') })

  world.send({ kind: 'stackDeploy', stackDeploy: { ...emptyStackDeploy, name: STACK, services } })
  world.run(MINUTE_MS)

  expect([world.images, world.branch.following.pause]).toEqual([['web:a'], 'none'])
})
