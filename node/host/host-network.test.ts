/**
 * Tests the network interfaces and published ports of tasks against a simulated kernel. The tests
 * cover how a restarted daemon takes them over, how failures are handled, and how they are removed.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { NetworkChange } from '../../engine/network/change.ts'
import type { ConfigNetwork } from '../../engine/network/config-network.ts'
import type { FailedChange, KernelView } from '../../engine/network/kernel.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig, emptyNetworkSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { network as newNetwork, publishedPort } from '../../test/build.ts'
import { SimKernel } from '../../test/sim/kernel.ts'
import { strangeTables } from '../../test/strange-networks.ts'
import { type HostNetwork, openHostNetwork } from './host-network.ts'
import { ADDRESSES_PER_READING } from './kernel-cache.ts'

let folder = ''

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-'))
})

afterEach(() => {
  rmSync(folder, { recursive: true })
})

const lanConfig = (name: string, parent: string): ConfigNetwork => ({
  name,
  id: name,
  createdMs: 0,
  labels: new Map(),
  options: new Map([['parent', parent]]),
  ipam: { ...emptyIpamConfig, subnet: '192.168.7.0/24', range: '192.168.7.64/30' },
})
const CONFIGS = [lanConfig('lan-config', 'uplink.7'), lanConfig('lost-config', 'gone')]

function open(kernel: SimKernel, stateDirectory: string = folder): Promise<HostNetwork> {
  return openHostNetwork({
    kernel,
    hash: 'abc1234',
    stateDirectory,
    published: new Map(),
    openResolver: () => Promise.resolve(5_300),
    findConfig: (name) => CONFIGS.find((config) => config.name === name),
  })
}

/**
 * Returns a network with one task per number, where the number is the last byte of the task's IP
 * address. Tasks numbered 100 or higher are on another node.
 */
function table(lasts: readonly number[], id = 'front', internal = false): NetworkTable {
  const spec = { annotations: { name: id }, internal }
  const endpoints = lasts.map((last) => ({
    ...emptyEndpoint,
    id: `t${last}`,
    addresses: [`10.0.1.${last}`],
    nodeAddr: last < 100 ? '192.0.2.1' : '192.0.2.2',
  }))
  return {
    network: newNetwork({ id, vni: 1_048_576 + id.charCodeAt(0), mtu: 1_450, spec }),
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map(),
  }
}

const on = (last: number, networkId = 'front') => [{ networkId, addresses: [`10.0.1.${last}/24`] }]

const kinds = (kernel: SimKernel) => kernel.done.map((change) => change.kind)

test('a task gets an address of the first free pool, and keeps it', async () => {
  const kernel = new SimKernel(['0.0.0.0/0', '172.29.0.0/20'])
  const network = await open(kernel)

  const first = await network.attach('t1')

  expect(first).toEqual({ address: '172.29.16.2', namespace: 'ts-abc1234-t1', networks: [] })
  expect(await network.attach('t1')).toEqual(first)
  expect(kernel.gateways).toEqual(['172.29.16.1'])
})

test('hosts that start on one machine at the same time get different pools', async () => {
  const kernel = new SimKernel()
  const folders = ['a', 'b', 'c'].map((name) => join(folder, name))
  for (const each of folders) mkdirSync(each)

  const [first] = await Promise.all(folders.map((each) => open(kernel, each)))
  const gateways = kernel.gateways
  await first?.remove()

  expect(gateways).toEqual(['172.29.0.1', '172.29.16.1', '172.29.32.1'])
  expect(kernel.gateways).toEqual(['172.29.16.1', '172.29.32.1'])
})

test('requests during a round are combined in the next one', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)

  const links = await Promise.all(['t1', 't2', 't3'].map((taskId) => network.attach(taskId)))

  expect(new Set(links.map((link) => link.address)).size).toBe(3)
  expect(kinds(kernel)).toEqual([
    'set-gateway',
    'set-table',
    'set-host-timeout',
    'add-link',
    'add-link',
    'add-link',
  ])
})

test('tasks with many new networks take turns, so that another task waits for only one', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  const names = ['abcde', 'fghij', 'klmno', 'z']
  await network.setTables(
    [...names.join('')].map((id) => table([2], id)),
    'n1',
  )
  const attached: string[] = []

  const attaching = names.map(async (name) => {
    await network.attach(
      name,
      [...name].flatMap((id) => on(2, id)),
    )
    attached.push(name)
  })
  await network.detach('klmno')
  await Promise.allSettled(attaching)

  expect(attached.indexOf('z')).toBeLessThan(attached.indexOf('fghij'))
  expect(network.findLink('klmno')).toBeUndefined()
})

