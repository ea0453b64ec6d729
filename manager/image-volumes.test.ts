/** Tests that the paths of an image's `VOLUME` and anonymous mounts get volumes, and keep them. */
import { describe, expect, test } from 'vitest'
import { listVolumeNotes } from '../api/stacks/volume-notes.ts'
import { defined } from '../lib/assert.ts'
import { DAY_MS } from '../lib/clock.ts'
import { FILES_LABEL, STACK_IMAGE_LABEL, STACK_LABEL } from '../lib/docker/labels.ts'
import { emptyToken, type Token } from '../proto/gen/access.ts'
import {
  emptyCaller,
  emptyServiceUpdate,
  emptyStackDeploy,
  emptyStackRemove,
  emptyStackRollback,
  type StackDeploy,
  type WriteRequest,
} from '../proto/gen/control.ts'
import { emptyMount, type ServiceSpec } from '../proto/gen/specs.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import { specOf, VolumeSwarm, volumeMount, type Wanted } from '../test/volume-swarm.ts'
import { getCluster } from './ca/ca.ts'
import { handleWrite } from './handlers.ts'
import { findPreview } from './model/stack-settings/previews.ts'
import { listChangedSince, listRevisions } from './model/stacks.ts'
import { removeVolume } from './volumes/removal.ts'

const PATH = '/var/lib/db'
const KEPT = expect.stringMatching(/^shop_db-db-[0-9a-f]{8}-1$/)
const BARE: Wanted = { mounts: [] }

class Swarm extends VolumeSwarm {
  constructor() {
    super()
    for (const image of ['db:1', 'db:2']) this.declared.set(image, [`${PATH}/`])
  }

  toDeployment(wanted: Wanted = {}, request: Partial<StackDeploy> = {}): WriteRequest['body'] {
    const annotations = { name: 'shop_db', labels: new Map([[STACK_LABEL, 'shop']]) }
    const services = [{ ...specOf('db', { ...BARE, ...wanted }), annotations }]
    const stackDeploy = { ...emptyStackDeploy, name: 'shop', services, ...request }
    return { kind: 'stackDeploy', stackDeploy }
  }

  deploy(wanted: Wanted = {}, request: Partial<StackDeploy> = {}): this {
    this.send(this.toDeployment(wanted, request))
    this.pass(120_000)
    return this
  }

  accept(body: WriteRequest['body'], acceptedLosses: readonly string[]): void {
    const { now, wallMs, random } = this
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    this.write(handleWrite(this.view, { caller: undefined, body, acceptedLosses }, context).changes)
    this.pass(120_000)
  }

  /** Returns the volumes of each running task. */
  mounted(name = 'shop_db'): readonly (readonly string[])[] {
    return this.running(name).map((task) => listVolumeMounts(task).map((each) => each.name))
  }

  addToken(part: Partial<Token>): (body: WriteRequest['body']) => void {
    const object = { ...emptyToken, id: part.name ?? '', role: 'deploy', ...part }
    this.write([{ kind: 'create', table: 'tokens', object }])
    return (body) => {
      const identity = { tokenId: object.id, narrowedTo: '' }
      this.send({
        kind: 'restricted',
        restricted: { identity, request: { caller: undefined, body } },
      })
      this.pass(120_000)
    }
  }
}

test('the first task has a protected volume, and the deployment shows nothing else', () => {
  const swarm = new Swarm().protect().deploy()

  expect([swarm.mounted(), swarm.tasks('shop_db').length]).toEqual([[[KEPT]], 1])
  expect(swarm.volume(swarm.mounted()[0]?.[0])).toMatchObject({
    nodeId: swarm.where('shop_db')[0],
    settings: { backup: expect.anything() },
  })
  expect(listRevisions(swarm.view, 'shop')).toMatchObject([{ verification: { state: 'passed' } }])
  expect([swarm.service('shop_db').specVersion, listChangedSince(swarm.view, 'shop')]).toEqual([
    1,
    [],
  ])
})

