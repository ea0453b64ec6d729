/**
 * Tests the deployment, rollback and removal of stacks. In particular, tests which objects a
 * deployment leaves unchanged, and which objects outside the stack it changes.
 */
import { describe, expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { newSeededRandom } from '../../lib/random.ts'
import {
  emptyCaller,
  emptyStackDeploy,
  emptyStackRemove,
  emptyStackRollback,
  type ObjectChange,
} from '../../proto/gen/control.ts'
import type { Service } from '../../proto/gen/objects.ts'
import {
  emptyEndpointSpec,
  emptyFileReference,
  emptyIpamConfig,
  emptyNetworkAttachment,
  emptyServiceDependency,
  type ServiceDependency,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { applyTo, config, network, type Part, service, storeWith, task } from '../../test/build.ts'
import { listChangedSince, listRevisions } from '../model/stacks.ts'
import type { Handled, HandlerContext } from '../store/handler.ts'
import type { Store } from '../store/store.ts'
import { handleStackDeploy, handleStackRemove, handleStackRollback } from './stacks.ts'

const CONTEXT: HandlerContext = {
  now: 1_000,
  wallMs: 1_700_000_000_000,
  random: newSeededRandom(1),
  caller: emptyCaller,
  managers: [],
}
const ROLLBACK = { ...emptyStackRollback, name: 'shop' }
const JOB: ServiceSpec['mode'] = {
  kind: 'replicatedJob',
  replicatedJob: { maxConcurrent: 1, totalCompletions: 1 },
}
const DIGEST = `@sha256:${'a'.repeat(64)}`

describe('handleStackDeploy()', () => {
  test('does not restart services for data that they have already, after a rollback', () => {
    const store = storeWith()
    const deployData = (data: number): readonly ObjectChange[] =>
      deploy(store, [specOf('web', ['page'])], { page: data })
    deployData(1)
    deployData(2)
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))
    const before = find(store, 'web')

    expect(deployData(1).map(({ action }) => action)).toEqual(['update', 'none'])
    expect(find(store, 'web')).toEqual(before)
    expect(deployData(2).map(({ action }) => action)).toEqual(['update', 'update'])
  })

  test('leaves services alone that were rolled back to an older version of an unchanged config', () => {
    const store = storeWith({
      configs: [config({ id: 'old', spec: { annotations: { name: 'page' } } })],
      services: [service({ id: 'other', spec: specOf('other', ['page'], 'old') })],
    })
    const rolledBack = find(store, 'other')
    deploy(store, [specOf('web', ['page'])], { page: 2 })
    applyTo(store, [{ kind: 'update', table: 'services', object: rolledBack }])
    const { index } = store.view()

    expect(deploy(store, [specOf('web', ['page'])], { page: 2 })).toHaveLength(2)
    expect(store.view().services.get('other')?.meta?.version).toBe(index)
  })

  test('updates other users of its configs once, and names them', () => {
    const store = storeWith()
    deploy(store, [specOf('web', ['a', 'b']), specOf('db', [])], { a: 1, b: 1 })
    const before = find(store, 'web')
    const changes = deploy(store, [specOf('db', [])], { a: 2, b: 2 })

    expect(changes.at(-1)).toMatchObject({ kind: 'service', name: 'web', action: 'update' })
    expect(find(store, 'web')).toMatchObject({ previousSpec: before.spec, specVersion: 2 })
  })

  test.each([
    ['complete', 'none'],
    ['running', 'none'],
    ['failed', 'update'],
  ] as const)('an unchanged job whose task is %s: %s', (state, action) => {
    const store = storeWith()
    const job = { ...specOf('migrate', []), mode: JOB }
    deploy(store, [job])
    const { id: serviceId } = find(store, 'migrate')
    const desiredState = state === 'failed' ? 'shutdown' : 'complete'
    const run = task({ serviceId, jobIteration: 1, desiredState, status: { state } })
    applyTo(store, [{ kind: 'create', table: 'tasks', object: run }])

    expect(deploy(store, [job])).toMatchObject([{ name: 'migrate', action }])
  })

  test('refuses a service that is listed twice', () => {
    const twice = [specOf('web', []), specOf('web', [])]

    expect(() => deploy(storeWith(), twice)).toThrow('stack shop lists service web twice')
  })

  test('refuses a stack that is too large before it plans a service', () => {
    const many = Array.from({ length: 20_000 }, (_, at) => specOf(`web${at}`, ['missing']))

    expect(() => deploy(storeWith(), many)).toThrow('too large together')
  })

  test('keeps no revisions of a stack without services', () => {
    const store = storeWith()
    const request = { ...emptyStackDeploy, name: 'shop', prune: true }
    apply(store, handleStackDeploy(store.view(), request, CONTEXT))
    deploy(store, [specOf('web', [])])
    expect(listRevisions(store.view(), 'shop')).toHaveLength(1)
    apply(store, handleStackDeploy(store.view(), request, CONTEXT))

    expect(listRevisions(store.view(), 'shop')).toEqual([])
  })

  test('continues revision numbers after a stack is removed and redeployed', () => {
    const store = storeWith()
    const revisionOf = (name: string): number | undefined =>
      listRevisions(store.view(), name)[0]?.revision
    deploy(store, [specOf('web', [])])
    apply(store, handleStackRemove(store.view(), { ...emptyStackRemove, name: 'shop' }, CONTEXT))
    expect(revisionOf('shop')).toBeUndefined()
    deploy(store, [specOf('web', [])])

    expect(revisionOf('shop')).toBe(2)
    expect(store.view().stacks.size).toBe(1)
  })

  test('stores the state before a deployment if others have changed the stack', () => {
    const store = storeWith()
    const web = specOf('web', [])
    const change = (image: string): void => {
      const spec = withTask(web, { container: { image } })
      const object = service({ ...find(store, 'web'), spec })
      applyTo(store, [{ kind: 'update', table: 'services', object }])
    }
    deploy(store, [web])
    change('other')
    expect(listChangedSince(store.view(), 'shop')).toEqual(['web'])
    const request = { ...emptyStackDeploy, name: 'shop', services: [web] }
    const { changes, reply } = handleStackDeploy(store.view(), request, CONTEXT)
    applyTo(store, changes)
    expect(reply.formerRevision).toBe(2)
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))

    expect(find(store, 'web').spec?.task?.container?.image).toBe('other')
  })

  test('a rollback restores a removed service’s registry credentials', () => {
    const store = storeWith()
    const withAuth = (registryAuth: string): ServiceSpec =>
      withTask(specOf('web', []), { container: { registryAuth } })
    deploy(store, [withAuth('old'), specOf('db', [])])
    const request = { ...emptyStackDeploy, name: 'shop', services: [specOf('db', [])], prune: true }
    apply(store, handleStackDeploy(store.view(), request, CONTEXT))
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))

    expect(find(store, 'web').spec?.task?.container?.registryAuth).toBe('old')
  })

  test('a rollback does not run jobs again, and nothing waits for them', () => {
    const store = storeWith()
    const versionOf = (image: string): readonly ServiceSpec[] => [
      { ...withTask(specOf('migrate', []), { container: { image } }), mode: JOB },
      {
        ...withTask(specOf('web', []), { container: { image } }),
        dependencies: [on('migrate', { condition: 'completed' })],
      },
    ]
    deploy(store, versionOf('v1'))
    deploy(store, versionOf('v2'))
    const { jobStatus } = find(store, 'migrate')
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))

    expect(find(store, 'migrate')).toMatchObject({ jobStatus, spec: versionOf('v1')[0] })
    expect(find(store, 'web').waitsFor).toEqual([])
  })

  test('a rollback removes a changed job that still waits, so that it never starts', () => {
    const store = storeWith()
    const versionOf = (image: string): readonly ServiceSpec[] => [
      withTask(specOf('db', []), { container: { image } }),
      {
        ...withTask(specOf('migrate', []), { container: { image } }),
        mode: JOB,
        dependencies: [on('db', { condition: 'healthy' })],
      },
    ]
    deploy(store, versionOf('v1'))
    deploy(store, versionOf('v2'))
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))

    expect([...store.view().services.list()]).toEqual([find(store, 'db')])
  })

  test('a rollback stores the present state, and does not create removed jobs again', () => {
    const store = storeWith()
    const [web, migrate] = [specOf('web', []), { ...specOf('migrate', []), mode: JOB }]
    deploy(store, [web, migrate])
    const request = { ...emptyStackDeploy, name: 'shop', services: [web], prune: true }
    apply(store, handleStackDeploy(store.view(), request, CONTEXT))
    const spec = withTask(web, { container: { image: 'by-hand' } })
    applyTo(store, [
      { kind: 'update', table: 'services', object: service({ ...find(store, 'web'), spec }) },
    ])
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))

    expect([...store.view().services.list()].map((each) => each.spec)).toEqual([web])
    expect(listRevisions(store.view(), 'shop')[1]?.services).toEqual([spec])
  })

  test('renewed registry credentials restart no dependents, and run no job again', () => {
    const store = storeWith()
    const withAuth = (name: string, registryAuth: string): ServiceSpec =>
      withTask(specOf(name, []), { container: { registryAuth } })
    const deployWith = (auth: string): unknown =>
      deploy(store, [
        withAuth('db', auth),
        { ...withAuth('migrate', auth), mode: JOB },
        { ...specOf('web', []), dependencies: [on('db', { restart: true })] },
      ])
    deployWith('old')
    const before = ['migrate', 'web'].map((name) => find(store, name))
    deployWith('new')

    expect(find(store, 'migrate').spec?.task?.container?.registryAuth).toBe('new')
    expect(find(store, 'migrate').jobStatus).toEqual(before[0]?.jobStatus)
    expect(find(store, 'web')).toEqual(before[1])
  })

  test('does not wait for a dependency that was removed after the start', () => {
    const store = storeWith()
    const web = (image: string): ServiceSpec => ({
      ...withTask(specOf('web', []), { container: { image } }),
      dependencies: [on('migrate'), on('db')],
    })
    deploy(store, [web('v1'), specOf('migrate', []), specOf('db', [])])
    const started = { ...find(store, 'web'), waitsFor: [] }
    applyTo(store, [
      { kind: 'update', table: 'services', object: started },
      { kind: 'remove', table: 'services', id: find(store, 'migrate').id },
    ])
    deploy(store, [web('v2')])
    expect(find(store, 'web').waitsFor).toEqual(['db'])

    // A spec that never started is no rollback target. Image `v2` is still waiting for `db`, so the
    // target must remain image `v1`.
    deploy(store, [web('v3')])
    expect(find(store, 'web').previousSpec?.task?.container?.image).toBe('v1')
  })

  test('a removal can be refused if somebody else has deployed the stack', () => {
    const store = storeWith()
    deploy(store, [specOf('web', [])])
    const request = { name: 'shop', expectedRevision: 2 }

    expect(() => handleStackRemove(store.view(), request, CONTEXT)).toThrow('has revision 1, not 2')
  })

  test('does not restart services after a forced update', () => {
    const store = storeWith()
    const web = specOf('web', [])
    deploy(store, [web])
    const forced = service({ ...find(store, 'web'), spec: { ...web, task: { forceUpdate: 1 } } })
    applyTo(store, [{ kind: 'update', table: 'services', object: forced }])

    expect(deploy(store, [web])).toMatchObject([{ name: 'web', action: 'none' }])
  })

  test('lets ports move between its services, and from a removed one', () => {
    const store = storeWith({ networks: [network({ id: 'ingress', spec: { ingress: true } })] })
    const publish = (name: string, publishedPort: number): ServiceSpec => {
      const port = { ...emptyPortConfig, targetPort: 80, publishedPort }
      return { ...specOf(name, []), endpoint: { ...emptyEndpointSpec, ports: [port] } }
    }
    deploy(store, [publish('a', 80), publish('b', 81)])
    deploy(store, [publish('a', 81), publish('b', 80)])
    expect(find(store, 'a').spec?.endpoint?.ports[0]?.publishedPort).toBe(81)

    expect(() => deploy(store, [publish('a', 82), publish('b', 82)])).toThrow("'82' is already")
    expect(() => deploy(store, [publish('c', 80)])).toThrow("'80' is already in use by service 'b'")
    const request = { ...emptyStackDeploy, name: 'shop', services: [publish('c', 80)], prune: true }
    apply(store, handleStackDeploy(store.view(), request, CONTEXT))
    apply(store, handleStackRollback(store.view(), ROLLBACK, CONTEXT))
    expect(find(store, 'b').spec?.endpoint?.ports[0]?.publishedPort).toBe(80)
  })

  test('restarts services after a change of a dependency that is marked with restart', () => {
    const store = storeWith()
    const withOther = (spec: ServiceSpec, name: string, restart = true): ServiceSpec => ({
      ...spec,
      dependencies: [on(name, { restart })],
    })
    const others = [
      withOther(specOf('api', []), 'db'),
      withOther(specOf('web', []), 'api'),
      withOther(specOf('cron', []), 'db', false),
      withOther({ ...specOf('job', []), mode: JOB }, 'db'),
    ]
    const actionsOf = (db: ServiceSpec): readonly string[] =>
      deploy(store, [db, ...others]).map(({ action }) => action)
    actionsOf(specOf('db', []))
    const changed = withTask(specOf('db', []), { container: { image: 'postgres:18' } })

    expect(actionsOf(changed)).toEqual(['update', 'update', 'update', 'none', 'none'])
    expect(find(store, 'web')).toMatchObject({ waitsFor: ['api'], startedSpecVersion: 0 })
    expect(find(store, 'cron').specVersion).toBe(1)
    expect(actionsOf(changed)).toEqual(['none', 'none', 'none', 'none', 'none'])
    expect(() => actionsOf(withOther(changed, 'web'))).toThrow(
      'wait for each other: db -> web -> api -> db',
    )
  })

  test('accepts a fixed address on a network that it creates', () => {
    const { spec } = network({
      spec: {
        annotations: { name: 'back' },
        ipam: [{ ...emptyIpamConfig, subnet: '10.9.0.0/24' }],
      },
    })
    const deployAt = (address: string): unknown => {
      const attachment = { ...emptyNetworkAttachment, target: 'back', addresses: [address] }
      const services = [withTask(specOf('db', []), { networks: [attachment] })]
      const networks = spec === undefined ? [] : [spec]
      const request = { ...emptyStackDeploy, name: 'shop', networks, services }
      return handleStackDeploy(storeWith().view(), request, CONTEXT)
    }

    expect(() => deployAt('10.9.0.5')).not.toThrow()
    expect(() => deployAt('10.9.0.1')).toThrow('"10.9.0.1" is not an address for tasks')
    expect(() => deployAt('10.8.0.5')).toThrow('"10.8.0.5" is not an address for tasks')
  })

  test('removes constraints also if the registry does not answer', () => {
    const store = storeWith()
    const placement = {
      constraints: ['node.role==manager'],
      platforms: [{ os: 'linux', architecture: 'amd64' }],
    }
    const web = specOf('web', [])
    deploy(store, [withTask(web, { container: { image: `nginx:latest${DIGEST}` }, placement })])
    deploy(store, [withTask(web, { container: { image: 'nginx' }, placement: undefined })])

    expect(find(store, 'web').spec?.task).toMatchObject({
      container: { image: `nginx:latest${DIGEST}` },
      placement: { ...placement, constraints: [] },
    })
  })
})