test('a restarted daemon adopts links and remembers the pool', async () => {
  const kernel = new SimKernel()
  const before = await open(kernel)
  const { address } = await before.attach('t1')

  const after = await open(kernel)

  expect((await after.attach('t1')).address).toBe(address)
  expect((await after.attach('t2')).address).toBe('172.29.0.3')
})

test('after a reboot the pool is the same, unless the host has a new route to it', async () => {
  const addressAfter = async (...routes: readonly string[]): Promise<string> => {
    const network = await open(new SimKernel(routes))
    return (await network.attach('t1')).address
  }

  expect(await addressAfter('172.29.0.0/20')).toBe('172.29.16.2')
  expect(await addressAfter()).toBe('172.29.16.2')
  expect(await addressAfter('172.29.0.0/16')).toBe('172.30.0.2')
})

test('a failed change fails its caller, and the next round reads the kernel first', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  kernel.failNext('add-link')

  await expect(network.attach('t1')).rejects.toMatchObject({ retriable: true })
  const link = await network.attach('t1')

  expect(link.namespace).toBe('ts-abc1234-t1')
  expect((await kernel.read()).links).toMatchObject([{ taskId: 't1', address: link.address }])
})

test('published ports are in the table until they are unpublished', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  const { address } = await network.attach('t1')

  await network.publish('t1', [publishedPort({ backends: [address] })])
  const published = kernel.table('tsswarm-abc1234')
  await network.unpublish('t1')

  expect(published).toContain(`tcp . 8080 : ${address} . 80`)
  expect(kernel.table('tsswarm-abc1234')).not.toContain('8080')
})

test('retain() removes the links of all other tasks', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await Promise.all(['t1', 't2'].map((taskId) => network.attach(taskId)))

  await network.retain(new Set(['t2']))

  expect((await kernel.read()).links.map((link) => link.taskId)).toEqual(['t2'])
})

test('remove() leaves nothing until another task starts', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.attach('t1')

  await network.remove()
  await network.repair()

  expect(kernel.state()).toEqual({ gateways: [], tables: [], tasks: [], segments: [] })
  await network.attach('t2')
  expect(kernel.gateways).toEqual(['172.29.0.1'])
  expect(kernel.table('tsswarm-abc1234')).toBeDefined()
})

test('a task gets links on its networks, and a segment is removed with its last task', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await expect(network.attach('t1', on(1))).rejects.toMatchObject({
    retriable: true,
    message: 'network "front" is not known on this node yet',
  })

  await network.setTables([table([1, 2, 100])], 'n1')
  await Promise.all([network.attach('t1', on(1)), network.attach('t2', on(2))])
  const view = await kernel.read()
  await network.detach('t1')
  await network.detach('t2')

  expect([...view.segmentLinks]).toEqual([
    ['t1', [{ place: 0, ...on(1)[0] }]],
    ['t2', [{ place: 0, ...on(2)[0] }]],
  ])
  expect([...(view.segments[0]?.forwards.values() ?? [])]).toEqual(['192.0.2.2'])
  expect((await kernel.read()).segments).toEqual([])
})

test('a task with only internal networks is confined, also after a restart', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.setTables([table([1], 'inner', true), table([2])], 'n1')
  const { address } = await network.attach('t1', on(1, 'inner'))
  await network.attach('t2', [...on(2, 'inner'), ...on(2)])

  await (await open(kernel)).reconcile()

  expect(kernel.table('tsswarm-abc1234')).toContain(`ip saddr { ${address} } ct state new drop`)
})

test('a restarted daemon leaves networks unchanged until it has the tables, and then applies the differences', async () => {
  const kernel = new SimKernel()
  const before = await open(kernel)
  await before.setTables([table([1, 100])], 'n1')
  await before.attach('t1', on(1))
  await before.redirectDns(5_300)
  const state = kernel.state()

  const after = await open(kernel)
  await after.retain(new Set(['t1']))
  expect(kernel.state()).toEqual(state)
  const done = kernel.done.length
  await after.setTables([table([1, 101])], 'n1')

  expect(kinds(kernel).slice(done)).toEqual(['set-endpoints', 'set-table'])
  expect([...((await kernel.read()).segments[0]?.neighbours.keys() ?? [])]).toEqual([
    '10.0.1.1',
    '10.0.1.101',
  ])
})