describe.each<[string, Wanted]>([
  ['a VOLUME', {}],
  ['an anonymous mount', { mounts: [volumeMount('', { target: PATH })] }],
])('%s', (_, wanted) => {
  test('restarts nothing if the same file is deployed again', () => {
    const swarm = new Swarm().deploy(wanted)
    const before = swarm.tasks('shop_db')

    expect(swarm.deploy(wanted).tasks('shop_db')).toEqual(before)
  })

  test('keeps its volume in an update, a rollback, and after the removal of its stack', () => {
    const swarm = new Swarm().deploy(wanted)
    const look = (): unknown => [swarm.mounted(), swarm.where('shop_db')]
    const first = look()
    swarm.deploy({ ...wanted, image: 'db:2' })
    const updated = look()
    swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
    swarm.pass(120_000)
    const rolledBack = look()
    swarm.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: 'shop' } })
    swarm.pass(120_000)
    swarm.deploy(wanted)

    expect([updated, rolledBack, look()]).toEqual([first, first, first])
    expect(swarm.mounted()).toEqual([[KEPT]])
  })
})

test('a path that only the next image has gets a volume beside the former one', () => {
  const swarm = new Swarm().deploy()
  swarm.declared.set('db:2', ['/var/lib'])

  swarm.deploy({ image: 'db:2' })

  expect(swarm.mounted()).toEqual([[KEPT, expect.stringMatching(/^shop_db-lib-/)]])
  expect(swarm.service('shop_db').updateStatus?.state).toBe('completed')
  expect(listRevisions(swarm.view, 'shop').map((each) => each.verification?.state)).toEqual([
    'passed',
    'passed',
  ])
})

test.each<[string, Wanted, readonly unknown[]]>([
  ['a volume at the path', { mounts: [volumeMount('own', { target: PATH })] }, ['own']],
  ['a tmpfs at the path', { mounts: [{ ...emptyMount, type: 'tmpfs', target: PATH }] }, []],
  ['a volume above it', { mounts: [volumeMount('own', { target: '/var/lib' })] }, ['own', KEPT]],
  ['a volume in it', { mounts: [volumeMount('own', { target: `${PATH}/data` })] }, ['own', KEPT]],
  [
    "the project's files at the path",
    { mounts: [volumeMount('', { target: PATH, volumeLabels: new Map([[FILES_LABEL, '/f']]) })] },
    [],
  ],
  ['two replicas', { replicas: 2 }, []],
  ['the mode of a job', { mode: 'job' }, []],
  ['the global mode', { mode: 'global' }, []],
])('a service with %s has the right volumes', (_, wanted, names) => {
  expect(new Swarm().deploy(wanted).mounted()[0]).toEqual(names)
})

test('further replicas get their own volumes, and the first one is the last to go', () => {
  const swarm = new Swarm().deploy()
  const [first] = swarm.running('shop_db')
  swarm.deploy({ replicas: 3 })
  const [names, ids] = [swarm.mounted().flat(), swarm.running('shop_db').map(({ id }) => id)]
  swarm.turn(first?.nodeId ?? '', 'down')
  swarm.deploy()
  swarm.turn(first?.nodeId ?? '', 'ready')
  swarm.pass(120_000)

  expect([new Set(names).size, ids[0]]).toEqual([3, first?.id])
  expect(swarm.mounted()).toEqual([[KEPT]])
})

test('a volume whose path the image has dropped goes only if that is accepted', () => {
  const swarm = new Swarm().deploy().deploy({ image: 'plain:1' })
  const kept = swarm.mounted()

  swarm.accept(
    swarm.toDeployment({ image: 'plain:1' }, { leavesVolumes: kept.flat() }),
    kept.flat(),
  )

  expect([kept, swarm.mounted()]).toEqual([[[KEPT]], [[]]])
})

test('a one-time service that a rollback has spared does not run again for its former file', () => {
  const task = { restart: { condition: 'none' } } as const
  const swarm = new Swarm()
  for (const image of ['db:1', 'db:2']) swarm.deploy({ task, image }).exit('shop_db', 'complete')
  swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })

  expect(swarm.deploy({ task }).running('shop_db')).toEqual([])
})

