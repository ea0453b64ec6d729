/** Tests what an agent gets of the shared tables when it connects to another manager. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Networks } from '../../agent/networks.ts'
import { defined } from '../../lib/assert.ts'
import {
  type Assignments,
  decodeAssignments,
  encodeAssignments,
} from '../../proto/gen/dispatcher.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { applyTo, cluster, network, node, service, storeWith, task } from '../../test/build.ts'
import { type Change, changedId } from '../store/change.ts'
import type { Store } from '../store/store.ts'
import type { View } from '../store/view.ts'
import { AssignmentSet } from './assignments.ts'
import { NetworkBook } from './network-book.ts'
import { RouteBook } from './route-book.ts'
import { ShieldBook } from './shield-book.ts'

const PORT = { ...emptyPortConfig, targetPort: 80, publishedPort: 8080 }

function newStore(): Store {
  return storeWith({
    clusters: [cluster({})],
    networks: [network({ id: 'in', spec: { ingress: true } }), network({ id: 'back', vni: 5 })],
  })
}

function putNode(view: View, number: number, isRouter: boolean, addr = number): Change {
  const object = node({
    id: `n${number}`,
    status: { addr: `192.0.2.${addr}` },
    ingressAddress: { networkId: 'in', addresses: [`10.0.0.${number}/16`] },
    description: { router: isRouter ? { error: '' } : undefined },
  })
  return { kind: view.nodes.get(object.id) ? 'update' : 'create', table: 'nodes', object }
}

function putService(view: View, number: number, isPublished = false, host = 'a'): Change {
  const id = `s${number}`
  const labels = new Map([['tsswarm.route', `${host}${number}.example.com:80`]])
  const endpoint = { ports: isPublished ? [PORT] : [] }
  const object = service({ id, spec: { annotations: { name: id, labels }, endpoint } })
  return { kind: view.services.get(id) ? 'update' : 'create', table: 'services', object }
}

function putTask(view: View, number: number, isRunning = true): Change {
  const addresses = [`10.0.${1 + (number >> 8)}.${number & 255}/16`]
  const object = task({
    id: `t${number}`,
    serviceId: `s${number % 3}`,
    nodeId: `n${1 + (number % 4)}`,
    status: { state: isRunning ? 'running' : 'starting' },
    networks: ['in', 'back']
      .slice(0, number < 4 ? 2 : 1)
      .map((networkId) => ({ networkId, addresses })),
  })
  return { kind: view.tasks.get(object.id) ? 'update' : 'create', table: 'tasks', object }
}

/** A manager with at most one session, which is that of node `n1`. */
class Manager {
  readonly #books: readonly [NetworkBook, RouteBook, ShieldBook]
  #set: AssignmentSet | undefined

  constructor(view: View) {
    this.#books = [new NetworkBook(view), new RouteBook(view), new ShieldBook(view)]
  }

