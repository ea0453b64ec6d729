/** Tells scripted stories about releases with migrations. */
import { expect, test } from 'vitest'
import { getSubject } from '../../../api/timeline/subject.ts'
import { findTarget } from '../../../api/timeline/target.ts'
import { listRevisions } from '../../../manager/model/stacks.ts'
import { emptyStackDeploy, emptyStackRollback } from '../../../proto/gen/control.ts'
import { Operator } from './operator.ts'
import { newRelease } from './releases.ts'
import { type Shop, STACK } from './shop.ts'
import { RELEASE_SEEDS_FROM, Swarm } from './swarm.ts'
import { setProduction } from './swarm-commands.ts'

const SHOP: Shop = { names: ['shop_data'], settings: undefined, stopAfterMs: 0, constraints: [] }

/** The story has no random faults. It begins when the first release has passed. */
function openShop(): Operator {
  const operator = new Operator(new Swarm(RELEASE_SEEDS_FROM, undefined))
  const { swarm } = operator
  operator.isDone = true
  swarm.jobFailure = 0
  for (const host of swarm.hosts) host.start()
  swarm.run(2_000)
  setProduction(operator)
  swarm.run(1_000)
  deploy(operator, 1)
  return operator
}

function deploy(operator: Operator, number: number, damages = false): void {
  const { migration, services } = newRelease(SHOP, operator.draw, number, damages)
  const stackDeploy = { ...emptyStackDeploy, name: STACK, services }
  operator.send({ kind: 'stackDeploy', stackDeploy }, () =>
    operator.swarm.claims.deploys(migration),
  )
  operator.swarm.run(60_000)
}

test('a rollback does not run a migration that an earlier rollback has left without replicas', () => {
  const operator = openShop()
  const { swarm } = operator
  for (const { volumes } of swarm.hosts) volumes.disk.fullUntilMs = Infinity
  swarm.repositoryDownUntilMs = Infinity
  deploy(operator, 2)
  expect(listRevisions(operator.view, STACK)[0]?.revision).toBe(3)
  for (const { volumes } of swarm.hosts) volumes.disk.heal()

  const stackRollback = { ...emptyStackRollback, name: STACK, revision: 1 }
  operator.send({ kind: 'stackRollback', stackRollback })
  swarm.run(60_000)

  expect([...swarm.violations]).toEqual([])
  expect(swarm.counts.get('runs of migrations')).toBe(1)
})

test('a failure says so if the point before the first try is gone, and no point is the default', () => {
  const operator = openShop()
  const { swarm } = operator
  deploy(operator, 2, true)
  for (const { volumes } of swarm.hosts) swarm.points.evicted(volumes.checkpoints.evict(Infinity))
  swarm.run(1_000)

  deploy(operator, 3, true)

  expect(listRevisions(operator.view, STACK)[1]?.verification?.notes.slice(-2)).toEqual([
    "an earlier try has failed too, and no node that is up has a point from before it: 'tsswarm stack timeline shop' lists the older points",
    expect.stringMatching(/^to return the data with the changes of that try, run: tsswarm stack/),
  ])
  const { view } = operator
  expect(() => findTarget(view, getSubject(view, 'stack', STACK), {}, Infinity)).toThrow(
    'no node that is up has a point from before it',
  )
})