test('an update that removes the mount is told that it stays', () => {
  const swarm = new Swarm()
  swarm.create('db', BARE)
  const { id, meta } = swarm.service('db')
  const update = { id, version: meta?.version ?? 0, spec: specOf('db', BARE) }

  const { warnings } = swarm.send({
    kind: 'serviceUpdate',
    serviceUpdate: { ...emptyServiceUpdate, ...update },
  })

  expect(warnings).toEqual([expect.stringMatching(/^volume db-db-\w+-1 stays at \/var\/lib\/db/)])
})

test('a preview lists the volume as its own', () => {
  const swarm = new Swarm().deploy({}, { expiresMs: DAY_MS })

  expect(findPreview(swarm.view, 'shop')?.volumes).toEqual([KEPT])
})

function toStackSpec(key: string, wanted: Wanted = {}): ServiceSpec {
  const labels = new Map([
    [STACK_LABEL, 'shop'],
    [STACK_IMAGE_LABEL, wanted.image ?? 'db:1'],
  ])
  return { ...specOf(key, { ...BARE, ...wanted }), annotations: { name: `shop_${key}`, labels } }
}

function deploySpecs(swarm: Swarm, ...services: readonly ServiceSpec[]): Swarm {
  return swarm.deploy({}, { services, prune: true })
}

function removeStack(swarm: Swarm): Swarm {
  swarm.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: 'shop' } })
  swarm.pass(120_000)
  return swarm
}

describe.each<[string, (swarm: Swarm, spec: ServiceSpec) => unknown]>([
  ['in one deployment', deploySpecs],
  ['after the removal of its stack', (swarm, spec) => deploySpecs(removeStack(swarm), spec)],
  [
    "by Docker's client",
    (swarm, spec) => {
      swarm.remove('shop_db')
      swarm.pass(120_000)
      swarm.send({ kind: 'serviceCreate', serviceCreate: { spec } })
      swarm.pass(120_000)
    },
  ],
])('a service that is replaced %s', (_, replace) => {
  const start = (): Swarm => deploySpecs(new Swarm(), toStackSpec('db'))

  test.each<Wanted>([{}, { image: 'db:2' }, { mounts: [volumeMount('', { target: PATH })] }])(
    'is refused under another name with %j',
    (wanted) => {
      expect(() => replace(start(), toStackSpec('pg', wanted))).toThrow(
        /shop_pg would .*"name: shop_db-db-\w+-1".*--accept-loss shop_db-db-\w+-1/,
      )
    },
  )

  test('is refused with a new volume at the path', () => {
    const mounts = [volumeMount('shop_new', { target: PATH })]

    expect(() => replace(start(), toStackSpec('db', { mounts }))).toThrow(/loss shop_db-db-\w+-1/)
  })

  test('keeps its data if it mounts the volume, as the refusal says', () => {
    const swarm = start()
    const mounts = [volumeMount(swarm.mounted().flat().join(), { target: PATH })]

    replace(swarm, toStackSpec('pg', { mounts }))

    expect(swarm.mounted('shop_pg')).toEqual([[KEPT]])
  })

  test.each<[string, Wanted]>([
    ['db', { image: 'db:2' }],
    ['web', { image: 'web:1' }],
    ['pg', { mounts: [{ ...emptyMount, type: 'tmpfs', target: PATH }] }],
  ])('needs no confirmation as %s with %j', (key, wanted) => {
    const swarm = start()

    replace(swarm, toStackSpec(key, wanted))

    expect(swarm.running(`shop_${key}`)).toHaveLength(1)
  })
})

test("a user's volume whose name ends like a kept one is missed after the removal of its stack", () => {
  const toSpec = (source: string): ServiceSpec =>
    toStackSpec('db', { mounts: [volumeMount(source, { target: PATH })] })
  const swarm = removeStack(deploySpecs(new Swarm(), toSpec('shop_x-20240101-1')))

  expect(() => deploySpecs(swarm, toSpec('shop_y'))).toThrow('--accept-loss shop_x-20240101-1')
})

