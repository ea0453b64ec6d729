/**
 * Tests overlay networks on real kernels: connectivity between tasks by address and by name, and
 * isolation.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { defined } from '../../lib/assert.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import {
  call,
  callBlocked,
  callUdp,
  hold,
  ip,
  listen,
  openUdp,
  outputIn,
  sendForged,
  serve,
  serveNames,
  serveUdp,
} from './namespaces.ts'
import { useOverlayHosts } from './overlay-hosts.ts'
import { askFrom, floodWithQuestions, lieToNeighbours, watchArrivals } from './raw-packets.ts'
import { namesOf, restartDaemon } from './told-hosts.ts'
import { disableUfw, enableUfw } from './ufw.ts'

const NET = { prefix: 'tso', number: 250 }
const OUTSIDE = netnsOf(NET, 'net')
const OUTSIDE_ADDRESS = '198.18.250.1'

const { hosts, told, addNetwork, tell, addTasks, addEnds, setServing } = useOverlayHosts(NET)

test('tasks on one network reach each other across hosts over IPv4 and IPv6, and other tasks do not', async () => {
  addNetwork('front')
  addNetwork('back')
  const [first = '', second = '', neighbour = ''] = await addTasks('front', [
    ...([0, 1, 0] as const).map((host, at) => [host, at + 2] as const),
  ])
  const [stranger = ''] = await addTasks('back', [[1, 9]])
  for (const namespace of [second, neighbour]) await serve(namespace, 80)

  expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2')
  expect(await call(first, 'fd09::3', 80)).toBe('fd09::2')
  expect(await call(first, '10.9.0.4', 80)).toBe('10.9.0.2')
  expect(await callBlocked(stranger, '10.9.0.3', 80)).not.toMatch(/^10/)
  expect(ip('-n', first, 'link', 'show', 'eth0')).toContain('mtu 1370')
})

test('nodes with IPv6 addresses use a tunnel over IPv6, which follows address changes', async () => {
  addNetwork('front')
  const [first = '', second = ''] = await addTasks('front', [
    [0, 2],
    [1, 3],
  ])
  await serve(second, 80)
  const addresses = hosts.map((_, at) => `fd99::${at + 1}`)
  for (const [at, { namespace }] of hosts.entries())
    ip('-n', namespace, 'address', 'add', `${addresses[at]}/64`, 'dev', 'eth0', 'nodad')
  for (const { host } of hosts) await host.repairNetwork()

  told.members = told.members.map((member) => {
    const nodeAddr = addresses[hosts.indexOf(member.host)] ?? ''
    return { ...member, endpoint: { ...member.endpoint, nodeAddr } }
  })
  await tell()

  const segment = `ts-${hosts[0]?.paths.hash}-net-front`
  expect(ip('-n', segment, '-details', 'link', 'show', 'vx0')).toContain('local fd99::1 ')
  expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2')
})

test('a virtual IP spreads connections over serving tasks, keeps the caller’s address, and drains stopping tasks', async () => {
  addNetwork('front')
  const [caller = ''] = await addTasks('front', [[0, 2]])
  const servers = await addTasks(
    'front',
    ([0, 1, 2] as const).map((host) => [host, 10 + host] as const),
    'web',
  )
  await Promise.all(servers.map((namespace, at) => serve(namespace, 80, `${at} `)))
  const callWeb = (): Promise<string> => call(caller, '10.9.0.200', 80)
  const seen = new Set<string>()
  for (let time = 0; time < 1_000 && seen.size < 3; time++) seen.add(await callWeb())
  expect([...seen].sort()).toEqual(['0 10.9.0.2', '1 10.9.0.2', '2 10.9.0.2'])

  const [second = [], third = []] = await Promise.all(
    servers.slice(1).map((each) => listen(each, 9)),
  )
  await setServing(['t11'])
  const talk = await hold(caller, '10.9.0.200', 80)
  const send = await openUdp(caller, '10.9.0.200', 9)
  send('before')
  await vi.waitFor(() => expect(second).toEqual(['before']))
  await setServing(['t12'])
  for (let time = 0; time < 5; time++) expect(await callWeb()).toBe('2 10.9.0.2')
  expect(await talk()).toBe('1 10.9.0.2')
  // The kernel keeps sending the client's datagrams to the old task until the conntrack entry is
  // gone, so resend until one reaches the new task.
  await vi.waitFor(() => {
    send('after')
    expect(third).toContain('after')
  })

  await setServing([])
  expect(await callWeb()).toBe('ECONNREFUSED')
})

test('a route that a VPN adds later is added to the subnets that the swarm avoids', async () => {
  const { host, namespace } = defined(hosts[0], 'there are hosts')
  ip('-n', namespace, 'route', 'add', '10.77.0.0/16', 'via', OUTSIDE_ADDRESS)
  onTestFinished(() => void ip('-n', namespace, 'route', 'del', '10.77.0.0/16'))

  await host.repairNetwork()

  expect(host.facts.routes).toContain('10.77.0.0/16')
})

test('a task that calls its own service can reach itself', async () => {
  addNetwork('front')
  const [task = ''] = await addTasks('front', [[0, 2]], 'web')
  await serve(task, 80, 'itself ')

  expect(await call(task, '10.9.0.200', 80)).toBe('itself 10.9.0.1')
})

test('a network accepts packets only from its nodes, not forged ones from tasks or others', async () => {
  addNetwork('front')
  addNetwork('back')
  const [, victim = ''] = await addTasks('front', [
    [0, 2],
    [1, 3],
  ])
  const [attacker = ''] = await addTasks('back', [[0, 9]])
  const received = await listen(victim, 9)

  const { address = '', namespace = '' } = hosts[1] ?? {}
  await sendForged(attacker, address, 'from a task elsewhere')
  const [neighbour = ''] = await addTasks('back', [[1, 8]])
  await sendForged(neighbour, address, 'from a task of the same host')
  await sendForged(OUTSIDE, address, 'from a stranger')
  await sendForged(namespace, address, 'from the host to itself')
  await sendForged(hosts[0]?.namespace ?? '', address, 'from a node of the network')

  await vi.waitFor(() => expect(received).toContain('from a node of the network'))
  expect(received).toEqual(['from a node of the network'])
})

test('an encrypted network refuses unencrypted packets, and outlives the daemon with its keys', async () => {
  addNetwork('front', { options: new Map([['encrypted', '']]) })
  // Another VPN on the second host already uses the default ports, so the swarm must choose other
  // ports there.
  const { namespace: busy = '', host: other } = hosts[1] ?? {}
  for (const port of [51_820, 51_821]) await listen(busy, port)
  const [first = '', second = ''] = await addTasks('front', [
    [0, 2],
    [1, 3],
  ])
  // The test distributes each node's keys to the other nodes, as the managers would in a real
  // cluster.
  told.members = told.members.map((member) => {
    const path = { nodeId: member.host.address, keys: member.host.host.describePaths().keys }
    return { ...member, endpoint: { ...member.endpoint, path } }
  })
  await tell()
  expect(other?.describePaths().keys).toMatchObject([{ port: 51_822 }])
  await serve(second, 80)
  const received = await listen(second, 9)
  await vi.waitFor(async () => expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2'), 60_000)

  const { address = '' } = hosts[1] ?? {}
  await sendForged(hosts[0]?.namespace ?? '', address, 'from a node of the network')
  const send = await openUdp(first, '10.9.0.3', 9)
  send('from a task of the network')

  await vi.waitFor(() => expect(received).toEqual(['from a task of the network']))

  const [here] = hosts
  if (here === undefined) throw new Error('there are three hosts')
  const before = here.host.describePaths().keys
  await restartDaemon(here)
  await here.host.repairNetwork()
  expect(here.host.describePaths().keys).toEqual(before)
  expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2')
})

test('tasks on a host with ufw resolve names, and cannot reach other host ports', async () => {
  const { host, namespace = '' } = hosts[0] ?? {}
  enableUfw(namespace)
  onTestFinished(() => disableUfw(namespace))
  addNetwork('front')
  const [task = ''] = await addTasks('front', [[0, 2]])
  await host?.repairNetwork()
  await serve(namespace, 7_001)

  expect(lookUp(task, 't2')).toContain('10.9.0.2')
  expect(await callBlocked(task, routedLink(task).gateway, 7_001)).toBe('no answer')
})

test('a task on internal networks reaches their tasks, but neither the outside nor its host', async () => {
  addNetwork('inner', { internal: true })
  addNetwork('front')
  const [task = '', other = ''] = await addTasks('inner', [
    [0, 2],
    [1, 3],
  ])
  const [free = ''] = await addTasks('front', [[0, 4]])
  const gateway = ip('-n', free, 'route').match(/default via (\S+)/)?.[1] ?? ''
  await Promise.all([
    serve(other, 80),
    serve(OUTSIDE, 7_000),
    serve(hosts[0]?.namespace ?? '', 7_001),
  ])

  expect(await call(task, '10.9.0.3', 80)).toBe('10.9.0.2')
  expect(await call(task, OUTSIDE_ADDRESS, 7_000)).toBe('ENETUNREACH')
  expect(await callBlocked(task, gateway, 7_001)).toBe('no answer')
  expect(await call(free, OUTSIDE_ADDRESS, 7_000)).toBe(hosts[0]?.address)
  expect(await call(free, gateway, 7_001)).toMatch(/^172\./)
})

test('127.0.0.11 resolves the names of a task’s networks over UDP and TCP', async () => {
  addNetwork('front')
  addNetwork('back')
  const [task = ''] = await addTasks('front', [[0, 2]], 'web')
  const [stranger = ''] = await addTasks('back', [[0, 3]])

  expect(lookUp(task, 'web')).toContain('10.9.0.200')
  expect(lookUp(task, 't2')).toContain('10.9.0.2')
  expect(() => lookUp(stranger, 't2')).toThrow()
  told.members = told.members.map((member) => ({
    ...member,
    endpoint: { ...member.endpoint, hostname: 'Mq-1.shop' },
  }))
  await tell()
  expect(lookUp(task, 'mq-1.shop')).toContain('10.9.0.2')
  // A TCP DNS query for `web`, in hex: a length prefix and the message. The response must end with
  // that service's address.
  const question = '0015000101000001000000000000037765620000010001'
  const script = `require('net').connect(53, '127.0.0.11', function () { this.write('${question}', 'hex') })
    .on('data', (answer) => { console.log(answer.toString('hex')); process.exit() })`
  expect(outputIn(task, process.execPath, '-e', script).trim()).toMatch(/0a0900c8$/)
})

test('a new daemon adopts existing networks, and restores deleted parts', async () => {
  addNetwork('front')
  const [first = '', second = ''] = await addTasks('front', [
    [0, 2],
    [1, 3],
  ])
  await serve(second, 80)
  const host = hosts[0]
  if (host === undefined) throw new Error('there are three hosts')
  const segment = `ts-${host.paths.hash}-net-front`
  const look = (): readonly string[] => [
    ip('-n', segment, 'link'),
    ip('-n', segment, 'neighbour'),
    outputIn(host.namespace, 'nft', 'list', 'ruleset'),
    outputIn(first, 'nft', 'list', 'ruleset'),
  ]
  const before = look()

  await restartDaemon(host)
  await host.host.retain(new Set(['t2']))
  await tell()
  expect(look()).toEqual(before)
  expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2')

  outputIn(host.namespace, 'nft', 'flush', 'ruleset')
  ip('-n', segment, 'link', 'delete', 'vx0')
  await host.host.repairNetwork()
  expect(outputIn(host.namespace, 'nft', 'list', 'ruleset')).toBe(before[2])
  expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2')

  ip('netns', 'delete', segment)
  await vi.waitFor(() => expect(ip('-n', first, 'link')).not.toContain('eth0'))
  await host.host.repairNetwork()
  expect(await call(first, '10.9.0.3', 80)).toBe('10.9.0.2')
})

test('a container that is attached again keeps its network while its old namespace lingers', async () => {
  const host = defined(hosts[0], 'there are hosts')
  addNetwork('front')
  const [old = '', server = ''] = await addTasks('front', [
    [0, 2],
    [1, 3],
  ])
  await serve(server, 80)
  // This process keeps the old namespace and its links alive after the namespace is deleted.
  await serve(old, 80)
  await host.host.detachNetwork('t2')
  told.members = told.members.filter(({ endpoint }) => endpoint.id !== 't2')
  const [task = ''] = await addTasks('front', [[0, 2]])

  await host.host.repairNetwork()

  expect(await call(task, '10.9.0.3', 80)).toBe('10.9.0.2')
})

test('an ingress port leads to tasks on all nodes, from any node', async () => {
  addNetwork('ingress', { ingress: true })
  told.ports = [{ ...emptyPortConfig, publishedPort: 8_080, targetPort: 80 }]
  addEnds('ingress')
  const [first, second, third] = hosts
  if (first === undefined || second === undefined || third === undefined) throw new Error()
  await serve(third.namespace, 8_080, 'of the host ')
  const tasks = await addTasks(
    'ingress',
    [
      [0, 2],
      [1, 3],
    ],
    'web',
  )
  await Promise.all(tasks.map((namespace, at) => serve(namespace, 80, `${at} `)))
  const spread = async (...place: Parameters<typeof call>): Promise<readonly string[]> => {
    const seen = new Set<string>()
    for (let time = 0; time < 40 && seen.size < 2; time++) seen.add(await call(...place))
    return [...seen].sort()
  }

  const atFirst = ['0 10.9.0.101', '1 10.9.0.101']
  expect(await spread(OUTSIDE, first.address, 8_080)).toEqual(atFirst)
  expect(await spread(OUTSIDE, second.address, 8_080)).toEqual(['0 10.9.0.102', '1 10.9.0.102'])
  for (const address of [first.address, '127.0.0.1', '::1'])
    expect(await spread(first.namespace, address, 8_080)).toEqual(atFirst)
  expect(await spread(tasks[0] ?? '', first.address, 8_080)).toEqual(atFirst)
  ip('-n', first.namespace, 'address', 'replace', 'fd99::1/64', 'dev', 'eth0', 'nodad')
  ip('-n', OUTSIDE, 'address', 'replace', 'fd99::77/64', 'dev', 'br0', 'nodad')
  expect(await spread(OUTSIDE, 'fd99::1', 8_080)).toEqual(atFirst)
  // Test an external client whose address falls within the overlay network's subnet.
  ip('-n', OUTSIDE, 'address', 'add', '10.9.0.77/32', 'dev', 'lo')
  ip('-n', first.namespace, 'route', 'add', '10.9.0.77', 'via', OUTSIDE_ADDRESS)
  expect(await spread(OUTSIDE, first.address, 8_080, '10.9.0.77')).toEqual(atFirst)
  ip('-n', first.namespace, 'route', 'delete', '10.9.0.77')
  expect(await call(OUTSIDE, third.address, 8_080)).toBe(`of the host ${OUTSIDE_ADDRESS}`)

  await restartDaemon(first)
  await first.host.retain(new Set(['t2']))
  expect(await call(OUTSIDE, first.address, 8_080)).toMatch(/10\.9\.0\.101$/)
  await setServing([])
  expect(await call(OUTSIDE, first.address, 8_080)).toBe('ECONNREFUSED')
  told.ports = []
  told.members = told.members.filter(({ endpoint }) => endpoint.serviceId === '')
  await tell()
  expect(namesOf(first.paths)).toEqual([
    `ts-${first.paths.hash}-net-ingress`,
    `ts-${first.paths.hash}-t2`,
  ])
})

test('a task that claims another’s address gets none of its traffic', async () => {
  addNetwork('front')
  const [attacker = '', victim = '', near = '', far = ''] = await addTasks('front', [
    ...([0, 0, 0, 1] as const).map((host, at) => [host, at + 2] as const),
  ])
  await serve(victim, 80, 'victim ')
  const addresses = ['10.9.0.3', 'fd09::3']
  const callVictim = (): Promise<readonly string[]> =>
    Promise.all([near, far].flatMap((from) => addresses.map((address) => call(from, address, 80))))
  const answers = [4, 5].flatMap((last) => [`victim 10.9.0.${last}`, `victim fd09::${last}`])
  expect(await callVictim()).toEqual(answers)
  const arrivals = await watchArrivals(attacker, ['eth0', 'eth1'])

  const neighbours = [4, 5].map((last) => ({
    mac: `02:42:0a:09:00:0${last}`,
    addresses: [`10.9.0.${last}`, `fd09::${last}`],
  }))
  const { gateway, hostMac } = routedLink(attacker)
  await Promise.all([
    lieToNeighbours(attacker, { link: 'eth0', victim: addresses, neighbours }),
    lieToNeighbours(attacker, {
      link: 'eth1',
      victim: [routedLink(victim).address, 'fd09::3'],
      neighbours: [{ mac: hostMac, addresses: [gateway, 'fe80::1'] }],
    }),
  ])

  expect(await callVictim()).toEqual(answers)
  expect(lookUp(victim, 't2')).toContain('10.9.0.2')
  await call(near, '10.9.0.2', 80)
  await vi.waitFor(() => expect(arrivals).toContain('10.9.0.2'))
  expect(new Set(arrivals)).toEqual(new Set(['10.9.0.2']))
})

test('a DNS query with a forged source gets no answer', async () => {
  addNetwork('front')
  const [attacker = '', victim = ''] = await addTasks('front', [
    [0, 2],
    [0, 3],
  ])
  const [own, other] = [routedLink(attacker), routedLink(victim)]
  const [atAttacker, atVictim] = await Promise.all(
    [attacker, victim].map((namespace) => watchArrivals(namespace, ['eth1'])),
  )

  await askFrom(attacker, other.address, own.gateway)
  await askFrom(attacker, own.address, own.gateway)
  await askFrom(victim, other.address, other.gateway)

  await vi.waitFor(() => expect(atAttacker).toEqual([own.address]))
  await vi.waitFor(() => expect(atVictim).toEqual([other.address]))
})

test('a task that floods the resolver does not block others', async () => {
  addNetwork('front')
  const [attacker = '', other = ''] = await addTasks('front', [
    [0, 2],
    [0, 3],
  ])
  const { address, gateway } = routedLink(other)
  const answers = await watchArrivals(other, ['eth1'])
  await floodWithQuestions(attacker, '127.0.0.11')

  // Retry, because datagrams can be lost on a busy machine.
  await vi.waitFor(
    async () => {
      await askFrom(other, address, gateway, 20)
      expect(answers.length).toBeGreaterThanOrEqual(20)
    },
    { timeout: 60_000 },
  )
  expect(new Set(answers)).toEqual(new Set([address]))
})

test('a task on only internal networks cannot resolve external names', async () => {
  addNetwork('inner', { internal: true })
  addNetwork('front')
  told.nameServers = new Map(['t2', 't3'].map((id) => [id, [OUTSIDE_ADDRESS]]))
  await serveNames(OUTSIDE)
  const [task = ''] = await addTasks('inner', [[0, 2]])
  const [free = ''] = await addTasks('front', [[0, 3]])

  expect(lookUp(free, 'example.com')).toContain('192.0.2.7')
  expect(() => lookUp(task, 'example.com')).toThrow()
  expect(lookUp(task, 't2')).toContain('10.9.0.2')
})

test('a UDP port is published over IPv4 and IPv6, in both modes', async () => {
  addNetwork('ingress', { ingress: true })
  const [first] = hosts
  if (first === undefined) throw new Error('there are three hosts')
  told.ports = [{ ...emptyPortConfig, protocol: 'udp', publishedPort: 5_300, targetPort: 53 }]
  addEnds('ingress')
  const [task = ''] = await addTasks('ingress', [[0, 2]], 'web')
  await serveUdp(task, 53)
  const { address, gateway } = routedLink(task)
  const port = {
    ...emptyPortConfig,
    protocol: 'udp',
    publishedPort: 5_301,
    targetPort: 53,
  } as const
  await first.host.openPorts('t2', { address, ports: [port] })
  ip('-n', first.namespace, 'address', 'replace', 'fd99::1/64', 'dev', 'eth0', 'nodad')
  ip('-n', OUTSIDE, 'address', 'replace', 'fd99::77/64', 'dev', 'br0', 'nodad')

  const callAll = (published: number): Promise<readonly string[]> =>
    Promise.all([
      ...[first.address, 'fd99::1'].map((to) => callUdp(OUTSIDE, to, published)),
      ...['127.0.0.1', '::1'].map((to) => callUdp(first.namespace, to, published)),
    ])
  expect(await callAll(5_300)).toEqual(Array.from({ length: 4 }, () => '10.9.0.101'))
  expect(await callAll(5_301)).toEqual([OUTSIDE_ADDRESS, gateway, gateway, gateway])
})

function lookUp(namespace: string, name: string): string {
  return outputIn(namespace, 'busybox', 'nslookup', name, '127.0.0.11')
}

/**
 * Returns the addresses on the link between a task and its host. This link is always the task's
 * last interface, which is eth1 here.
 */
function routedLink(namespace: string): {
  readonly address: string
  readonly gateway: string
  readonly hostMac: string
} {
  const address = ip('-n', namespace, '-4', 'address', 'show', 'eth1').match(/inet ([\d.]+)/)?.[1]
  const neighbour = ip('-n', namespace, 'neighbour', 'show', 'dev', 'eth1', 'nud', 'permanent')
  const [gateway = '', , hostMac = ''] = neighbour.split(/\s+/)
  return { address: address ?? '', gateway, hostMac }
}
