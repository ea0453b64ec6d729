/**
 * Tests what happens when a secret's data is replaced: which tasks get which version, and how long
 * the old version is kept.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import { emptyFileReference, emptySecretSpec } from '../../proto/gen/specs.ts'
import { isTerminal } from '../../proto/task-state.ts'
import { node, secret, service, task } from '../../test/build.ts'
import { Orchestration, WALL_MS } from '../../test/orchestration.ts'
import { listVersions } from '../model/references.ts'
import { getState } from '../model/task.ts'
import { handleSecretUpdate } from '../requests/secrets.ts'
import { handleServiceRemove } from '../requests/services.ts'

const REFERENCE = { ...emptyFileReference, id: 'k0', name: 'key', target: 'key' }
const CONTEXT = {
  now: 1_000,
  wallMs: WALL_MS,
  random: newSeededRandom('replaced'),
  caller: emptyCaller,
  managers: [],
}

/**
 * Simulates three nodes and a service named `web`. The service uses the first version of a secret
 * named `key`. Failed updates are rolled back.
 */
function begin() {
  const update = { parallelism: 1, monitorMs: 5_000, failureAction: 'rollback' } as const
  const world = new Orchestration({
    nodes: ['n1', 'n2', 'n3'].map((id) => node({ id })),
    secrets: [secret({ id: 'k0', spec: { annotations: { name: 'key' } } })],
    services: [
      service({
        id: 'web',
        spec: {
          mode: { kind: 'replicated', replicated: { replicas: 3 } },
          task: { container: { secrets: [REFERENCE] }, restart: { delayMs: 0 } },
          update,
        },
      }),
    ],
  })
  world.settle()
  return {
    world,
    versions: () => listVersions(world.view, 'secret', 'key').map(({ id }) => id),
    replace: (text: string) => {
      const newest = listVersions(world.view, 'secret', 'key').at(-1)
      const annotations = newest?.spec?.annotations
      const spec = { ...emptySecretSpec, annotations, data: Buffer.from(text) }
      const version = newest?.meta?.version ?? 0
      const request = { id: newest?.id ?? '', version, spec, replaceData: true }
      const { changes, reply } = handleSecretUpdate(world.view, request, CONTEXT)
      world.write(changes)
      return reply.id ?? ''
    },
    /** Starts every task that should run, and stops all others. */
    comeUp: () => {
      for (const each of world.tasksOf('web'))
        if (isTerminal(getState(each))) continue
        else if (each.desiredState === 'running') world.report(each.id, 'running')
        else if (each.desiredState !== 'ready') world.report(each.id, 'shutdown')
      world.advance(1_000)
    },
    idsInUse: () =>
      world.wantedOf('web').map(({ spec }) => spec?.container?.secrets.map(({ id }) => id).join()),
  }
}

test('tasks are replaced one after the other, and the former version is kept for a rollback', () => {
  const { world, versions, replace, comeUp, idsInUse } = begin()
  comeUp()

  const newer = replace('new')

  expect(idsInUse()).toEqual([newer, 'k0', 'k0'])
  for (let step = 0; step < 6; step++) comeUp()
  expect(idsInUse()).toEqual([newer, newer, newer])
  expect(versions()).toEqual(['k0', newer])

  // A version becomes the target of a rollback only after its monitoring period.
  world.advance(5_000)
  const newest = replace('newest')
  for (let step = 0; step < 6; step++) comeUp()
  expect(versions()).toEqual([newer, newest])
  world.write(handleServiceRemove(world.view, { id: 'web' }, CONTEXT).changes)
  expect(versions()).toEqual([newest])
})

test('an update that fails with new secret data rolls back to the old version', () => {
  const { world, versions, replace, comeUp, idsInUse } = begin()
  comeUp()
  const newer = replace('new')
  const old = world.tasksOf('web').find(({ desiredState }) => desiredState === 'shutdown')
  world.report(old?.id ?? '', 'shutdown')

  const [failing] = world.wantedOf('web')
  world.report(failing?.id ?? '', 'failed')

  expect(world.getService('web').updateStatus?.state).toBe('rollback-started')
  for (let step = 0; step < 6; step++) comeUp()
  expect(idsInUse()).toEqual(['k0', 'k0', 'k0'])
  expect(versions()).toEqual(['k0', newer])
  // The service was rolled back to the old secret data. If the user sets the secret to 'new' again,
  // a new update must begin.
  expect(replace('new')).toBe(newer)
  expect(world.getService('web').spec?.task?.container?.secrets).toMatchObject([{ id: newer }])
})

test('the old version is kept for an unstarted task, even if no service needs it', () => {
  const { world, versions, replace } = begin()
  world.write(handleServiceRemove(world.view, { id: 'web' }, CONTEXT).changes)
  // The update is paused, so a task with the previous spec keeps running.
  const updateStatus = { state: 'paused', targetSpecVersion: 2 } as const
  const object = service({ id: 'db', specVersion: 2, updateStatus })
  const spec = { container: { secrets: [REFERENCE] } }
  const waiting = task({ id: 'db1', serviceId: 'db', nodeId: 'n1', spec, specVersion: 1 })
  world.write([
    { kind: 'create', table: 'services', object },
    { kind: 'create', table: 'tasks', object: waiting },
  ])

  const newer = replace('new')

  world.advance(60_000)
  expect(versions()).toEqual(['k0', newer])
  world.report('db1', 'running')
  world.advance(10_000)
  expect(versions()).toEqual([newer])
})
