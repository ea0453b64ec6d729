/** Tests that the rollback of a single service runs no migration again, however it comes about. */
import { describe, expect, test } from 'vitest'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { emptyServiceDependency } from '../../../proto/gen/specs.ts'
import { DEFAULT_UPDATE } from '../../../rules/default-update.ts'
import { VolumeSwarm, type Wanted } from '../../../test/volume-swarm.ts'

const ONCE: Wanted = { mounts: [], task: { restart: { condition: 'none' } } }

function open(wanted: Wanted): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.createAll({ db: { image: 'v1', mounts: [] }, migrate: { ...wanted, image: 'v1' } })
  return end(swarm, 'complete')
}

function end(swarm: VolumeSwarm, state: 'complete' | 'failed'): VolumeSwarm {
  swarm.pass(1_000)
  swarm.exit('migrate', state)
  swarm.pass(MINUTE_MS)
  return swarm
}

describe.each([
  ['a one-time service', ONCE],
  ['a job', { ...ONCE, mode: 'job' }],
] as const)('%s', (_, wanted) => {
  test('is not rolled back by hand', () => {
    const swarm = open(wanted)
    swarm.update('migrate', { ...wanted, image: 'v2' })
    end(swarm, 'complete')

    expect(() => swarm.update('migrate', 'rollback')).toThrow(
      "a rollback would run service migrate again, in its earlier version: if you mean to run it, use 'tsswarm service update' or deploy its file",
    )
  })

  test('that fails stays, whatever its failure action is, and no rollback is advised', () => {
    const swarm = open(wanted)
    const update = { ...DEFAULT_UPDATE, failureAction: 'rollback', omitsAction: false } as const
    swarm.update('migrate', { ...wanted, image: 'v2', spec: 'mode' in wanted ? {} : { update } })
    end(swarm, 'failed')

    const { spec, verification } = swarm.service('migrate')
    expect(spec?.task?.container?.image).toBe('v2')
    expect(verification).toMatchObject({ state: 'failed', formerRevision: 0 })
  })
})

test('a one-time service does not restart with the rollback of its dependency', () => {
  const dependencies = [{ ...emptyServiceDependency, service: 'db', restart: true }]
  const swarm = open({ ...ONCE, spec: { dependencies } })
  swarm.update('db', { image: 'v2', mounts: [] })
  swarm.pass(MINUTE_MS)

  swarm.update('db', 'rollback')
  swarm.pass(MINUTE_MS)

  expect(swarm.tasks('migrate')).toHaveLength(1)
})

test('a one-time service does not run again when its node is drained and removed', () => {
  const swarm = open(ONCE)
  const nodeId = swarm.tasks('migrate')[0]?.nodeId ?? ''

  swarm.setAvailability(nodeId, 'drain')
  swarm.turn(nodeId, 'down')
  swarm.removeNode(nodeId)
  swarm.pass(MINUTE_MS)

  expect(swarm.running('migrate')).toEqual([])
})
