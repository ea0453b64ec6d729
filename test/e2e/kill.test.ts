/**
 * Kills, pauses and disconnects real managers and damages their disks while clients record their
 * requests. The test runs one round for each kind of fault that `npm run e2e:kill` supports. No
 * acknowledged write may be lost, and the recorded history must be linearizable.
 */
import { expect, test } from 'vitest'
import { type Round, runRounds } from './kill/rounds.ts'

const CLUSTER = 7
const SEED = 7
const FAULTS = ['kill', 'pause', 'cut', 'cut out', 'full disk', 'clock', 'bit flip']

test('kills, pauses, partitions, full disks and clock faults cause no lost writes or stale reads', {
  timeout: 600_000,
}, async () => {
  const told: Round[] = []

  const rounds = await runRounds({
    rounds: FAULTS.length,
    faults: FAULTS,
    seed: SEED,
    number: CLUSTER,
    tell: (_, round) => told.push(round),
  })

  expect(rounds.filter(({ lost, violations }) => lost.length + violations.length > 0)).toEqual([])
  expect(rounds.map(({ fault }) => fault).sort()).toEqual([...FAULTS].sort())
  expect(told).toEqual(rounds)
  expect(Math.min(...rounds.map(({ writes }) => writes))).toBeGreaterThan(50)
})