test('a deployment after the removal of the volume says how its files come back', () => {
  const swarm = new Swarm().deploy()
  const name = swarm.mounted().flat().join()
  removeStack(swarm)
  swarm.write([
    { kind: 'update', table: 'volumes', object: removeVolume(swarm, swarm.volume(name)) },
  ])
  const { now, wallMs, random, view } = swarm
  const request = { caller: undefined, body: swarm.toDeployment() }
  const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
  const services = handleWrite(view, request, context).changes.flatMap((change) =>
    change.table === 'services' && change.kind === 'create' ? change.object : [],
  )

  expect(listVolumeNotes({ now: view, later: view }, services).Warnings).toEqual([
    expect.stringContaining(`tsswarm volume adopt ${name} `),
  ])
})

describe('a token', () => {
  const withTeam = (team: string, image = 'db:1'): ServiceSpec => ({
    ...specOf('db', { ...BARE, image }),
    annotations: { name: 'db', labels: new Map([['team', team]]) },
  })
  const create = (team: string): WriteRequest['body'] => ({
    kind: 'serviceCreate',
    serviceCreate: { spec: withTeam(team) },
  })
  const toScope = (name: string): Partial<Token> => ({ name, labels: new Map([['team', name]]) })

  test('for a stack needs no grant for the volume', () => {
    const swarm = new Swarm()
    const send = swarm.addToken({ name: 'ci', stacks: ['shop'] })
    send(swarm.toDeployment())
    send(swarm.toDeployment({ image: 'db:2' }))

    expect(swarm.mounted()).toEqual([[KEPT]])
  })

  test('for a label needs none either', () => {
    const swarm = new Swarm()
    const send = swarm.addToken(toScope('a'))
    send(create('a'))
    const [{ id, meta }, before] = [swarm.service('db'), swarm.mounted('db')]
    const update = { id, version: meta?.version ?? 0, spec: withTeam('a', 'db:2') }
    send({ kind: 'serviceUpdate', serviceUpdate: { ...emptyServiceUpdate, ...update } })

    expect(swarm.running('db')).toMatchObject([{ spec: { container: { image: 'db:2' } } }])
    expect([swarm.mounted('db'), before.flat().length]).toEqual([before, 1])
  })

  test('does not get the files that another scope has left under the same name', () => {
    const swarm = new Swarm()
    const [a, b] = [swarm.addToken(toScope('a')), swarm.addToken(toScope('b'))]
    a(create('a'))
    swarm.remove('db')
    b(create('b'))

    expect(swarm.running('db')).toEqual([])
    expect(swarm.tasks('db')[0]?.status?.error).toMatch(/belongs to another stack or scope/)
  })
})

