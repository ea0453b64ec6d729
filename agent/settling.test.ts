/** Tests when a task without a health check counts as running, and when it may start beside another. */
import { expect, test } from 'vitest'
import { NOTHING_OBSERVED, type Observation } from '../engine/runtime/observation.ts'
import {
  emptyContainerStatus,
  emptyNetworkAddress,
  emptySuccession,
  emptyTaskStatus,
  type Succession,
  type Task,
} from '../proto/gen/objects.ts'
import {
  emptyContainerSpec,
  emptyEndpointSpec,
  emptyMount,
  emptyTaskSpec,
} from '../proto/gen/specs.ts'
import { emptyPortConfig } from '../proto/gen/types.ts'
import { change, container, full, Host } from '../test/agent-host.ts'
import { task } from '../test/build.ts'
import { findAwaitedPorts, matchPorts } from './awaited-ports.ts'

const PLAIN = task({
  id: 't1',
  nodeId: 'n1',
  desiredState: 'running',
  networks: [{ ...emptyNetworkAddress, networkId: 'ingress', addresses: ['10.0.0.3/24'] }],
  status: { state: 'assigned' },
})
const ROUTED = withRoute(PLAIN, 'shop.test:80')
const LIMIT_MS = 300_000

function withRoute(subject: Task, route: string): Task {
  return {
    ...subject,
    serviceAnnotations: { name: 'web', labels: new Map([['tsswarm.route', route]]) },
  }
}

function after(subject: Task, part: Partial<Succession>): Task {
  return { ...subject, succession: { ...emptySuccession, ...part } }
}

/** A host whose tasks do what `seen` says. */
class Scene {
  readonly host: Host
  seen: Observation = { ports: [], localPorts: [] }
  looks = 0

  constructor(subject: Task, host = new Host()) {
    this.host = host
    host.run()
    host.assign(full(5, [subject]))
    if (host.underway().length === 0) return
    host.done('prepare t1')
    host.done('start t1')
  }

  listen(...ports: readonly number[]): void {
    this.seen = { ...this.seen, ports }
  }

  readAfter(ms: number): string {
    for (let waitedMs = 0; waitedMs < ms; waitedMs += 50) {
      for (const { task } of this.host.looks.splice(0)) {
        this.looks++
        this.host.step({ kind: 'observed', taskId: task.id, seen: this.seen })
      }
      this.host.wait(50)
    }
    return `${this.status?.state}: ${this.status?.error}`
  }

  get status(): Task['status'] {
    return this.host.agent.listContainers()[0]?.status
  }
}

test('a task without a route or a predecessor waits for no port', () => {
  const scene = new Scene(PLAIN)

  expect([scene.readAfter(450), scene.readAfter(50)]).toEqual(['starting: ', 'running: '])
})

test('a routed task that listens at once waits no longer than any other', () => {
  const scene = new Scene(ROUTED)
  scene.listen(80)

  expect([scene.readAfter(450), scene.readAfter(50)]).toEqual(['starting: ', 'running: '])
  expect(scene.status?.activity?.listeningPorts).toEqual([80])
})

test.each([
  ['its route’s port', ROUTED],
  ['its predecessor’s port', after(PLAIN, { listeningPorts: [80] })],
  [
    'its predecessor’s port, without a network',
    after({ ...PLAIN, networks: [] }, { listeningPorts: [80] }),
  ],
])('a task starts until it listens on %s, and says so', (_, subject) => {
  const scene = new Scene(subject)
  scene.listen(9_090)

  expect(scene.readAfter(25_000)).toBe(
    'starting: the program does not listen on TCP port 80 yet, only on port 9090',
  )
  scene.listen(80, 9_090)
  expect(scene.readAfter(300)).toBe('running: ')
})

test('a task without a time limit that never listens runs after a minute', () => {
  const scene = new Scene(ROUTED)

  expect(scene.readAfter(59_950)).toMatch(/^starting/)
  expect(scene.readAfter(50)).toBe('running: ')
})

