/** Runs the state machine of `docker run` containers against a model host, from fixed seeds. */
import { expect, test } from 'vitest'
import { messageOf } from '../../../lib/errors.ts'
import { Simulation } from './simulation.ts'

const SEEDS = 1_000

test('the invariants hold under random requests, exits, failures and daemon restarts', () => {
  const faults: string[] = []
  const actions = new Set<string>()
  for (let seed = 0; seed < SEEDS; seed++) {
    const simulation = new Simulation(seed)
    try {
      simulation.run()
    } catch (error) {
      faults.push(`seed ${seed}: ${messageOf(error)}`)
    }
    for (const [, each] of simulation.trace)
      if (each.kind === 'event') actions.add(each.event.action)
  }

  expect(faults).toEqual([])
  expect([...actions].sort().join(', ')).toBe(
    'connect, create, destroy, die, disconnect, health_status: healthy, health_status: unhealthy, kill, oom, pause, rename, restart, start, stop, unpause, update',
  )
})