test('a restarted daemon keeps the rules for a chosen VXLAN port until it has the tables', async () => {
  const kernel = new SimKernel()
  const before = await open(kernel)
  const { network, ...rest } = table([1, 100])
  await before.setTables([{ ...rest, network: { ...network, dataPathPort: 9_789 } }], 'n1')
  await before.attach('t1', on(1))
  await before.redirectDns(5_300)
  const state = kernel.state()

  await (await open(kernel)).retain(new Set(['t1']))

  expect(kernel.state()).toEqual(state)
})

test('a network of another daemon version is updated in place, and its tasks stay connected', async () => {
  const kernel = new SimKernel()
  const before = await open(kernel)
  await before.setTables([table([1, 100])], 'n1')
  await before.attach('t1', on(1))
  await before.redirectDns(5_300)
  const state = kernel.state()
  kernel.ageSegment('ts-abc1234-net-front')

  const after = await open(kernel)
  await after.retain(new Set(['t1']))
  const done = kernel.done.length
  await after.setTables([table([1, 100])], 'n1')

  expect(kinds(kernel).slice(done)).toEqual(['set-up-segment', 'set-endpoints', 'set-table'])
  expect(kernel.state()).toEqual(state)
})

test('removed parts are restored, and the task keeps its namespace', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.setTables([table([1, 100])], 'n1')
  const { namespace } = await network.attach('t1', on(1))
  const state = kernel.state()

  kernel.flush()
  kernel.dropSegment('ts-abc1234-net-front')
  kernel.dropLink(namespace)
  await network.repair()
  expect(kernel.state()).toEqual(state)

  kernel.flush(namespace)
  for (let round = 0; round < 6; round++) await network.repair()
  expect(kernel.state()).toEqual(state)
  const done = kernel.done.length
  await network.repair()
  expect(kernel.done).toHaveLength(done)
})

test('the tables of a large network are checked in turns, and at once after an examination', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  const small = table([1])
  const others = Array.from({ length: 3.5 * ADDRESSES_PER_READING }, (_, at) => {
    const addresses = [`10.0.${2 + (at >> 7)}.${1 + (at & 127)}`]
    return [`o${at}`, { ...emptyEndpoint, id: `o${at}`, addresses, nodeAddr: '192.0.2.2' }] as const
  })
  await network.setTables([{ ...small, endpoints: new Map([...small.endpoints, ...others]) }], 'n1')
  await network.attach('t1', on(1))
  const state = kernel.state()
  const repairs = async (): Promise<number> => {
    const done = kernel.done.length
    kernel.flush('ts-abc1234-net-front')
    let count = 0
    for (; kernel.done.length === done && count < 10; count++) await network.repair()
    expect([kernel.state(), kernel.done.length]).toEqual([state, done + 1])
    return count
  }
  await repairs()

  expect(await repairs()).toBe(4)
  await network.observe()
  expect(await repairs()).toBe(1)
})

/**
 * A simulated kernel in which reading the network state takes time, so a read can miss concurrent
 * changes.
 */
class SlowKernel extends SimKernel {
  whileReading: () => Promise<unknown> = () => Promise.resolve()

  override async read(): Promise<KernelView> {
    const { links, hostTable } = await super.read()
    await this.whileReading()
    const later = await super.read()
    // Simulate a race in which a task's interface is created while the kernel's state is being
    // read. The returned state lists the task's namespace but not the interface. The namespace then
    // looks like a leftover from a crash.
    const halves = later.links.filter((link) => !links.some(({ taskId }) => taskId === link.taskId))
    const remains = halves.map(({ taskId }) => ({
      kind: 'remove-link' as const,
      link: '',
      namespace: `ts-abc1234-${taskId}`,
    }))
    return { ...later, links, hostTable, remains: [...later.remains, ...remains] }
  }

  override async apply(changes: readonly NetworkChange[]): Promise<readonly FailedChange[]> {
    const failed: FailedChange[] = []
    for (const change of changes) {
      failed.push(...(await super.apply([change])))
      await pass(2)
    }
    return failed
  }
}

async function pass(turns: number): Promise<void> {
  for (let turn = 0; turn < turns; turn++) await undefined
}

test('changes do not wait for a read of the kernel, and removed parts are restored', async () => {
  const kernel = new SlowKernel()
  const network = await open(kernel)
  const { namespace } = await network.attach('t1')
  let count = 0
  kernel.whileReading = () => network.attach(`other${count++}`)

  kernel.dropLink(namespace)
  await network.repair()

  kernel.whileReading = () => Promise.resolve()
  const links = (await kernel.read()).links.map(({ taskId }) => taskId)
  expect(links.toSorted()).toEqual(['other0', 'other1', 't1'])
})