test('a task with a time limit that listens only on localhost is stopped, and fails', () => {
  const scene = new Scene(after(PLAIN, { listeningPorts: [80], listenWithinMs: LIMIT_MS }))
  scene.seen = { ports: [9_090], localPorts: [80] }

  expect(scene.readAfter(LIMIT_MS - 50)).toMatch(/^starting/)
  expect(scene.host.underway()).toEqual([])
  scene.readAfter(50)
  scene.host.done('stop t1')
  expect(scene.readAfter(0)).toMatch(
    /^failed: task: it did not listen on TCP port 80 within 5m0s, except on localhost \(it must listen on 0\.0\.0\.0\): .* health check$/,
  )
})

test('a task that has given up one of its ports runs after half a minute', () => {
  const scene = new Scene(after(PLAIN, { listeningPorts: [80, 9_090], listenWithinMs: LIMIT_MS }))
  scene.listen(80)

  expect([scene.readAfter(29_000), scene.readAfter(1_500)]).toEqual([
    expect.stringMatching(/^starting/),
    'running: ',
  ])
})

test('a task whose sockets cannot be told from the host’s waits for no port', () => {
  const scene = new Scene(after(ROUTED, { listeningPorts: [80], listenWithinMs: LIMIT_MS }))
  scene.seen = NOTHING_OBSERVED

  expect(scene.readAfter(500)).toBe('running: ')
})

test('a restarted daemon goes on waiting for the port', () => {
  const subject = after(PLAIN, { listeningPorts: [80], listenWithinMs: LIMIT_MS })
  const first = new Scene(subject)
  first.readAfter(10_000)
  const host = new Host({
    state: first.host.saved ?? new Uint8Array(),
    containers: [container('t1', 'running')],
  })
  const scene = new Scene(subject, host)

  expect(scene.readAfter(70_000)).toMatch(/^starting/)
  scene.listen(80)
  expect(scene.readAfter(300)).toBe('running: ')
})

test('a task that waits for its port can be stopped at once', () => {
  const { host } = new Scene(ROUTED)

  host.assign(change(5, 6, { updates: [{ ...ROUTED, desiredState: 'shutdown' }] }))

  expect(host.underway()).toEqual(['stop t1'])
})

test('a port that opens late is reported and kept, and an old task is rarely looked at', () => {
  const scene = new Scene(PLAIN)
  scene.readAfter(25_000)
  scene.listen(3_000)
  scene.readAfter(3_000)
  expect(scene.status?.activity?.listeningPorts).toEqual([3_000])

  scene.listen()
  scene.readAfter(300_000)
  scene.looks = 0
  scene.readAfter(240_000)
  expect([scene.looks, scene.status?.activity?.listeningPorts]).toEqual([2, [3_000]])
})

test('a closed published port is reported, but not that of a slow starter or during a reload', () => {
  const ports = [{ ...emptyPortConfig, targetPort: 5_672, publishedPort: 5_672 }]
  const scene = new Scene({ ...PLAIN, endpoint: { ...emptyEndpointSpec, ports } })
  const listAfter = (ms: number, ...open: readonly number[]): readonly number[] => {
    scene.listen(...open)
    scene.readAfter(ms)
    return scene.status?.activity?.unansweredPorts ?? []
  }
  const untilLook = (...open: readonly number[]): readonly number[] => {
    for (const before = scene.looks; scene.looks === before;) listAfter(50, ...open)
    return listAfter(0)
  }

  expect(listAfter(299_000, 4_369)).toEqual([])
  expect(listAfter(32_000, 4_369)).toEqual([5_672])
  expect(listAfter(31_000, 5_672)).toEqual([])
  expect([untilLook(), untilLook(5_672)]).toEqual([[], []])
  expect([untilLook(), untilLook()]).toEqual([[], [5_672]])
})

