/** Tests that no rollback of a single service, and no automatic change, runs a migration again. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { emptyStackDeploy, emptyStackRollback } from '../../../proto/gen/control.ts'
import { emptyActivity, type TaskStatus } from '../../../proto/gen/objects.ts'
import { emptyFileReference, emptyServiceDependency } from '../../../proto/gen/specs.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { DEFAULT_UPDATE } from '../../../rules/default-update.ts'
import { specOf, VolumeSwarm, type Wanted } from '../../../test/volume-swarm.ts'
import { isRunningOnce, RUN_MS } from './one-time.ts'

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

test('a one-time service that the next update has interrupted is not taken for a server', () => {
  const swarm = open(ONCE)
  swarm.update('migrate', { ...ONCE, image: 'v2' })
  swarm.pass(1_000)
  swarm.update('migrate', { ...ONCE, image: 'v3' })
  end(swarm, 'complete')

  expect(swarm.service('migrate').updateStatus?.state).toBe('completed')
  expect(() => swarm.update('migrate', 'rollback')).toThrow('would run service migrate again')
})

test('the move of a volume waits for a one-time service, however long its run takes', () => {
  const wanted = { ...ONCE, mounts: ['data'] }
  const swarm = open(wanted)
  swarm.update('migrate', { ...wanted, image: 'v2' })
  swarm.pass(MINUTE_MS)
  const { id, nodeId } = defined(swarm.running('migrate')[0], 'the task')

  swarm.move(nodeId === 'n1' ? 'n2' : 'n1')
  swarm.pass(MINUTE_MS)
  expect(swarm.running('migrate').map((each) => each.id)).toEqual([id])
  end(swarm, 'complete')

  expect([swarm.volume().nodeId === nodeId, swarm.tasks('migrate').length]).toEqual([false, 2])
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

test('a one-time service with new constraints does not run again when its node is removed', () => {
  const swarm = open(ONCE)
  const nodeId = swarm.tasks('migrate')[0]?.nodeId ?? ''
  const placement = { constraints: ['node.hostname!=other'] }
  swarm.update('migrate', { ...ONCE, image: 'v1', task: { ...ONCE.task, placement } })
  swarm.pass(MINUTE_MS)

  swarm.turn(nodeId, 'down')
  swarm.removeNode(nodeId)
  swarm.changeLeader()
  swarm.pass(MINUTE_MS)

  expect(swarm.running('migrate')).toEqual([])
})

describe('a new version of a secret', () => {
  function using(id: string, forceUpdate = 0): Wanted {
    const container = {
      image: 'v1',
      secrets: [{ ...emptyFileReference, id, name: 'pw', target: 'pw' }],
    }
    const annotations = { name: 'migrate', labels: new Map([[STACK_LABEL, 'shop']]) }
    return { ...ONCE, task: { ...ONCE.task, container, forceUpdate }, spec: { annotations } }
  }

  function deploy(swarm: VolumeSwarm, id: string): void {
    const services = [specOf('migrate', using(id))]
    swarm.send({
      kind: 'stackDeploy',
      stackDeploy: { ...emptyStackDeploy, name: 'shop', services },
    })
    swarm.pass(MINUTE_MS)
  }

  function rotateAfter(state: 'complete' | 'failed'): [VolumeSwarm, string] {
    const swarm = new VolumeSwarm()
    deploy(swarm, 'pw')
    const { meta, spec: old } = end(swarm, state).view.secrets.get('pw') ?? {}
    const spec = old && { ...old, data: Uint8Array.of(7) }
    const secretUpdate = { id: 'pw', version: meta?.version ?? 0, spec, replaceData: true }
    const { id = '' } = swarm.send({ kind: 'secretUpdate', secretUpdate })
    swarm.pass(MINUTE_MS)
    return [swarm, id]
  }

  test.each([
    ['complete', 0],
    ['failed', 1],
  ] as const)('reruns no service that is %s, and its file then starts %i tasks', (state, count) => {
    const [swarm, id] = rotateAfter(state)
    expect(swarm.running('migrate')).toEqual([])

    deploy(swarm, id)

    expect(swarm.running('migrate')).toHaveLength(count)
  })

  test('is used by the next run', () => {
    const [swarm, id] = rotateAfter('complete')

    swarm.update('migrate', using('pw', 1))
    swarm.pass(MINUTE_MS)

    expect(swarm.running('migrate')[0]?.spec?.container?.secrets).toMatchObject([{ id }])
  })
})

describe('a drain during a first run', () => {
  function drain(more: Partial<TaskStatus>, ms: number): readonly [VolumeSwarm, string] {
    const swarm = new VolumeSwarm()
    swarm.create('migrate', ONCE)
    const { id, nodeId } = defined(swarm.running('migrate')[0], 'the task')
    swarm.report(id, 'running', more)
    swarm.pass(ms)
    swarm.setAvailability(nodeId, 'drain')
    swarm.pass(MINUTE_MS)
    return [swarm, id]
  }

  test('waits for a long migration, and does not repeat it', () => {
    const [swarm, id] = drain({}, 10 * MINUTE_MS)
    expect(swarm.running('migrate').map((each) => each.id)).toEqual([id])

    expect(end(swarm, 'complete').tasks('migrate')).toHaveLength(1)
  })

  test.each([
    ['listens', { activity: { ...emptyActivity, listeningPorts: [5432] } }, MINUTE_MS],
    ['has run for hours', {}, RUN_MS],
  ])('moves a program that %s', (_, more, ms) => {
    const [swarm, id] = drain(more, ms)

    expect(swarm.running('migrate').map((each) => each.id === id)).toEqual([false])
  })
})

test('a first run does not begin again with a restart of its dependency', () => {
  const dependencies = [{ ...emptyServiceDependency, service: 'db', restart: true }]
  const swarm = new VolumeSwarm()
  swarm.createAll({ db: { image: 'v1', mounts: [] }, migrate: { ...ONCE, spec: { dependencies } } })
  swarm.pass(1_000)

  swarm.update('db', { image: 'v2', mounts: [] })
  swarm.pass(MINUTE_MS)

  expect(swarm.tasks('migrate')).toHaveLength(1)
})

test('a rollback does not create a service again that was pruned during its first run', () => {
  const swarm = new VolumeSwarm()
  const labels = new Map([[STACK_LABEL, 'shop']])
  for (const names of [['db', 'migrate'], ['db']]) {
    const services = names.map((name) =>
      specOf(name, {
        ...(name === 'db' ? { mounts: [] } : ONCE),
        spec: { annotations: { name, labels } },
      }),
    )
    const stackDeploy = { ...emptyStackDeploy, name: 'shop', services, prune: true }
    swarm.send({ kind: 'stackDeploy', stackDeploy })
    swarm.pass(1_000)
  }

  swarm.send({
    kind: 'stackRollback',
    stackRollback: { ...emptyStackRollback, name: 'shop', revision: 1 },
  })

  expect([...swarm.view.services.list()].map(nameOf)).toEqual(['db'])
})

test('a first run does not become a server while nobody sees its node', () => {
  const swarm = new VolumeSwarm()
  swarm.create('migrate', ONCE)
  const task = defined(swarm.running('migrate')[0], 'the task')

  swarm.turn(task.nodeId, 'down')
  swarm.pass(RUN_MS)

  expect(isRunningOnce(swarm.view, task, swarm.now)).toBe(true)
})