test('reading the kernel during a change has no side effects', async () => {
  const task = fc.integer({ min: 1, max: 4 })
  const step = fc.record({
    kind: fc.constantFrom('attach', 'detach', 'publish', 'tell', 'look'),
    task,
    pause: fc.nat(40),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), async (steps) => {
      const kernel = new SlowKernel()
      kernel.whileReading = () => pass(10)
      const network = await open(kernel, mkdtempSync(join(folder, 'run-')))
      await network.setTables([table([1, 2, 3, 4])], 'n1')
      const wanted = new Set<string>()
      const asked: Promise<unknown>[] = []
      for (const { kind, task, pause } of steps) {
        const id = `t${task}`
        if (kind === 'attach') asked.push(network.attach(id, on(task)))
        if (kind === 'detach') asked.push(network.detach(id))
        if (kind === 'publish') asked.push(network.publish(id, [publishedPort({ backends: [] })]))
        if (kind === 'tell') asked.push(network.setTables([table([1, 2, 3, 4, 100 + task])], 'n1'))
        if (kind === 'look') asked.push(network.repair())
        if (kind === 'attach') wanted.add(id)
        if (kind === 'detach') wanted.delete(id)
        await pass(pause)
      }
      await Promise.all(asked)

      const { links, segmentLinks } = await kernel.read()
      expect(links.map(({ taskId }) => taskId).toSorted()).toEqual([...wanted].toSorted())
      expect([...segmentLinks.keys()].toSorted()).toEqual([...wanted].toSorted())
      const done = kernel.done.length
      for (let round = 0; round < 6; round++) await network.repair()
      expect(kernel.done.slice(done)).toEqual([])
    }),
  )
})

test('conntrack entries of removed UDP backends are flushed once, after all urgent changes', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  const web = { ...emptyNetworkService, id: 'web', name: 'web', virtualIps: ['10.0.1.200'] }
  const serve = (serving: boolean): Promise<void> => {
    const { endpoints, ...rest } = table([1, 2])
    const changed = [...endpoints].map(([id, each]) => {
      return [id, { ...each, serviceId: 'web', serving: serving || id === 't1' }] as const
    })
    const services = new Map([[web.id, web]])
    return network.setTables([{ ...rest, endpoints: new Map(changed), services }], 'n1')
  }
  const countFlushes = (): number =>
    kinds(kernel).filter((kind) => kind === 'flush-backends').length
  await serve(true)
  await network.attach('t1', on(1))

  await serve(false)
  const before = countFlushes()
  network.flushRemovedBackends()
  network.flushRemovedBackends()
  await network.remove()

  expect([before, countFlushes()]).toEqual([0, 1])
})

test('a network that cannot be created fails only its own tasks', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.setTables([table([1]), table([2], 'other')], 'n1')
  kernel.failNext('set-tunnel')

  const attached = [network.attach('t1', on(1)), network.attach('t2', on(2, 'other'))]

  const results = await Promise.allSettled(attached)
  expect(results.map((result) => result.status)).toEqual(['rejected', 'fulfilled'])
  await network.attach('t1', on(1))
  expect((await kernel.read()).segments).toMatchObject([
    { networkId: 'front', tunnel: { vni: 1_048_678 } },
    { networkId: 'other', tunnel: { vni: 1_048_687 } },
  ])
})

test('a new daemon knows which networks a container has joined and left', async () => {
  const id = 'ab'.repeat(32)
  const kernel = new SimKernel()
  const network = await open(kernel)
  const tables = [table([1], 'inside', true), table([2], 'app')]
  await network.setBridges(tables)
  await network.attach(id, [], true)
  kernel.failNext('set-tunnel')
  await expect(network.change(id, on(2, 'app'), false)).rejects.toThrow('set-tunnel')
  const linkOf = async (each: HostNetwork) => (await each.observe()).links[0]
  expect(await linkOf(network)).toMatchObject({ isOnBridge: true, networks: [] })

  await network.change(id, on(1, 'inside'), false)
  const next = await open(kernel)
  expect(await linkOf(next)).toMatchObject({ isConfined: true })
  expect((await linkOf(next))?.isOnBridge ?? false).toBe(false)
  await next.setBridges(tables)
  await next.detach(id)
  await next.attach(id, on(1, 'inside'), true)
  expect(await linkOf(next)).toMatchObject({ isConfined: false, isOnBridge: true })
  const count = kernel.done.length
  await next.repair()
  expect(kernel.done.slice(count).map(({ kind }) => kind)).not.toContain('set-mark')
})