  /** Returns whether the networks of the session's node have changed. */
  apply(view: View, changes: readonly Change[]): boolean {
    const [networks, routes, shield] = this.#books
    routes.apply(view, changes)
    shield.apply(view, changes)
    for (const change of changes) if (change.table === 'tasks') this.#set?.touch(changedId(change))
    return [...networks.apply(view, changes)]
      .map(([id, touches]) => this.#set?.touchNetwork(id, touches))
      .some(Boolean)
  }

  /** Returns the size of the first message, without the node's tasks. */
  connect(view: View, agent: Networks): number {
    this.#set = new AssignmentSet('n1', ...this.#books)
    const message = defined(this.tell(view, agent), 'a session begins with a message')
    return encodeAssignments({ ...message, updates: [] }).length
  }

  tell(view: View, agent: Networks): Assignments | undefined {
    const message = this.#set?.next(view, agent.digests)
    if (message !== undefined) agent.accept(decodeAssignments(encodeAssignments(message)))
    return message
  }
}

function tablesOf(agent: Networks) {
  const { tables = [], routes, shielded } = agent.take(() => [])?.told ?? {}
  return { tables: new Map(tables.map((each) => [each.network.id, each])), routes, shielded }
}

function tablesOfNewAgent(view: View): ReturnType<typeof tablesOf> {
  const agent = new Networks('n1')
  new Manager(view).connect(view, agent)
  return tablesOf(agent)
}

function newSwarm(isRouter: boolean) {
  const store = newStore()
  const managers = [new Manager(store.view()), new Manager(store.view())] as const
  const apply = (...changes: readonly Change[]): boolean => {
    applyTo(store, changes)
    return managers.map((each) => each.apply(store.view(), changes)).some(Boolean)
  }
  const view = store.view()
  apply(...Array.from({ length: 200 }, (_, at) => putNode(view, at + 1, isRouter || at > 0)))
  apply(...Array.from({ length: 100 }, (_, at) => putService(view, at)))
  apply(...Array.from({ length: 400 }, (_, at) => putTask(view, at)))
  return { store, managers, apply }
}

test('a router that connects to another manager gets only what it has missed', () => {
  const { store, managers, apply } = newSwarm(true)
  const agent = new Networks('n1')
  const wholeBytes = managers[0].connect(store.view(), agent)
  const view = store.view()
  apply(putTask(view, 7, false), putService(view, 1, false, 'b'), putNode(view, 200, true, 201))

  const bytes = managers[1].connect(store.view(), agent)

  expect(bytes).toBeLessThan(wholeBytes / 50)
  expect(tablesOf(agent)).toEqual(tablesOfNewAgent(store.view()))
})

test('only routers hear of the tasks of other nodes that have just a route', () => {
  const { store, managers, apply } = newSwarm(false)
  const agent = new Networks('n1')
  managers[0].connect(store.view(), agent)
  const countTasks = (): number =>
    [...(tablesOf(agent).tables.get('in')?.endpoints.keys() ?? [])].filter((id) => id[0] === 't')
      .length

  const own = countTasks()
  const heard = [5, 8].map((number) => apply(putTask(store.view(), number, false)))
  apply(putService(store.view(), 1, true))
  managers[0].tell(store.view(), agent)

  expect([own, heard, countTasks()]).toEqual([100, [false, true], 200])
})

test('a node without tasks on the ingress network does not hear of a node that joins', () => {
  const store = newStore()
  const manager = new Manager(store.view())
  manager.connect(store.view(), new Networks('n1'))

  const heard = [2, 1].map((number) => {
    const changes = [putNode(store.view(), number, false)]
    applyTo(store, changes)
    return manager.apply(store.view(), changes)
  })

  expect(heard).toEqual([false, true])
})

test('an agent has the right tables after any changes and any reconnections', async () => {
  const step = fc.tuple(
    fc.constantFrom('node', 'service', 'task', 'remove', 'tell', 'switch', 'restart'),
    fc.nat(7),
    fc.boolean(),
    fc.boolean(),
  )
  const property = fc.property(fc.array(step, { maxLength: 80, size: 'max' }), (steps) => {
    const store = newStore()
    let [present, other] = [new Manager(store.view()), new Manager(store.view())]
    const agent = new Networks('n1')
    present.connect(store.view(), agent)
    for (const [kind, number, a, b] of steps) {
      const view = store.view()
      const id = `t${number}`
      const changes: readonly Change[] = [
        ...(kind === 'node' ? [putNode(view, 1 + (number % 4), a, number + 1)] : []),
        ...(kind === 'service' ? [putService(view, number % 3, a, b ? 'a' : 'b')] : []),
        ...(kind === 'task' ? [putTask(view, number, a)] : []),
        ...(kind === 'remove' && view.tasks.get(id) ? [{ kind, table: 'tasks', id } as const] : []),
      ]
      applyTo(store, changes)
      for (const each of [present, other]) each.apply(store.view(), changes)
      if (kind === 'restart') other = new Manager(store.view())
      if (kind === 'tell') present.tell(store.view(), agent)
      if (kind !== 'switch') continue
      ;[present, other] = [other, present]
      present.connect(store.view(), agent)
    }
    present.tell(store.view(), agent)

    expect(tablesOf(agent)).toEqual(tablesOfNewAgent(store.view()))
  })

  await fc.assert(property, { numRuns: 300 })
})