test('a task is silent until a published port has answered, whatever it listens on', () => {
  const ports = [80, 443].map((targetPort) => ({ ...emptyPortConfig, targetPort }))
  const scene = new Scene({ ...PLAIN, triesPorts: true, endpoint: { ...emptyEndpointSpec, ports } })
  const readAfter = (ms: number, ...answered: readonly number[]) => {
    scene.seen = { ports: [80], localPorts: [], trial: { answered, listeners: ['10.0.2.7:80'] } }
    scene.readAfter(ms)
    return scene.status?.activity
  }

  expect(readAfter(1_000)?.silence).toEqual({ listeners: ['10.0.2.7:80'] })
  expect(readAfter(330_000)?.unansweredPorts).toEqual([80, 443])
  expect(readAfter(31_000, 80)).toMatchObject({ silence: undefined, unansweredPorts: [443] })
  expect(readAfter(31_000)).toMatchObject({ silence: undefined, unansweredPorts: [443] })
})

test('a leader of the previous release gets no second writer, and learns why', () => {
  const mounts = [{ ...emptyMount, type: 'volume' as const, source: 'data', target: '/data' }]
  const old = { ...PLAIN, spec: { ...emptyTaskSpec, container: { ...emptyContainerSpec, mounts } } }
  const scene = new Scene(old)
  scene.listen(80)
  scene.readAfter(3_000)

  scene.host.assign(
    change(5, 6, { updates: [after({ ...old, id: 't2' }, { needsFreeVolumes: true })] }),
  )
  scene.host.done('prepare t2')
  scene.readAfter(500)
  expect(scene.host.underway()).toEqual([])
  expect(scene.status?.activity?.volumeUse).toBe('it writes to a volume')

  scene.host.assign(change(6, 7, { updates: [{ ...old, desiredState: 'shutdown' }] }))
  scene.host.receive({ kind: 'networksSettled', networksSettled: { index: 7 } })
  scene.readAfter(3_000)
  scene.host.done('stop t1')
  expect(scene.host.underway()).toContain('start t2')
})

type Case = {
  readonly route?: string
  readonly published?: number
  readonly exposed?: number
  readonly was?: readonly number[]
  readonly declared?: readonly number[]
}

test.each<[string, Case, readonly number[], string]>([
  ['a worker', {}, [], 'nothing awaited'],
  ['the route’s port alone', { route: 'a.test:80', was: [80, 9_090] }, [80], 'all'],
  ['only the port for metrics', { route: 'a.test:80', was: [80, 9_090] }, [9_090], 'none'],
  ['the exposed port of a route', { route: 'a.test', exposed: 80 }, [81], 'none'],
  [
    'a route that was always wrong',
    { route: 'a.test:81', was: [80], declared: [81] },
    [80],
    'some',
  ],
  ['a new port with its route', { route: 'a.test:81', was: [80], declared: [80] }, [81], 'all'],
  [
    'the old port behind a new route',
    { route: 'a.test:81', was: [80], declared: [80] },
    [80],
    'none',
  ],
  ['a new published port', { published: 81, was: [80], declared: [80] }, [81], 'all'],
  ['a new exposed port', { exposed: 81, was: [80], declared: [80] }, [81], 'all'],
  ['a port that is no longer published', { was: [80], declared: [80] }, [81], 'none'],
  ['another port without a word', { was: [80] }, [81], 'none'],
  ['no debugger', { was: [80, 9_229] }, [80], 'all'],
  ['only the debugger', { was: [80, 9_229] }, [9_229], 'none'],
  ['another random port', { was: [41_234] }, [52_345], 'all'],
  [
    'a high port that is published',
    { published: 50_051, was: [50_051], declared: [50_051] },
    [80],
    'none',
  ],
  ['only an undeclared port', { exposed: 80, was: [80, 9_090], declared: [80] }, [9_090], 'none'],
])(
  'the awaited ports of %s',
  (_, { route, published, exposed, was = [], declared = [] }, open, match) => {
    const ports = published ? [{ ...emptyPortConfig, targetPort: published }] : []
    const started = { ...emptyContainerStatus, exposedPorts: exposed ? [exposed] : [] }
    const awaited = findAwaitedPorts({
      ...after(route ? withRoute(PLAIN, route) : PLAIN, {
        listeningPorts: was,
        declaredPorts: declared,
      }),
      endpoint: { ...emptyEndpointSpec, ports },
      status: { ...emptyTaskStatus, container: started },
    })

    expect(awaited ? matchPorts(awaited, open) : 'nothing awaited').toBe(match)
  },
)