test('chosen addresses are in the neighbor table, and a new daemon repairs their link', async () => {
  const id = 'ab'.repeat(32)
  const settings = { macAddress: '02:00:00:00:00:0a', linkLocalAddresses: ['169.254.1.1'] }
  const kernel = new SimKernel()
  const before = await open(kernel)
  const tables = [table([1, 2], 'app')]
  const readNeighbours = async () =>
    Object.fromEntries((await kernel.read()).segments[0]?.neighbours ?? [])
  await before.setBridges(tables)
  await before.attach('t1', on(1, 'app'))
  const plain = await readNeighbours()
  await before.attach(id, [{ networkId: 'app', addresses: ['10.0.1.2/24'], settings }])

  const after = await open(kernel)
  await after.setBridges(tables)
  kernel.dropSegment('ts-abc1234-net-app')
  await after.repair()

  expect((await kernel.read()).segmentLinks.get(id)).toMatchObject([{ settings }])
  const { macAddress } = settings
  expect(await readNeighbours()).toEqual({
    ...plain,
    '10.0.1.2': macAddress,
    '169.254.1.1': macAddress,
  })
  await after.detach(id)
  expect(await readNeighbours()).toEqual(plain)
})

test('the link to the host keeps its chosen MAC when its alias changes or it is repaired', async () => {
  const id = 'ab'.repeat(32)
  const settings = { macAddress: '02:00:00:00:00:0a', linkLocalAddresses: [] }
  const interfaces = [{ networkId: 'bridge', addresses: [], settings }]
  const kernel = new SimKernel()
  const network = await open(kernel)
  const { namespace } = await network.attach(id, interfaces, true)

  expect((await network.change(id, interfaces, false))?.networks).toEqual([])
  kernel.dropLink(namespace)
  await network.repair()

  expect(kernel.done.filter((change) => 'link' in change)).toMatchObject(
    ['add-link', 'set-mark', 'add-link'].map((kind) => ({ kind, settings })),
  )
})

test('networks of this node are set up although a network of tasks fails', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.setTables([table([1])], 'n1')
  kernel.failNext('set-tunnel')
  const attached = Promise.allSettled([network.attach('t1', on(1))])

  await expect(network.setBridges([table([2], 'app')])).resolves.toBeUndefined()
  expect(await attached).toMatchObject([{ status: 'rejected' }])
})

const onSite = (id: string, configFrom = 'lan-config'): NetworkTable => ({
  network: newNetwork({ id, vni: 0, spec: { driver: 'macvlan', configFrom } }),
  endpoints: new Map(),
  services: new Map(),
})

test('a task on a macvlan network keeps its address after a restart, and a VLAN is removed with its last task', async () => {
  const kernel = new SimKernel()
  const before = await open(kernel)
  await before.setTables([onSite('lan'), table([1])], 'n1')
  const asked = [{ networkId: 'lan', addresses: [] }, ...on(1)]
  const { networks } = await before.attach('t1', asked)
  await before.redirectDns(5_300)
  const state = kernel.state()

  const after = await open(kernel)
  await after.retain(new Set(['t1']))

  expect(networks).toEqual([{ networkId: 'lan', addresses: ['192.168.7.64/24'] }, ...on(1)])
  expect(kernel.table('tsswarm-abc1234')).toContain('udp ip daddr { 172.29.0.2 } snat ip to')
  expect(kernel.state()).toEqual(state)
  expect((await after.attach('t1', asked)).networks).toEqual(networks)
  expect(CONFIGS.map((config) => after.isUsed(config))).toEqual([true, false])
  await after.setTables([onSite('lan')], 'n1')
  const second = await after.attach('t2', [{ networkId: 'lan', addresses: [] }])
  expect(second.networks).toEqual([{ networkId: 'lan', addresses: ['192.168.7.65/24'] }])
  expect((await kernel.read()).linkNames).toEqual(['uplink', 'uplink.7'])
  await after.retain(new Set())
  expect((await kernel.read()).linkNames).toEqual(['uplink'])
})

