/**
 * Tests that the subnet of a new network does not overlap with the current routes of nodes, even if
 * the nodes have not reported these routes yet.
 */
import { expect, test } from 'vitest'
import { ApiClient, member } from '../../test/api-client.ts'
import { TestBackend } from '../../test/backend.ts'
import { node } from '../../test/build.ts'
import { TestContainers } from '../../test/container-processes.ts'

const OLD = ['172.28.0.0/20']

/**
 * Returns an API client for a simulated swarm whose cluster state holds outdated IP routes for node
 * `a`. Node `a` reports the current routes, `routes`, only when a manager asks.
 */
function newClient(routes: readonly string[]): ApiClient {
  const at = (own: readonly string[]) => node({ id: 'a', description: { routes: own } })
  const backend = new TestBackend({ nodes: [at(OLD), node({ id: 'old' })] })
  const containers = new TestContainers()
  const { describe } = containers
  containers.describe = async () => {
    setTimeout(() => backend.commit([{ kind: 'update', table: 'nodes', object: at(routes) }]), 20)
    return { ...(await describe()), routes }
  }
  backend.container = () => containers.open()
  return new ApiClient(backend)
}

test('a new network avoids a route that a node has just got', async () => {
  const client = newClient([...OLD, '10.0.0.0/16'])

  const made = await client.ask('POST /networks/create', { Name: 'app', Driver: 'overlay' })
  const found = await client.ask('GET /networks/app')

  expect(made).toMatchObject({ status: 201, body: { Warning: '' } })
  expect(member(found.body, 'IPAM.Config.0.Subnet')).toBe('10.1.0.0/24')
  expect(member(found.body, 'Warnings')).toBeUndefined()
})

test('a given subnet that overlaps with a route is used, with a warning for networks and services', async () => {
  const client = newClient([...OLD, '10.0.0.0/16'])
  const IPAM = { Config: [{ Subnet: '10.0.7.0/24' }] }
  const warning = expect.stringContaining('"app" (10.0.7.0/24) overlaps')

  const made = await client.ask('POST /networks/create', { Name: 'app', Driver: 'overlay', IPAM })
  const service = await client.ask('POST /services/create', {
    Name: 'web',
    TaskTemplate: { ContainerSpec: { Image: 'nginx' }, Networks: [{ Target: 'app' }] },
  })
  const found = await client.ask('GET /networks/app')

  expect(made).toMatchObject({ status: 201, body: { Warning: warning } })
  expect(service).toMatchObject({ status: 201, body: { Warnings: [warning] } })
  expect(found.body).toMatchObject({ Warnings: [warning] })
})