/**
 * Deploys the `shop` stack with these services, and returns the changes. `data` defines the stack's
 * configs: it maps each config's name to the config's content, a single byte.
 */
function deploy(
  store: Store,
  services: readonly ServiceSpec[],
  data: Readonly<Record<string, number>> = {},
): readonly ObjectChange[] {
  const configs = Object.entries(data).flatMap(([name, byte]) => {
    const { spec } = config({ spec: { annotations: { name }, data: new Uint8Array([byte]) } })
    return spec === undefined ? [] : [spec]
  })
  const request = { ...emptyStackDeploy, name: 'shop', services, configs }
  return apply(store, handleStackDeploy(store.view(), request, CONTEXT))
}

function apply(store: Store, { changes, reply }: Handled): readonly ObjectChange[] {
  applyTo(store, changes)
  return reply.objectChanges ?? []
}

function specOf(name: string, configs: readonly string[], id = ''): ServiceSpec {
  const references = configs.map((each) => ({
    ...emptyFileReference,
    id,
    name: each,
    target: each,
  }))
  const labels = new Map([[STACK_LABEL, 'shop']])
  return specFrom({ annotations: { name, labels }, task: { container: { configs: references } } })
}

function on(name: string, part: Partial<ServiceDependency> = {}): ServiceDependency {
  return { ...emptyServiceDependency, service: name, ...part }
}

function withTask(spec: ServiceSpec, task: Part<ServiceSpec>['task']): ServiceSpec {
  return specFrom({ annotations: spec.annotations, task })
}

function specFrom(part: Part<ServiceSpec>): ServiceSpec {
  const { spec } = service({ spec: part })
  if (spec === undefined) throw new TypeError('a service has a spec')
  return spec
}

function find(store: Store, name: string): Service {
  const [found] = store.view().services.by('name', name)
  if (found === undefined) throw new TypeError(`there is no service ${name}`)
  return found
}