test('a task on a macvlan network is refused if the node lacks the parent link or the config-only network', async () => {
  const network = await open(new SimKernel())
  await network.setTables([onSite('lan', 'other'), onSite('lost', 'lost-config')], 'n1')

  await expect(network.attach('t1', [{ networkId: 'lan', addresses: [] }])).rejects.toMatchObject({
    retriable: false,
    message: expect.stringContaining('network create --config-only'),
  })
  await expect(network.attach('t1', [{ networkId: 'lost', addresses: [] }])).rejects.toMatchObject({
    retriable: false,
    message: expect.stringContaining('link "gone" is not on this node'),
  })
})

test('links on macvlan networks are restored when their parent is back, without a restart of the task', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.setTables([onSite('lan')], 'n1')
  const { namespace } = await network.attach('t1', [{ networkId: 'lan', addresses: [] }])
  const state = kernel.state()

  kernel.dropLink(namespace)
  await network.repair()
  expect(kernel.state()).toEqual(state)
  kernel.dropParent('uplink.7')
  await network.repair()
  expect(kernel.state()).toEqual(state)
})

test('the sandbox exists from the first ingress port until the last of its tasks has ended, also after a restart', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  const { endpoints, ...rest } = table([1], 'ingress')
  const published = { ...emptyPortConfig, publishedPort: 8_080, targetPort: 80 }
  const ingress = {
    endpoints,
    network: { ...rest.network, spec: { ...emptyNetworkSpec, ingress: true } },
    services: new Map([['web', { ...emptyNetworkService, id: 'web', ports: [published] }]]),
  }

  await network.setTables([ingress], 't1')
  const state = kernel.state()
  const address = network.ingressPorts?.get('ingress-tcp-8080')?.backends[0]
  const next = await open(kernel)
  await next.retain(new Set())

  expect(address).toMatch(/^172/)
  expect(kernel.state()).toEqual(state)
  expect(next.ingressPorts).toBeUndefined()
  await next.setTables([ingress], 't1')
  expect(next.ingressPorts?.get('ingress-tcp-8080')?.backends).toEqual([address])
  expect(kernel.state()).toEqual(state)
  const stopping = { ...emptyEndpoint, id: 't9', serviceId: 'web' }
  const draining = new Map([...endpoints, ['t9', stopping]])
  await next.setTables([{ ...ingress, endpoints: draining, services: new Map() }], 't1')
  expect((await kernel.read()).links).toMatchObject([{ address }])
  await next.setTables([{ ...ingress, services: new Map() }], 't1')
  expect((await kernel.read()).links).toEqual([])
})

test('the doctor’s test network exists during an examination, beside the others', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  await network.setTables([table([2, 102])], 'n1')
  await network.attach('t2', on(2))
  const before = kernel.state()
  const probe = table([5, 105], 'doctor', true)

  const namespace = await network.openProbe(probe, {
    networkId: 'doctor',
    addresses: ['10.0.1.5/24'],
  })
  const second = network.openProbe(probe, { networkId: 'doctor', addresses: ['10.0.1.5/24'] })

  expect(namespace).toBe('ts-abc1234-doctor')
  await expect(second).rejects.toThrow('another examination of this node is running')
  expect((await network.observe()).view.segments.map(({ networkId }) => networkId)).toEqual([
    ...['front', 'doctor'],
  ])
  expect(network.listDnsClients().map(({ taskId }) => taskId)).toEqual(['t2'])
  await network.closeProbe()
  expect(kernel.state()).toEqual(before)
})

test('a task on a node without an address does not prevent others from starting', async () => {
  const kernel = new SimKernel()
  const network = await open(kernel)
  const gone = { ...emptyEndpoint, id: 't100', addresses: ['10.0.1.100'], nodeAddr: '' }
  const told = table([2, 101])
  const endpoints = new Map([...told.endpoints, ['t100', gone]])

  await network.setTables([{ ...told, endpoints }], 'n1')
  await network.attach('t2', on(2))
  const { namespace } = await network.attach('t3')

  expect(namespace).toBe('ts-abc1234-t3')
  expect(kernel.table('tsswarm-abc1234')).toContain('ip saddr != { 192.0.2.2 } drop')
})

test('links and kernel rules are set up even for unusual tables', async () => {
  await fc.assert(
    fc.property(strangeTables, strangeTables, async (first, second) => {
      const kernel = new SimKernel()
      const network = await open(kernel, mkdtempSync(join(folder, 'strange-')))
      for (const tables of [first, second]) {
        await network.setTables(tables, 'n1')
        await network.attach('t2', on(2))
        for (const [id, port] of network.ingressPorts ?? []) await network.publish(id, [port])
        expect(await network.tryRepair()).toEqual([])
      }
    }),
    { numRuns: 100 },
  )
})
