/**
 * Tests how the leader handles requests from agents, and how these requests change nodes and tasks.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyNodeLeave } from '../../proto/gen/control.ts'
import {
  emptyAttachment,
  emptyLoadedImage,
  emptyNodeDescription,
  emptyTaskStatus,
  type NodeDescription,
  type Task,
} from '../../proto/gen/objects.ts'
import { emptyGenericResource, emptyResources, type TaskState } from '../../proto/gen/types.ts'
import { emptySwarmVolume, emptyVolumeJob, emptyVolumeReport } from '../../proto/gen/volumes.ts'
import { applyTo, cluster, node, storeWith, task } from '../../test/build.ts'
import { ABSENCES } from '../model/absence.ts'
import type { HandlerContext } from '../store/handler.ts'
import {
  handleNodeLeave,
  handleNodeRegister,
  handleStatusReport,
  RETURN_MAX_MS,
} from './handlers.ts'

const CONTEXT: HandlerContext = {
  now: 5_000,
  wallMs: 1_700_000_000_000,
  random: newSeededRandom(1),
  caller: { nodeId: 'n1', role: 'worker' },
  managers: [],
}

const REGISTER = {
  nodeId: 'n1',
  instance: 'i1',
  bootId: 'b1',
  bootMs: 0,
  description: { ...emptyNodeDescription, hostname: 'host1' },
  addr: '10.0.0.7',
  holder: 1,
}

function report(state: TaskState, reported: TaskState): Task | undefined {
  const view = storeWith({
    nodes: [node({ id: 'n1' })],
    tasks: [task({ id: 't1', nodeId: 'n1', status: { state } })],
  }).view()
  const status = { ...emptyTaskStatus, state: reported }
  const updates = [{ taskId: 't1', status }]
  const { changes } = handleStatusReport(
    view,
    { nodeId: 'n1', instance: 'i1', updates, volumeReports: [] },
    CONTEXT,
  )
  const [change] = changes
  return change?.kind === 'update' && change.table === 'tasks' ? change.object : undefined
}

test('a registration marks the node ready and stores its description, once', () => {
  const down = node({ id: 'n1', status: { state: 'down', message: 'x' }, returnUntilMs: 9 })
  const { changes } = handleNodeRegister(storeWith({ nodes: [down] }).view(), REGISTER, CONTEXT)

  expect(changes).toMatchObject([
    {
      kind: 'update',
      object: {
        description: { hostname: 'host1' },
        status: { state: 'ready', message: '', addr: '10.0.0.7' },
        returnUntilMs: 0,
      },
    },
  ])
  const [change] = changes
  if (change?.kind !== 'update' || change.table !== 'nodes') throw new Error('a node is updated')
  const again = storeWith({ nodes: [change.object] }).view()
  expect(handleNodeRegister(again, REGISTER, CONTEXT).changes).toEqual([])
})

const LOADED = {
  ...emptyLoadedImage,
  name: 'docker.io/library/shop:7',
  digest: `sha256:${'a'.repeat(64)}`,
  sizeBytes: 500,
  mediaType: 'application/vnd.oci.image.manifest.v1+json',
  volumes: [],
}
const KEY = { publicKey: `${'k'.repeat(42)}A=`, port: 51_820, generation: 1 }

const GUEST = { ...emptyAttachment, containerId: 'a1'.repeat(32), network: 'front' }
const OTHER_GUEST = 'b2'.repeat(32)

test.each<[string, Partial<NodeDescription>]>([
  ['data_path_addr "10.0.0.9\nlink delete eth0"', { dataPathAddr: '10.0.0.9\nlink delete eth0' }],
  ['data_path_addr "0.0.0.0"', { dataPathAddr: '0.0.0.0' }],
  ['data_path_addr "node-2"', { dataPathAddr: 'node-2' }],
  ['routes "0.0.0.0/0"', { routes: ['0.0.0.0/0'] }],
  ['data_path_mtu 60', { dataPathMtu: 60 }],
  ['path_keys are not', { pathKeys: [{ ...KEY, publicKey: `${KEY.publicKey}\n[Peer]` }] }],
  ['path_keys are not', { pathKeys: [{ ...KEY, port: 70_000 }] }],
  ['path_keys node n2 has the same key', { pathKeys: [KEY] }],
  ['hostname "h\\u001b[2J" has control', { hostname: 'h\u001b[2J' }],
  ['hostname has 2000 characters', { hostname: 'h'.repeat(2_000) }],
  ['engine_labels "\\n" has control', { engineLabels: new Map([['zone', '\n']]) }],
  ['resources -1', { resources: { ...emptyResources, memoryBytes: -1 } }],
  [
    'generic resources has 2000',
    { resources: { ...emptyResources, generic: new Array(2_000).fill(emptyGenericResource) } },
  ],
  ['attachments have an invalid', { attachments: [{ ...GUEST, containerId: 't1' }] }],
  ['attachments have an invalid', { attachments: [GUEST, GUEST] }],
  ['attachments node n2 has the same', { attachments: [{ ...GUEST, containerId: OTHER_GUEST }] }],
  ['attachments "10.0.0.300" is not', { attachments: [{ ...GUEST, address: '10.0.0.300' }] }],
  ['attachments "\\n" has control', { attachments: [{ ...GUEST, aliases: ['\n'] }] }],
  ['trust_root_pem', { trustRootPem: 'x'.repeat(100_000) }],
  ['image_port 70000', { imagePort: 70_000 }],
  ['loaded_images "shop"', { loadedImages: [{ ...LOADED, name: 'shop' }] }],
  ['loaded_images "docker.io/library/shop:7"', { loadedImages: [{ ...LOADED, digest: 'abc' }] }],
])('a description with a wrong %s is refused', (reason, part) => {
  const attachments = [{ ...GUEST, containerId: OTHER_GUEST }]
  const other = node({ id: 'n2', description: { pathKeys: [KEY], attachments } })
  const view = storeWith({ nodes: [node({ id: 'n1' }), other] }).view()
  const description = { ...emptyNodeDescription, hostname: 'host1', ...part }

  expect(() => handleNodeRegister(view, { ...REGISTER, description }, CONTEXT)).toThrow(
    `description of the node refused: ${reason}`,
  )
})

test('a node that left and joined again takes its standalone containers along', () => {
  const description = { ...emptyNodeDescription, hostname: 'h1', attachments: [GUEST] }
  const before = node({ id: 'n2', status: { state: 'down' }, description })
  const view = storeWith({ nodes: [node({ id: 'n1' }), before] }).view()

  const { changes } = handleNodeRegister(view, { ...REGISTER, description }, CONTEXT)
  expect(changes).toMatchObject([
    { object: { id: 'n2', description: { attachments: [] } } },
    { object: { id: 'n1', description: { attachments: [GUEST] } } },
  ])
})

test.each([
  [{ announceReturn: true, returnMs: 60_000, isShutdown: false, hello: undefined }, 1],
  [{ announceReturn: false, returnMs: 0, isShutdown: false, hello: undefined }, 0],
])('after a leave with %o, %i containers keep their attachments', (leave, count) => {
  const description = { ...emptyNodeDescription, attachments: [GUEST] }
  const view = storeWith({ nodes: [node({ id: 'n1', description })] }).view()

  const { changes } = handleNodeLeave(view, { nodeId: 'n1', ...leave }, CONTEXT)
  expect(changes).toMatchObject([
    { object: { description: { attachments: new Array(count).fill(GUEST) } } },
  ])
})

test('only the printable VOLUME paths of an image are stored', () => {
  const loadedImages = [{ ...LOADED, volumes: ['/data', '/a\nb'] }]
  const description = { ...emptyNodeDescription, hostname: 'h1', loadedImages }
  const view = storeWith({ nodes: [node({ id: 'n1' })] }).view()

  expect(handleNodeRegister(view, { ...REGISTER, description }, CONTEXT).changes).toMatchObject([
    { object: { description: { loadedImages: [{ volumes: ['/data'] }] } } },
  ])
})

test('copies and origins of images are checked and stored', () => {
  const platforms = [{ os: 'linux', architecture: 'amd64' }]
  const origin = { taggedMs: 5, built: true, pushed: false, platforms, stack: 'shop' }
  const odd = { ...origin, platforms: [...platforms, { os: 'a\nb', architecture: '' }] }
  const register = (name = '') => {
    const images = {
      loadedImages: [{ ...LOADED, origin: odd }],
      imageCopies: [{ ...LOADED, name }],
    }
    const description = { ...emptyNodeDescription, hostname: 'h1', ...images }
    const view = storeWith({
      nodes: [node({ id: 'n1' })],
    }).view()
    return handleNodeRegister(view, { ...REGISTER, description }, CONTEXT).changes
  }

  expect(register()).toMatchObject([
    { object: { description: { loadedImages: [{ origin }], imageCopies: [{ name: '' }] } } },
  ])
  expect(() => register(LOADED.name)).toThrow('image_copies')
})

test('a description is stored with shortened reasons for its closed ports', () => {
  const closedPorts = [{ protocol: 'tcp', publishedPort: 80, reason: 'x'.repeat(2_000) }] as const
  const exchange = { imagePort: 2_377, loadedImages: [LOADED] }
  const young = {
    diskFull: true,
    routes: ['10.0.0.0/8'],
    closedPorts,
    attachments: [GUEST],
    ...exchange,
  }
  const description = { ...emptyNodeDescription, hostname: 'h1', ...young }
  const view = storeWith({ nodes: [node({ id: 'n1' })] }).view()

  const { changes } = handleNodeRegister(view, { ...REGISTER, description }, CONTEXT)

  const cut = [{ publishedPort: 80, reason: 'x'.repeat(1_024) }]
  expect(changes).toMatchObject([{ object: { description: { ...young, closedPorts: cut } } }])
})

test('a description with all fields is accepted', () => {
  const description: NodeDescription = {
    ...emptyNodeDescription,
    hostname: 'web-1.example.org',
    dataPathAddr: 'fd00::7',
    dataPathMtu: 1_500,
    pathKeys: [KEY],
    trustRootPem: '-----BEGIN\n',
    engineVersion: '1',
    engineLabels: new Map([['région', 'Zürich']]),
    warnings: ['no\nWireGuard'],
  }
  const view = storeWith({ nodes: [node({ id: 'n1' })] }).view()

  const { changes } = handleNodeRegister(view, { ...REGISTER, description }, CONTEXT)

  expect(changes).toMatchObject([{ object: { description } }])
})

test('a node that is too old is marked as down with the reason, and then gets only the error', () => {
  const request = { ...REGISTER, description: { ...REGISTER.description, version: 6 } }
  const store = storeWith({ clusters: [cluster()], nodes: [node({ id: 'n1' })] })

  applyTo(store, handleNodeRegister(store.view(), request, CONTEXT).changes)

  expect(store.view().nodes.get('n1')?.status).toMatchObject({
    state: 'down',
    message: expect.stringMatching(/before 1.0.0, which is too old .*systemctl stop/),
  })
  expect(() => handleNodeRegister(store.view(), request, CONTEXT)).toThrow('too old')
})

test('during an upgrade a node that is too old gets the error at once, and the floor is accepted', () => {
  const clusters = [cluster({ clusterVersion: 7 })]
  const view = storeWith({ clusters, nodes: [node({ id: 'n1' })] }).view()
  const register = (version: number) => {
    const description = { ...REGISTER.description, version }
    return handleNodeRegister(view, { ...REGISTER, description }, CONTEXT).changes
  }

  expect(() => register(6)).toThrow('too old')
  expect(register(7)).toMatchObject([{ object: { status: { state: 'ready' } } }])
})

test('a node can write only for itself, and only while it is in the swarm', () => {
  const view = storeWith({ nodes: [node({ id: 'n1' }), node({ id: 'n2' })] }).view()
  const leave = {
    nodeId: 'n2',
    announceReturn: false,
    returnMs: 0,
    isShutdown: false,
    hello: undefined,
  }

  expect(() => handleNodeRegister(view, { ...REGISTER, nodeId: 'n2' }, CONTEXT)).toThrow(
    'node n1 may not act for n2',
  )
  expect(() => handleNodeLeave(view, leave, CONTEXT)).toThrow('may not act')
  expect(() => handleNodeRegister(storeWith().view(), REGISTER, CONTEXT)).toThrow(
    'node n1 is not part of the swarm',
  )
})

test.each<[TaskState, TaskState, boolean]>([
  ['assigned', 'accepted', true],
  ['accepted', 'running', true],
  ['running', 'failed', true],
  ['running', 'preparing', false],
  ['failed', 'rejected', false],
  ['complete', 'running', false],
  ['rejected', 'shutdown', false],
  ['running', 'orphaned', false],
  ['running', 'remove', false],
  ['assigned', 'pending', false],
  // The manager has no record of assigning this task, so it ignores the agent's report. This can
  // happen after a recovery with `--force-new-cluster`.
  ['pending', 'running', false],
  ['new', 'shutdown', false],
])('a task in state %s can change to %s: %s', (state, reported, isTaken) => {
  expect(report(state, reported)?.status?.state).toBe(isTaken ? reported : undefined)
})

test('times at which a task first ran and ended are cluster time', () => {
  expect(report('starting', 'running')).toMatchObject({
    runningClusterMs: 5_000,
    endedClusterMs: 0,
  })
  expect(report('running', 'failed')).toMatchObject({ runningClusterMs: 0, endedClusterMs: 5_000 })
})

test('a report ignores unknown tasks and those of other nodes, and keeps texts short', () => {
  const view = storeWith({
    nodes: [node({ id: 'n1' })],
    tasks: [
      task({ id: 't1', nodeId: 'n2', status: { state: 'assigned' } }),
      task({ id: 't2', nodeId: 'n1', status: { state: 'assigned' } }),
    ],
  }).view()
  const preparing = { ...emptyTaskStatus, state: 'preparing' as const, error: 'x'.repeat(5_000) }
  const ready = { ...emptyTaskStatus, state: 'ready' as const }
  const updates = [
    { taskId: 't0', status: ready },
    { taskId: 't1', status: ready },
    { taskId: 't2', status: preparing },
    { taskId: 't2', status: undefined },
  ]

  const { changes } = handleStatusReport(
    view,
    { nodeId: 'n1', instance: '', updates, volumeReports: [] },
    CONTEXT,
  )

  expect(changes).toMatchObject([
    { object: { id: 't2', status: { state: 'preparing', error: 'x'.repeat(1_024) } } },
  ])
})

test('a status with the same state is stored only if something else has changed', () => {
  expect(report('preparing', 'preparing')?.status?.message).toBe('')
  const view = storeWith({
    nodes: [node({ id: 'n1' })],
    tasks: [task({ id: 't1', nodeId: 'n1', status: { state: 'running' } })],
  }).view()
  const status = view.tasks.get('t1')?.status

  const updates = [{ taskId: 't1', status }]
  const { changes } = handleStatusReport(
    view,
    { nodeId: 'n1', instance: '', updates, volumeReports: [] },
    CONTEXT,
  )

  expect(changes).toEqual([])
})

test('a delayed status with the same state does not remove the container’s data', () => {
  // A task with a health check reports the state `starting` twice: first without a container, and
  // then with one.
  const container = {
    containerId: 'c1',
    pid: 7,
    exitCode: 0,
    startedMs: 0,
    exposedPorts: [],
    imageVolumes: [],
  }
  const view = storeWith({
    nodes: [node({ id: 'n1' })],
    tasks: [task({ id: 't1', nodeId: 'n1', status: { state: 'starting', container } })],
  }).view()
  const starting = { ...emptyTaskStatus, state: 'starting' as const }

  const counts = [starting, { ...starting, container, message: 'unhealthy' }].map((status) => {
    const updates = [{ taskId: 't1', status }]
    return handleStatusReport(
      view,
      { nodeId: 'n1', instance: '', updates, volumeReports: [] },
      CONTEXT,
    ).changes.length
  })

  expect(counts).toEqual([0, 1])
})

test('a task’s activity is stored during an upgrade too, without control characters', () => {
  const view = storeWith({
    clusters: [cluster()],
    nodes: [node({ id: 'n1' })],
    tasks: [task({ id: 't1', nodeId: 'n1', status: { state: 'starting' } })],
  }).view()
  const activity = {
    listeningPorts: [80, 70_000],
    volumeUse: '/data/\n.db is a database',
    unansweredPorts: [81, 0],
    silence: { listeners: ['\u001b:80'] },
  }
  const status = { ...emptyTaskStatus, state: 'running' as const, activity }
  const report = {
    nodeId: 'n1',
    instance: '',
    updates: [{ taskId: 't1', status }],
    volumeReports: [],
  }

  const stored = {
    listeningPorts: [80],
    volumeUse: '/data/?.db is a database',
    unansweredPorts: [81],
    silence: { listeners: ['?:80'] },
  }
  expect(handleStatusReport(view, report, CONTEXT).changes).toMatchObject([
    { object: { status: { activity: stored } } },
  ])
})

test('too many statuses are refused', () => {
  const updates = Array.from({ length: 1_025 }, () => ({ taskId: 't', status: emptyTaskStatus }))
  const view = storeWith({ nodes: [node({ id: 'n1' })] }).view()

  expect(() =>
    handleStatusReport(view, { nodeId: 'n1', instance: '', updates, volumeReports: [] }, CONTEXT),
  ).toThrow('a report of 1025 statuses is more than 1024')
})

const unheard = { ...node({ id: 'n1' }), description: undefined }

test('a node that never had a session is deleted and revoked', () => {
  const view = storeWith({ clusters: [cluster({ id: 'c1' })], nodes: [unheard] }).view()
  const leave = {
    nodeId: 'n1',
    announceReturn: false,
    returnMs: 0,
    isShutdown: false,
    hello: undefined,
  }

  const { changes } = handleNodeLeave(view, leave, CONTEXT)

  expect(changes).toMatchObject([
    { kind: 'remove', table: 'nodes', id: 'n1' },
    { kind: 'update', table: 'clusters' },
  ])
})

test.each([
  [
    { announceReturn: true, returnMs: 60_000, isShutdown: false, hello: undefined },
    'disconnected',
    65_000,
  ],
  [
    { announceReturn: true, returnMs: 1e12, isShutdown: false, hello: undefined },
    'disconnected',
    5_000 + RETURN_MAX_MS,
  ],
  [{ announceReturn: false, returnMs: 0, isShutdown: false, hello: undefined }, 'down', 0],
])('a node that leaves with %o is %s', (leave, state, returnUntilMs) => {
  const view = storeWith({ nodes: [node({ id: 'n1' })] }).view()

  const { changes } = handleNodeLeave(view, { nodeId: 'n1', ...leave }, CONTEXT)

  expect(changes).toMatchObject([
    { object: { status: { state, addr: '10.0.0.1' }, returnUntilMs } },
  ])
})

test.each([
  ['its own job', 'n1', 'running', 1],
  ["another node's job", 'n2', 'running', 0],
  ['a job that has ended', 'n1', 'failed', 0],
] as const)("a node's report about %s for a volume", (_name, nodeId, state, count) => {
  const job = { ...emptyVolumeJob, id: 'j', nodeId, report: { ...emptyVolumeReport, state } }
  const volumes = [{ ...emptySwarmVolume, id: 'v', name: 'data', jobs: [job] }]
  const view = storeWith({ nodes: [node({ id: 'n1' })], volumes }).view()
  const said = { ...emptyVolumeReport, volumeId: 'v', jobId: 'j', state: 'done' } as const
  const request = { nodeId: 'n1', instance: 'i1', updates: [], volumeReports: [said, said] }

  expect(handleStatusReport(view, request, CONTEXT).changes).toHaveLength(count)
})

test('a survivor that leaves a restored swarm before it has listed its copies is still awaited', () => {
  const status = { state: 'down', ...ABSENCES.awaited } as const
  const view = storeWith({ nodes: [node({ id: 'n1', status })] }).view()

  expect(handleNodeLeave(view, { ...emptyNodeLeave, nodeId: 'n1' }, CONTEXT).changes).toEqual([])
})
