/**
 * Tests hosts on one subnet that all get new addresses at once, as after a change of the DHCP
 * server. They must find each other without any help, and keep their containers.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { addressOf } from '../../deploy/quickstart/hosts.ts'
import { asJson, asList, type Cluster, openCluster } from './cluster.ts'
import { ip } from './namespaces.ts'
import { listAnswering, publishWeb } from './skipped-nodes.ts'

const [HOSTS, MANAGERS] = [4, 3]
let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(36, { hosts: HOSTS, managers: MANAGERS })
  await publishWeb(cluster)
})

afterAll(() => cluster?.close())

/** Stops all daemons, and starts them with the addresses that follow the one numbered `after`. */
async function renumber(after: number): Promise<void> {
  const { net } = cluster.state.place
  await Promise.all(cluster.hosts.map((host) => cluster.end(host, 'SIGKILL')))
  const moved = cluster.hosts.map((host, at) => {
    const address = addressOf(net, after + at + 1)
    ip('-n', host.netns, 'address', 'flush', 'dev', 'eth0')
    ip('-n', host.netns, 'address', 'add', `${address}/24`, 'dev', 'eth0')
    ip('-n', host.netns, 'route', 'add', 'default', 'via', address.replace(/\d+$/, '1'))
    return {
      ...host,
      address,
      flags: host.flags.map((flag) => flag.replace(host.address, address)),
    }
  })
  cluster.state.hosts.splice(0, Infinity, ...moved)
  await Promise.all(cluster.hosts.map((host) => cluster.start(host)))
}

/** Returns a line for each node, with its addresses and their states. */
async function describeNodes(): Promise<readonly string[]> {
  const nodes = asList(await cluster.call(cluster.host(1), 'GET', '/nodes'))
  return nodes
    .map((node) => {
      const [status, manager] = [asJson(node['Status']), asJson(node['ManagerStatus'])]
      return [status['Addr'], status['State'], manager['Addr'], manager['Reachability']]
    })
    .map((fields) => fields.join(' ').trim())
    .sort()
}

test.each([
  ['unused addresses', 20],
  ['each other’s addresses', 21],
])('all hosts move to %s, and the swarm works again within a minute', async (_name, after) => {
  const containers = await cluster.listAllContainers()

  await renumber(after)

  const wanted = cluster.hosts.map(({ address }, at) =>
    at < MANAGERS ? `${address} ready ${address}:2377 reachable` : `${address} ready`,
  )
  await expect.poll(describeNodes, { timeout: 60_000, interval: 250 }).toEqual(wanted)
  for (const host of cluster.hosts)
    await expect.poll(() => listAnswering(host, HOSTS)).toHaveLength(HOSTS)
  expect(await cluster.listAllContainers()).toEqual(containers)
})
