/** Plants an error and an endless loop for one object in each control loop and job. */
import { afterEach, describe, expect, test, vi } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { silentLog as log } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { newSession } from '../../manager/dispatcher/session.ts'
import { SessionUpdates } from '../../manager/dispatcher/session-updates.ts'
import { handleWrite, newLoops } from '../../manager/handlers.ts'
import { Leadership } from '../../manager/leadership.ts'
import { FailureJudge } from '../../manager/problems/routing/failure-judge.ts'
import { ClusterIndex } from '../../manager/scheduler/cluster-index.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { Store } from '../../manager/store/store.ts'
import type { View } from '../../manager/store/view.ts'
import { RunnerShell } from '../../node/backup/runner-shell.ts'
import { IssuerShell } from '../../node/certificates/issuer-shell.ts'
import { TagShell } from '../../node/following/tag-shell.ts'
import { FollowerShell } from '../../node/git/follower-shell.ts'
import type { LoopPart } from '../../node/io/main-loop.ts'
import { RenewerShell } from '../../node/logins/renewer-shell.ts'
import { NotifyShell } from '../../node/notify/notify-shell.ts'
import { ProblemShell } from '../../node/problems/problem-shell.ts'
import { AutoscalerShell } from '../../node/usage/autoscaler-shell.ts'
import { emptyCaller, emptyServiceCreate, type WriteRequest } from '../../proto/gen/control.ts'
import { type Assignments, emptyAssignments } from '../../proto/gen/dispatcher.ts'
import { emptyRouteFailure, emptyStack } from '../../proto/gen/objects.ts'
import { decodeStoreEntry } from '../../proto/gen/store.ts'
import { emptyVerification } from '../../proto/gen/verification.ts'
import { emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { newError } from '../../rules/reasons/codes.ts'
import { WALL_MS } from '../backend.ts'
import { login, network, secret, service, storeWith, task } from '../build.ts'
import { listNow } from '../problems.ts'
import { issuedCertificate, routedService, routerNode } from '../routed-objects.ts'
import { newTestRunner, spin } from '../runner.ts'
import { TokenWorld } from '../token-world.ts'

const plant = vi.hoisted(() => ({ onObject: (_table: string, _id: string): void => undefined }))

vi.mock('../../manager/store/runner.ts', async (load) => {
  const real = await load<typeof import('../../manager/store/runner.ts')>()
  const isolate: typeof real.isolate = (table, id, work) =>
    real.isolate(table, id, () => {
      plant.onObject(table, id)
      return work()
    })
  return { ...real, isolate }
})

const fail = (): never => {
  throw new Error('planted')
}
const HARMS = [
  ['an error', fail],
  ['an endless loop', spin],
] as const
const IDS = ['a', 'b']
const TaskTemplate = { ContainerSpec: { Image: 'web:1' } }

afterEach(() => {
  plant.onObject = () => undefined
})

/** Returns a swarm with an object for every part. */
async function newWorld(): Promise<TokenWorld> {
  const world = new TokenWorld()
  world.backend.play = () => undefined
  const Labels = {
    'tsswarm.follow': 'tag',
    'tsswarm.route': 'a.example.com:80',
    'tsswarm.autoscale': 'min=1,max=2,requests=5',
  }
  for (const spec of [
    { Name: 'web', Labels },
    { Name: 'agent', Mode: { Global: {} } },
    { Name: 'nightly', Mode: { ReplicatedJob: {} }, Schedule: { Cron: '@daily' } },
  ])
    await world.succeed('POST /services/create', { ...spec, TaskTemplate })
  await world.succeed('POST /tsswarm/v1/stacks/shop/follow', {
    Repository: 'https://git.example.com/a',
  })
  await world.succeed('POST /tsswarm/v1/destinations', {
    Name: 'chat',
    URL: 'https://chat.example/a',
  })
  await world.succeed('POST /tsswarm/v1/stacks/pr', { ExpiresSeconds: 86_400 })
  for (const { id, meta } of world.backend.store.view().services.by('name', 'web')) {
    const failure = { ...emptyRouteFailure, routes: ['a.example.com'] }
    const routeVerdict = { id, version: meta?.version ?? 0, failure, deployment: undefined }
    await world.backend.write({ kind: 'routeVerdict', routeVerdict })
  }
  const version = (generation: number) =>
    secret({ id: `key${generation}`, generation, spec: { annotations: { name: 'key' } } })
  world.backend.commit([
    {
      kind: 'create',
      table: 'logins',
      object: login('r.example', { helper: 'ecr', renewEveryMs: 60_000 }),
    },
    { kind: 'create', table: 'secrets', object: version(0) },
    { kind: 'create', table: 'secrets', object: version(1) },
    {
      kind: 'create',
      table: 'stacks',
      object: { ...emptyStack, id: 'new', verification: emptyVerification },
    },
  ])
  return world
}

const DATA_LOOPS = ['checkpoints', 'deployment-backups', 'pairing', 'folder-uses', 'image-volumes']

/** Adds a stack with a volume. One of its tasks has run, and the next one waits for a further volume. */
async function addDatabase(world: TokenWorld): Promise<void> {
  const ContainerSpec = { Image: 'db:1', Mounts: [{ Type: 'volume', Source: 'v', Target: '/v' }] }
  const Labels = { [STACK_LABEL]: 'books' }
  await world.succeed('POST /services/create', {
    Name: 'db',
    Labels,
    TaskTemplate: { ContainerSpec },
  })
  const [db] = world.backend.store.view().services.by('name', 'db')
  const { id: serviceId, spec } = defined(db, 'the service is stored')
  const own = { serviceId, slot: 1, nodeId: 'node1', spec: defined(spec?.task, 'it has tasks') }
  const waiting = { state: 'preparing', ...newError('waits', ['unkept-paths'], '/data') } as const
  world.backend.commit(
    [
      task({
        ...own,
        id: 'ran',
        desiredState: 'shutdown',
        runningClusterMs: 1,
        status: { state: 'shutdown' },
      }),
      task({ ...own, id: 'waits', keepsVolumes: true, status: waiting }),
    ].map((object) => ({ kind: 'create', table: 'tasks', object })),
  )
}

/**
 * Returns a store in which each id names a node, a network and a certificate. Each node has a routed
 * service and a volume, and its task is on all networks.
 */
function newBusyStore(): Store {
  const networks = IDS.map((networkId) => ({ networkId, addresses: [] }))
  return storeWith({
    nodes: IDS.map((id) => routerNode(id)),
    networks: IDS.map((id, at) => network({ id, vni: 1 + at })),
    services: IDS.map((id) => routedService(id, `${id}.test`)),
    certificates: IDS.map((id) => ({ ...issuedCertificate(`${id}.test`, WALL_MS), id })),
    tasks: IDS.map((id) =>
      task({ id, serviceId: id, nodeId: id, networks, status: { state: 'running' } }),
    ),
    volumes: IDS.map((id) => ({ ...emptySwarmVolume, id, name: id, nodeId: id })),
  })
}

/** Plays the agents of the busy store's nodes. */
class Agents {
  readonly updates: SessionUpdates
  readonly #got = new Map<string, Assignments>()
  readonly #waiting = [...IDS]

  constructor(runner: Runner) {
    this.updates = new SessionUpdates({
      view: storeWith({}).view(),
      runner,
      send: ({ id }, body) => {
        // The store does not change, so an agent would take only full messages.
        if (body?.kind === 'assignments' && body.assignments.full)
          this.#got.set(IDS[id] ?? '', body.assignments)
      },
      close: (session) => {
        this.updates.forget(session)
        this.#waiting.push(session.nodeId)
      },
    })
  }

  connect(): void {
    for (const nodeId of this.#waiting) {
      const opened = { session: IDS.indexOf(nodeId), nodeId, peerAddr: '' }
      this.updates.begin(newSession(opened, 0, this.updates), 0)
    }
    this.#waiting.length = 0
  }

  /** Returns the ids of the objects in the node's last full message. */
  describe(nodeId: string): Readonly<Record<string, readonly (string | undefined)[]>> {
    const { updates, volumes, networks, router } = this.#got.get(nodeId) ?? emptyAssignments
    const idsOf = (list: readonly { readonly id: string }[] = []) => list.map(({ id }) => id)
    return {
      tasks: idsOf(updates),
      openVolumes: idsOf(volumes?.homes.filter(({ isOpen }) => isOpen)),
      networks: networks.map(({ network }) => network?.id),
      routes: idsOf(router?.services),
      certificates: idsOf(router?.certificates),
    }
  }
}

/** Harms the first object that the part works on, and returns the ids of such objects. */
function plantIn(runner: Runner, part: string, harm: () => void, only?: string): readonly string[] {
  const harmed: string[] = []
  const run = vi.spyOn(runner, 'run')
  plant.onObject = (table, id) => {
    if (run.mock.lastCall?.[0] !== part || table === 'checks' || table !== (only ?? table)) return
    harmed[0] ??= id
    if (id === harmed[0]) harm()
  }
  return harmed
}

function listTitles(view: View, runner: Runner): readonly string[] {
  plant.onObject = () => undefined
  const raft = { hasLeader: true, unreachedIds: [], faults: runner.listFaults() }
  const problems = listNow(view, WALL_MS, { reports: { nodeId: 'node1', raft, hosts: new Map() } })
  return problems.filter(({ key }) => key.startsWith('fault')).map(({ title }) => title)
}

describe.each(HARMS)('%s for one object', (_, harm) => {
  test.each(['node-status', ...newLoops().map(({ name }) => name)])(
    'in the control loop %s',
    async (name) => {
      const world = await newWorld()
      if (DATA_LOOPS.includes(name)) await addDatabase(world)
      const { store } = world.backend
      const clock = { nowMs: 0 }
      const runner: Runner = newTestRunner(() => leader.writer.view(), clock)
      const random = newSeededRandom(name)
      const leader = new Leadership({
        store,
        runner,
        random,
        log,
        handle: handleWrite,
        loops: newLoops,
        term: 1,
        electedMs: 0,
        members: () => [],
      })
      const settle = (body?: WriteRequest['body']): void => {
        if (body) leader.writer.submit({ from: 'shell', id: 1 }, { caller: emptyCaller, body })
        while (leader.writer.isDue(0, WALL_MS))
          for (const effect of leader.run({
            monotonicMs: 0,
            wallMs: WALL_MS,
            isOver: () => false,
          })) {
            if (effect.kind !== 'propose') continue
            store.apply(store.view().index + 1, decodeStoreEntry(effect.data))
            leader.writer.committed(store.view().index)
            runner.review()
          }
      }
      // The other service needs the swarm's only node.
      const harmed = plantIn(runner, name, harm, name === 'scheduler' ? 'services' : undefined)

      settle()
      settle({
        kind: 'serviceCreate',
        serviceCreate: { ...emptyServiceCreate, spec: service({ id: 'other' }).spec },
      })

      const other = [...store.view().tasks.list()].filter(
        (task) => task.serviceAnnotations?.name === 'other',
      )
      expect(other).toMatchObject([{ status: { state: 'assigned' } }])
      expect(runner.listFaults()).toMatchObject([{ id: harmed[0], parts: name }])
      expect(listTitles(store.view(), runner)).toEqual([
        expect.stringMatching(/^\w+ \S+ is set aside/),
      ])
      expect(clock.nowMs).toBeLessThan(5_000)
      for (const { id } of store.view().services.list())
        settle({ kind: 'serviceRemove', serviceRemove: { id } })
      expect(store.view().services.size).toBe(0)
      expect(runner.listFaults().filter(({ table }) => table === 'services')).toEqual([])
    },
  )

  test.each(['services', 'nodes'])("of the %s in the scheduler's index", (table) => {
    const view = newBusyStore().view()
    const runner = newTestRunner(() => view)
    const harmed = plantIn(runner, 'scheduler', harm, table)
    const load = () => {
      const index = new ClusterIndex(view)
      index.load(100)
      return index
    }

    runner.run('scheduler', load)
    const index = runner.run('scheduler', load)

    expect(runner.listFaults()).toMatchObject([{ table, id: harmed[0] }])
    expect(IDS.filter((id) => index?.nodesOf(id).length === 0)).toEqual(harmed)
  })

  test.each(['services', 'volumes', 'nodes', 'networks', 'certificates', 'routings'])(
    'of the %s in the dispatcher',
    (table) => {
      const view = newBusyStore().view()
      const clock = { nowMs: 0 }
      const runner = newTestRunner(() => view, clock)
      const harmed = plantIn(runner, 'dispatcher', harm, table)
      const agents = new Agents(runner)

      agents.updates.reset(view, 0)
      agents.connect()

      const listSpared = (of: string) => IDS.filter((id) => table !== of || id !== harmed[0])
      expect(listTitles(view, runner)).toEqual([expect.stringMatching(/ is set aside/)])
      for (const id of listSpared('nodes'))
        expect(agents.describe(id)).toEqual({
          tasks: [id],
          openVolumes: listSpared('volumes').filter((each) => each === id),
          networks: listSpared('networks'),
          routes: table === 'routings' ? [] : listSpared('services'),
          certificates:
            table === 'routings'
              ? []
              : listSpared(table === 'services' ? 'services' : 'certificates'),
        })

      clock.nowMs += 60_000
      runner.review()
      agents.updates.tick(clock.nowMs)
      agents.connect()
      for (const id of IDS)
        expect(agents.describe(id)).toEqual({
          tasks: [id],
          openVolumes: [id],
          networks: IDS,
          routes: IDS,
          certificates: IDS,
        })
    },
  )

  test('leaves a network on the nodes that have it', () => {
    const view = newBusyStore().view()
    const runner = newTestRunner(() => view)
    const agents = new Agents(runner)
    agents.updates.reset(view, 0)
    agents.connect()

    plantIn(runner, 'dispatcher', harm, 'networks')
    for (const nowMs of [1_000, 2_000]) agents.updates.reset(view, nowMs)

    expect(runner.listFaults()).toMatchObject([{ table: 'networks', id: 'a' }])
    expect(IDS.map((id) => agents.updates.networks.find(id)?.network.id)).toEqual(IDS)
  })

  test.each([
    ['tags', 'service web'],
    ['branches', 'the branch of stack shop'],
    ['logins', 'login r.example'],
    ['autoscaling', 'service web'],
    ['certificates', 'certificate a.example.com'],
    ['notifications', 'service '],
    ['problems', 'service '],
    ['verdicts on routes', 'service web'],
  ])('in the job for %s', async (name, subject) => {
    const view = (await newWorld()).backend.store.view()
    const runner = newTestRunner(() => view)
    plantIn(runner, name, harm)

    await vi.waitUntil(() => {
      runJobs(runner, () => view)
      return runner.listFaults().length > 0
    })
    runJobs(runner, () => view)

    expect(listTitles(view, runner)).toEqual([expect.stringContaining(subject)])
    expect(runner.isPaused(name)).toBe(false)
  })
})

test('no job ends the daemon if its store throws', async () => {
  const runner = newTestRunner(fail)

  await vi.waitUntil(() => {
    const count = runJobs(runner, fail)
    return runner.listFaults().length === count
  })

  expect(runner.listFaults().map(({ parts }) => parts)).toContain('backups of the swarm')
})

/** Runs one round of each job, and returns their number. Whatever a job starts gets no answer. */
function runJobs(runner: Runner, view: () => View): number {
  const wait = (): Promise<never> => new Promise(() => undefined)
  const status = () => ({ term: 1, leaderId: 1, isLeading: true, members: [], sessions: 0 })
  const shell = { runner, view, status, write: wait, log, isLeading: () => true, nodeId: 'node1' }
  const common = {
    findManager: () => shell,
    log,
    hostname: 'alpha',
    audit: { append: () => undefined },
  }
  // No folder can exist here, so the check of the branch ends before it starts git.
  const directory = '/dev/null/jobs'
  const jobs: readonly LoopPart[] = [
    new TagShell({ ...common, images: { pollDigest: wait, pollTags: wait } }),
    new FollowerShell({
      ...common,
      host: { programs: { start: wait }, directory, runDirectory: directory, serveDelegated: fail },
    }),
    new RenewerShell({ ...common, backend: { askHelper: wait, images: { login: wait } } }),
    new RunnerShell({
      log,
      findManager: () => ({ nodeId: 'node1', shell }),
      files: { create: wait },
      repositories: { backUpSwarm: wait },
    }),
    new AutoscalerShell(shell),
    {
      round: (time) =>
        runner.run('verdicts on routes', () =>
          new FailureJudge().judge(view(), { listed: [], isComplete: true }, time),
        ),
    },
    new IssuerShell({ ...shell, keeper: { run: wait } }),
    new NotifyShell({
      ...shell,
      raftId: 1,
      clusterId: 'c',
      stateDirectory: directory,
      problems: { listed: [], isComplete: true },
      readLogs: async function* () {},
    }),
    new ProblemShell({
      ...shell,
      readRaft: () => ({ hasLeader: true, unreachedIds: [], faults: [] }),
    }),
  ]
  for (const job of jobs) job.round({ monotonicMs: 0, wallMs: WALL_MS, isOver: () => false })
  return jobs.length
}
