/**
 * A randomised test of many agents and their dispatchers (the managers' side of a session), with
 * injected faults and many seeds. Invariants are checked throughout each run. After the faults
 * stop, agents and dispatchers must converge to a stable state.
 */
import { expect, test } from 'vitest'
import { SessionWorld } from '../test/session-world.ts'

const { SEEDS: seeds = '8' } = process.env
const SEEDS = Number(seeds)

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  'sessions over streams that cut come to rest (seed %i)',
  (seed) => {
    const world = new SessionWorld(seed, { isHostile: false })

    world.run(60_000)
    world.settle(90_000)

    expect(world.counts.starts).toBeGreaterThan(0)
  },
)

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  'sessions over streams that lose, repeat and reorder come to rest (seed %i)',
  (seed) => {
    const world = new SessionWorld(seed + 1_000, { isHostile: true })

    world.run(60_000)
    world.settle(90_000)

    expect(world.counts.sessions).toBeGreaterThan(3)
  },
)
