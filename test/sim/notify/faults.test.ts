/** Checks that each cause gives one message while leaders change, managers die and writes get lost. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { deploy, problemOf, specOf } from './client.ts'
import { NotifyWorld } from './world.ts'

/** Runs for about twelve seconds, with a fault or a repair in every second. */
function runWithFaults(world: NotifyWorld): void {
  const { random } = world
  world.faultPercent = 10
  for (let second = 0; second < 12; second++) {
    const fault = random.integer(12)
    if (fault < 3) world.elect()
    if (fault === 3) world.answer = { error: '503' }
    if (fault === 4 || fault === 5) world.answer = {}
    if (fault === 6 && world.managers.every(({ state }) => state === 'up'))
      world.turn(world.leader, random.integer(2) === 0 ? 'down' : 'deaf')
    if (fault === 7) heal(world)
    world.answerMs = random.integer(3) === 0 ? random.integer(8_000) : 0
    world.run(1_000)
  }
}

function heal(world: NotifyWorld): void {
  for (const manager of world.managers) world.turn(manager, 'up')
}

function calm(world: NotifyWorld): void {
  heal(world)
  world.answer = {}
  world.faultPercent = 0
  world.run(100_000)
}

test.each(Array.from({ length: 12 }, (_, seed) => seed))('seed %i', (seed) => {
  const world = new NotifyWorld(seed)
  let images = ['web:0', 'web:0']
  const deployAll = (some: readonly string[]): void =>
    deploy(world, ...some.map((image, at) => specOf(`shop_${at}`, image)))
  deployAll(images)
  world.run(MINUTE_MS)
  world.add()
  const expected: string[] = []
  for (let round = 1; round <= 6; round++) {
    const choice = world.random.integer(3)
    if (choice === 0) {
      images = [`web:${round}`, `web:${round}`]
      deployAll(images)
      expected.push('succeeded: stack shop was deployed')
    } else if (choice === 1) {
      deployAll([`broken:${round}`, world.random.integer(2) ? `crash:${round}` : `web:1${round}`])
      expected.push('failed: the deployment of stack shop has failed, and is rolled back')
    } else {
      world.problems = [problemOf(`problem ${round}`)]
      expected.push(`failed: problem ${round}`, `resolved: problem ${round}`)
    }
    runWithFaults(world)
    const { problems } = world
    world.problems = []
    runWithFaults(world)
    world.problems = problems
    calm(world)
    world.problems = []
    if (choice === 2) {
      runWithFaults(world)
      calm(world)
    }
  }

  const once = new Map(world.arrivals.map(({ id, status, title }) => [id, `${status}: ${title}`]))
  expect([...once.values()]).toEqual(expected)
  const { index } = world.swarm.view
  world.run(MINUTE_MS)
  expect(world.swarm.view.index).toBe(index)
})