describe('a task that runs with an anonymous volume', () => {
  /** The last replica of two runs as one from before the upgrade does. */
  function start(): Swarm {
    return new Swarm().deploy({ replicas: 2 }).deploy()
  }

  test('is not restarted by a new leader or by the same file', () => {
    const swarm = start()
    const before = swarm.running('shop_db')
    swarm.changeLeader()

    expect([swarm.deploy().running('shop_db'), swarm.mounted()]).toEqual([before, [[]]])
  })

  test.each<Wanted>([{ image: 'db:2' }, { replicas: 0 }])('stops the change %j', (wanted) => {
    expect(() => start().deploy(wanted)).toThrow(
      /shop_db would lose its files in \/var\/lib\/db.*volume import shop_db-db-\w+-1 DIR.*--accept-loss shop_db-db-\w+-1/,
    )
  })

  test('is told to fill the volume that the file now mounts there', () => {
    expect(() => start().deploy({ mounts: [volumeMount('own', { target: PATH })] })).toThrow(
      /volume import own DIR.*--accept-loss own/,
    )
  })

  test('gets a successor with the volume that the refusal has named', () => {
    const swarm = start()
    const name = new Swarm().deploy().mounted().flat()

    swarm.accept(swarm.toDeployment({ image: 'db:2' }), name)

    expect(swarm.mounted()).toEqual([name])
  })

  function listImports(swarm: Swarm): readonly unknown[] {
    return swarm.answered.flatMap(({ kind, name, nodeId, files }) =>
      kind === 'import' ? [[name, nodeId, files?.taskId, files?.folder]] : [],
    )
  }

  test.each<[string, (swarm: Swarm, nodeId: string) => void]>([
    ['a crash', (swarm) => swarm.exit('shop_db')],
    ['a drain', (swarm, nodeId) => swarm.setAvailability(nodeId, 'drain')],
    [
      'an outage',
      (swarm, nodeId) => {
        swarm.turn(nodeId, 'down')
        swarm.pass(600_000)
        swarm.turn(nodeId, 'ready')
      },
    ],
  ])('leaves its files to its successor after %s', (_, end) => {
    const swarm = start()
    const { id, nodeId } = defined(swarm.running('shop_db')[0], 'it runs')

    end(swarm, nodeId)
    swarm.pass(120_000)

    expect(listImports(swarm)).toEqual([[KEPT, nodeId, id, PATH]])
    expect(swarm.mounted()).toEqual([[KEPT]])
  })

  test('is stopped before its files are read', () => {
    const swarm = start()
    swarm.held.add('stop')
    swarm.setAvailability(swarm.where('shop_db')[0] ?? '', 'drain')
    swarm.pass(20_000)

    expect(listImports(swarm)).toEqual([])
  })

  test('has no successor while its node is down, and its container stays', () => {
    const swarm = start()
    const { id, nodeId } = defined(swarm.running('shop_db')[0], 'it runs')
    const cluster = getCluster(swarm.view)
    const spec = cluster.spec && { ...cluster.spec, taskHistoryLimit: 0 }
    swarm.write([{ kind: 'update', table: 'clusters', object: { ...cluster, spec } }])
    swarm.held.add('import')
    swarm.exit('shop_db')
    swarm.turn(nodeId, 'down')
    swarm.release()
    swarm.pass(600_000)
    const reasons = swarm.reasons('shop_db')
    expect(() => swarm.removeNode(nodeId)).toThrow(/only copy of the files of shop_db in \/var/)
    swarm.turn(nodeId, 'ready')
    swarm.pass(120_000)

    expect(reasons).toEqual([expect.stringMatching(/waits for the files of task .* --empty/)])
    expect([listImports(swarm), swarm.mounted()]).toEqual([[[KEPT, nodeId, id, PATH]], [[KEPT]]])
    expect(swarm.tasks('shop_db')).toHaveLength(1)
  })

  test('has no successor until a copy of its files succeeds', () => {
    const swarm = start()
    swarm.failing.set('import', 'the disk is full')
    swarm.exit('shop_db')
    swarm.pass(30_000)
    const [mounted, reasons] = [swarm.mounted(), swarm.reasons('shop_db')]
    swarm.failing.clear()
    swarm.pass(600_000)

    expect([mounted, reasons]).toEqual([[], [expect.stringContaining('the disk is full')]])
    expect(swarm.mounted()).toEqual([[KEPT]])
  })

  test('leaves no volume that waits for it, once its loss is accepted', () => {
    const swarm = start()
    swarm.failing.set('import', 'the disk is full')
    swarm.exit('shop_db')
    swarm.pass(30_000)
    const names = [...swarm.view.volumes.list()].map(({ name }) => name)

    swarm.accept({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: 'shop' } }, names)

    expect(swarm.deploy().mounted()).toEqual([[KEPT]])
  })

  test('stops the removal of its stack', () => {
    const stackRemove = { ...emptyStackRemove, name: 'shop' }

    expect(() => start().send({ kind: 'stackRemove', stackRemove })).toThrow(
      /shop_db would lose its files in \/var\/lib\/db.*--accept-loss shop_db-db-\w+-1/,
    )
  })

  test('in another slot gets a successor in the first one', () => {
    const swarm = new Swarm().deploy({ replicas: 2 })
    swarm.turn(swarm.where('shop_db')[0] ?? '', 'disconnected')
    swarm.report(swarm.tasks('shop_db')[0]?.id ?? '', 'failed')
    swarm.deploy()
    const slots = swarm.running('shop_db').map(({ slot }) => slot)
    swarm.exit('shop_db')
    swarm.pass(120_000)

    expect([slots, swarm.mounted()]).toEqual([[2], [[KEPT]]])
  })
})
