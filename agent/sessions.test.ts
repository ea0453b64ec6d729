/**
 * A randomized test of the sessions (long-lived connections) between many agents and their
 * managers. Each run uses a different seed, injects faults, and checks invariants throughout. After
 * the faults stop, the agents and managers must converge to a stable state.
 */
import { expect, test } from 'vitest'
import { SessionWorld } from '../test/session-world.ts'

const { SEEDS: seeds = '8' } = process.env
const SEEDS = Number(seeds)

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  'sessions converge over streams that disconnect (seed %i)',
  (seed) => {
    const world = new SessionWorld(seed, { isHostile: false })

    world.run(60_000)
    world.settle(90_000)

    expect(world.counts.starts).toBeGreaterThan(0)
  },
)

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  'sessions converge over streams that drop, duplicate and reorder messages (seed %i)',
  (seed) => {
    const world = new SessionWorld(seed + 1_000, { isHostile: true })

    world.run(60_000)
    world.settle(90_000)

    expect(world.counts.sessions).toBeGreaterThan(3)
  },
)
