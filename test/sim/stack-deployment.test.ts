/** Tests that a stack deployment completes no matter when the leader is killed. */
import { expect, test } from 'vitest'
import { localCaller } from '../../manager/manager.ts'
import { calmCluster, isFormed, leaderOf, until } from './calm.ts'
import { findUnrest } from './checkers/rest.ts'
import { newDeployment } from './workload/stacks.ts'
import type { World } from './world.ts'

/** Sends the deployment request, and retries until a leader confirms it, as a user would. */
function deploy(world: World, number: number): void {
  const body = newDeployment({ number, db: `db:${number}`, app: `web:${number}` })
  world.retry(() => world.findLeader(), { caller: localCaller, body })
}

/**
 * Returns a predicate that tells whether the deployment is complete. The check is slow, so the
 * predicate repeats it only after another Raft log entry has been committed.
 */
function newDeployedTest(world: World, number: number): () => boolean {
  let known = { index: -1, isDeployed: false }
  return () => {
    const { index } = world.checkers.reference.view()
    if (index !== known.index) known = { index, isDeployed: isDeployed(world, number) }
    return known.isDeployed
  }
}

/** Whether the hosts run exactly the containers of this deployment, and nothing is left to do. */
function isDeployed(world: World, number: number): boolean {
  const images = [...world.nodes.values()]
    .flatMap(({ runtime }) => runtime.listRunning())
    .map(({ spec }) => spec?.container?.image)
  return (
    String(images.sort()) === `db:${number},web:${number},web:${number}` &&
    findUnrest(world.checkers.reference.view()) === undefined
  )
}

test('a deployment keeps its order and ends, after whichever log entry the leader is killed', () => {
  const world = calmCluster(1)
  const index = (): number => world.checkers.reference.view().index
  deploy(world, 0)
  until(world, newDeployedTest(world, 0))

  // Each iteration deploys again and kills the leader one log entry later than the previous
  // iteration did.
  let entries = 0
  for (; ; entries++) {
    const [first, number] = [index(), entries + 1]
    const isDone = newDeployedTest(world, number)
    deploy(world, number)
    until(world, () => index() >= first + entries || isDone())
    if (isDone()) break
    const leader = leaderOf(world)
    leader.crash('none')
    until(world, () => world.findLeader() !== undefined)
    world.restart(leader)
    until(world, () => isDone() && isFormed(world), 120_000)
  }

  expect(entries).toBeGreaterThan(15)
  expect(world.violations).toEqual([])
})
