/** Tests what a node learns about routes, from the store to the table of its agent. */
import { expect, test } from 'vitest'
import { Networks } from '../../agent/networks.ts'
import type { RouteTable } from '../../engine/network/swarm/route-table.ts'
import {
  emptyHostCertificate,
  emptyIssuedCertificate,
  emptyRouting,
  emptyRoutingSpec,
  type HostCertificate,
  type RouterChange,
} from '../../proto/gen/routes.ts'
import { applyTo, node, service, storeWith } from '../../test/build.ts'
import type { Change } from '../store/change.ts'
import { AssignmentSet } from './assignments.ts'
import { NetworkBook } from './network-book.ts'
import { RouteBook } from './route-book.ts'

function routed(id: string, route: string, kind: 'create' | 'update' = 'create'): Change {
  const annotations = { name: id, labels: new Map([['tsswarm.route', route]]) }
  return { kind, table: 'services', object: service({ id, spec: { annotations } }) }
}

function certified(name: string, source: HostCertificate['source'], expiresMs = 1): Change {
  const id = `${source} ${name} ${expiresMs}`
  const issued = { ...emptyIssuedCertificate, hosts: [name], keyPem: `key of ${id}`, expiresMs }
  return {
    kind: 'create',
    table: 'certificates',
    object: { ...emptyHostCertificate, id, name, source, issued },
  }
}

class Router {
  readonly #store = storeWith({
    nodes: [node({ id: 'n1', description: { router: { error: '' } } })],
  })
  readonly #book = new RouteBook(this.#store.view())
  readonly #set = new AssignmentSet('n1', new NetworkBook(this.#store.view()), this.#book)
  readonly #agent = new Networks('n1')
  table: RouteTable | undefined

  /** Returns the message that the changes cause. */
  apply(...changes: readonly Change[]): RouterChange | undefined {
    applyTo(this.#store, changes)
    this.#book.apply(this.#store.view(), changes)
    const message = this.#set.next(this.#store.view())
    if (message === undefined) return undefined
    this.#agent.accept(message)
    this.table = this.#agent.take(() => [])?.told.routes
    return message.router
  }

  listKeys(): readonly string[] {
    return [...(this.table?.certificates.values() ?? [])].map(({ keyPem }) => keyPem)
  }
}

test('a router gets only what has changed, and nothing once the last route is gone', () => {
  const router = new Router()
  router.apply(routed('a', 'a.test'), routed('b', 'b.test'))

  expect(router.apply(routed('a', 'a.test', 'update'))).toBeUndefined()
  expect(router.apply(routed('b', 'c.test', 'update'))).toMatchObject({
    full: false,
    services: [{ id: 'b' }],
  })
  router.apply({ kind: 'remove', table: 'services', id: 'a' })
  expect([...(router.table?.services.values() ?? [])]).toMatchObject([
    { routes: [{ host: 'c.test' }] },
  ])
  router.apply({ kind: 'remove', table: 'services', id: 'b' })
  expect(router.table).toBeUndefined()
})

test("a router gets only the keys that its routes use, and a user's longest certificate first", () => {
  const router = new Router()
  router.apply(
    routed('a', 'a.example.com'),
    certified('a.example.com', 'acme', 9),
    certified('old.example.com', 'acme'),
  )
  expect(router.listKeys()).toEqual(['key of acme a.example.com 9'])

  router.apply(certified('a.example.com', 'user', 2), certified('*.example.com', 'user', 3))
  expect(router.listKeys()).toEqual(['key of user *.example.com 3'])

  router.apply(routed('a', 'a.example.com,scheme=tls', 'update'))
  expect(router.listKeys()).toEqual([])
})

test('a node has routes and keys only while it has the label of routers', () => {
  const router = new Router()
  const labelled = (value: string): Change => {
    const spec = { annotations: { labels: new Map([['edge', value]]) } }
    return {
      kind: 'update',
      table: 'nodes',
      object: node({ id: 'n1', spec, description: { router: { error: '' } } }),
    }
  }
  router.apply(routed('a', 'a.test'), certified('a.test', 'local'))

  const spec = { ...emptyRoutingSpec, nodeLabel: 'edge=yes' }
  router.apply({ kind: 'create', table: 'routings', object: { ...emptyRouting, id: 'r', spec } })
  expect(router.table).toBeUndefined()
  router.apply(labelled('yes'))
  expect(router.listKeys()).toHaveLength(1)
  router.apply(labelled('no'))
  expect(router.table).toBeUndefined()
})

test('a drained router keeps its routes, and knows that it is leaving', () => {
  const router = new Router()
  const set = (availability: 'drain' | 'active'): Change => ({
    kind: 'update',
    table: 'nodes',
    object: node({ id: 'n1', spec: { availability }, description: { router: { error: '' } } }),
  })
  router.apply(routed('a', 'a.test'))

  expect(router.apply(set('drain'))).toMatchObject({ settings: { isLeaving: true }, services: [] })
  router.apply(routed('b', 'b.test'))
  expect([router.table?.settings.isLeaving, router.table?.services.size]).toEqual([true, 2])
  expect(router.apply(set('active'))).toMatchObject({ settings: { isLeaving: false } })
})

test("a router gets the API's host without its key, and no service's route on it", () => {
  const router = new Router()
  const spec = { ...emptyRoutingSpec, apiHost: 'api.example.com' }
  const listHosts = () =>
    [...(router.table?.services.values() ?? [])].map(({ id, routes }) => [id, routes[0]?.host])

  router.apply(
    { kind: 'create', table: 'routings', object: { ...emptyRouting, id: 'r', spec } },
    certified('api.example.com', 'acme'),
    routed('old', 'api.example.com'),
  )
  expect(listHosts()).toEqual([['swarmapi', 'api.example.com']])
  router.apply(routed('all', '*:80,approve=/ok'))
  expect([listHosts().length, router.listKeys()]).toEqual([2, []])
})
