/**
 * Tests published ports on real kernels: the client address that tasks see, the addresses that
 * ports are bound to, and SCTP.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, onTestFinished, test, vi } from 'vitest'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { call, hold, ip, listen, openUdp, outputIn, serve } from './namespaces.ts'
import { useOverlayHosts } from './overlay-hosts.ts'
import { callSctp, serveSctp } from './sctp.ts'
import { namesOf, restartDaemon, type ToldHost } from './told-hosts.ts'

const NET = { prefix: 'tsp', number: 246 }
const OUTSIDE = netnsOf(NET, 'net')
const OUTSIDE_ADDRESS = '198.18.246.1'

const { hosts, told, addNetwork, tell, addTasks, addEnds, setServing } = useOverlayHosts(NET)

const port = (part: Partial<PortConfig>): PortConfig => ({
  ...emptyPortConfig,
  publishedPort: 8_080,
  targetPort: 80,
  ...part,
})

function threeHosts(): readonly [ToldHost, ToldHost, ToldHost] {
  const [first, second, third] = hosts
  if (first === undefined || second === undefined || third === undefined) throw new Error()
  return [first, second, third]
}

/**
 * Calls a server up to 30 times, until it has seen `count` distinct replies. Returns those replies.
 */
async function spread(
  count: number,
  ...place: Parameters<typeof call>
): Promise<readonly string[]> {
  const seen = new Set<string>()
  for (let time = 0; time < 30 && seen.size < count; time++) seen.add(await call(...place))
  return [...seen].sort()
}

test('tasks see the caller’s address: each node forwards to its own serving tasks only', async () => {
  const [first, second, third] = threeHosts()
  addNetwork('ingress', { ingress: true })
  told.ports = [port({ preserveSource: true })]
  const places = [0, 0, 1].map((host, at) => [host, at + 2] as const)
  const tasks = await addTasks('ingress', places, 'web')
  await Promise.all(tasks.map((namespace, at) => serve(namespace, 80, `${at} `)))
  await setServing(['t2', 't3', 't4'])

  const seen = [`0 ${OUTSIDE_ADDRESS}`, `1 ${OUTSIDE_ADDRESS}`]
  expect(await spread(2, OUTSIDE, first.address, 8_080)).toEqual(seen)
  expect(await call(OUTSIDE, second.address, 8_080)).toBe(`2 ${OUTSIDE_ADDRESS}`)
  expect(await call(OUTSIDE, third.address, 8_080)).toBe('ECONNREFUSED')
  expect(await call(second.namespace, second.address, 8_080)).toBe(`2 ${second.address}`)
  expect(namesOf(first.paths)).not.toContain(`ts-${first.paths.hash}-ingress`)

  // External IPv6 connections must be refused. Accepting them would require a proxy, which would
  // hide the client's address from the task.
  ip('-n', second.namespace, 'address', 'add', 'fd97::2/64', 'dev', 'eth0', 'nodad')
  ip('-n', OUTSIDE, 'address', 'add', 'fd97::1/64', 'dev', 'br0', 'nodad')
  expect(await call(OUTSIDE, 'fd97::2', 8_080)).toBe('ECONNREFUSED')
  for (const address of ['127.0.0.1', '::1', 'fd97::2'])
    expect(await call(second.namespace, address, 8_080)).toMatch(/^2 172\./)

  await restartDaemon(first)
  await first.host.retain(new Set(['t2', 't3']))
  expect(await spread(2, OUTSIDE, first.address, 8_080)).toEqual(seen)
  await setServing(['t3'])
  expect(await spread(2, OUTSIDE, first.address, 8_080)).toEqual(seen.slice(1))
  for (const address of [second.address, '127.0.0.1', '::1'])
    expect(await call(second.namespace, address, 8_080)).toBe('ECONNREFUSED')
})

test('UDP callers reach another task when theirs stops serving', async () => {
  const [first] = threeHosts()
  addNetwork('ingress', { ingress: true })
  told.ports = [port({ preserveSource: true, protocol: 'udp', targetPort: 9 })]
  const [one = '', other = ''] = await addTasks(
    'ingress',
    [
      [0, 2],
      [0, 3],
    ],
    'web',
  )
  const [before, after] = await Promise.all([listen(one, 9), listen(other, 9)])
  await setServing(['t2'])
  const send = await openUdp(OUTSIDE, first.address, 8_080)

  send('before')
  await expect.poll(() => before).toEqual(['before'])
  await setServing(['t2', 't3'])
  await setServing(['t3'])

  // The kernel keeps sending the client's datagrams to the old task until the conntrack entry is
  // gone, so resend until one reaches the new task.
  const arrived = (): readonly string[] => {
    send('after')
    return after
  }
  await expect.poll(arrived).toContain('after')
})

test('a UDP sender of an ingress port follows its tasks and its target port', async () => {
  const [first] = threeHosts()
  addNetwork('ingress', { ingress: true })
  addEnds('ingress')
  told.ports = [port({ protocol: 'udp', targetPort: 9 })]
  const [one = '', other = ''] = await addTasks(
    'ingress',
    [
      [1, 2],
      [2, 3],
    ],
    'web',
  )
  const [atOne, atOther, atTen] = await Promise.all([
    listen(one, 9),
    listen(other, 9),
    listen(one, 10),
  ])
  await setServing([])
  const send = await openUdp(OUTSIDE, first.address, 8_080)
  const sendUntil = (text: string, read: () => unknown): Promise<void> =>
    vi.waitFor(() => {
      send(text)
      expect(String(read())).toContain(text)
    })
  const sandbox = `ts-${first.paths.hash}-ingress`
  await sendUntil('dport=8080', () => outputIn(sandbox, 'sh', '-c', 'conntrack -L 2>&1'))

  await setServing(['t2'])
  await sendUntil('first task', () => atOne)

  await setServing(['t2', 't3'])
  await setServing(['t3'])
  await sendUntil('remaining task', () => atOther)

  await restartDaemon(first)
  await setServing(['t2'])
  await sendUntil('new daemon', () => atOne)

  told.ports = [port({ protocol: 'udp', targetPort: 10 })]
  await tell()
  await sendUntil('new port', () => atTen)
})

test('connections outlive the last ingress port, and are reset when their task is gone', async () => {
  const [first] = threeHosts()
  addNetwork('ingress', { ingress: true })
  addEnds('ingress')
  told.ports = [port({})]
  const [task = ''] = await addTasks(
    'ingress',
    [
      [1, 2],
      [2, 3],
    ],
    'web',
  )
  await serve(task, 80)
  await setServing(['t2'])
  const outside = await hold(OUTSIDE, first.address, 8_080)
  const loopback = await hold(first.namespace, '127.0.0.1', 8_080)

  told.ports = []
  await setServing([])
  expect(await call(OUTSIDE, first.address, 8_080)).toBe('ECONNREFUSED')
  expect([await loopback(), await outside()]).toEqual(['10.9.0.101', '10.9.0.101'])

  told.members = told.members.filter(({ endpoint }) => endpoint.id !== 't2')
  await tell()
  expect(await outside()).toBe('ECONNRESET')
})

test('a port for an address or interface is open only there, and follows changes', async () => {
  const [first, second] = threeHosts()
  addNetwork('ingress', { ingress: true })
  addEnds('ingress')
  told.ports = [
    port({ address: '198.18.246.21' }),
    port({ interface: 'vip0', publishedPort: 8_081 }),
    port({ address: 'FD97:0::21', publishedPort: 8_082 }),
  ]
  const [task = ''] = await addTasks('ingress', [[1, 2]], 'web')
  await serve(task, 80)
  const callAll = (): Promise<readonly string[]> =>
    Promise.all([
      ...['198.18.246.21', first.address].map((address) => call(OUTSIDE, address, 8_080)),
      ...['198.18.246.31', '198.18.246.32'].map((address) => call(OUTSIDE, address, 8_081)),
      call(first.namespace, 'fd97::21', 8_082),
    ])
  const change = async (...words: readonly string[]): Promise<void> => {
    ip('-n', first.namespace, 'address', ...words)
    await first.host.repairNetwork()
  }
  expect(await call(OUTSIDE, first.address, 8_080)).toBe('ECONNREFUSED')

  ip('-n', first.namespace, 'link', 'add', 'vip0', 'type', 'bridge')
  ip('-n', first.namespace, 'link', 'set', 'vip0', 'up')
  for (const address of ['198.18.246.21/32', '198.18.246.32/32'])
    ip('-n', first.namespace, 'address', 'add', address, 'dev', 'eth0')
  ip('-n', first.namespace, 'address', 'add', 'fd97::21/128', 'dev', 'eth0', 'nodad')
  await change('add', '198.18.246.31/32', 'dev', 'vip0')
  const [open, closed] = ['10.9.0.101', 'ECONNREFUSED']
  expect(await callAll()).toEqual([open, closed, open, closed, open])
  expect(await call(first.namespace, '198.18.246.21', 8_080)).toBe(open)
  expect(await call(OUTSIDE, second.address, 8_080)).toBe(closed)

  ip('-n', first.namespace, 'address', 'delete', '198.18.246.32/32', 'dev', 'eth0')
  ip('-n', first.namespace, 'address', 'add', '198.18.246.32/32', 'dev', 'vip0')
  await change('delete', '198.18.246.21/32', 'dev', 'eth0')
  expect((await callAll()).slice(1)).toEqual([closed, open, open, open])
  ip('-n', first.namespace, 'link', 'delete', 'vip0')
})

test('a program on a loopback address keeps it, and the port opens on the other addresses', async () => {
  const [first] = threeHosts()
  const answer =
    'require("net").createServer((s) => s.end("stub")).listen(53, "127.0.0.53", console.log)'
  const stub = spawn('ip', ['netns', 'exec', first.namespace, process.execPath, '-e', answer])
  onTestFinished(() => void stub.kill())
  await once(stub.stdout, 'data')
  // The host still knows the addresses that an earlier test has removed.
  await first.host.repairNetwork()
  addNetwork('ingress', { ingress: true })
  addEnds('ingress')
  told.ports = [port({ publishedPort: 53 })]
  const [task = ''] = await addTasks('ingress', [[1, 2]], 'web')
  await serve(task, 80)

  await setServing(['t2'])

  expect(await call(OUTSIDE, first.address, 53)).toBe('10.9.0.101')
  expect(await call(first.namespace, '127.0.0.53', 53)).toBe('stub')
})

test('in mode host a port is refused if the node lacks the address, and follows an interface', async () => {
  const [first] = threeHosts()
  const { netnsPath = '', address = '' } = await first.host.attachNetwork('t1', {
    mode: 'link',
    hostname: 't1',
    networks: [],
  })
  await serve(netnsPath.split('/').at(-1) ?? '', 80)
  const open = (part: Partial<PortConfig>) =>
    first.host.openPorts('t1', { address, ports: [port({ publishMode: 'host', ...part })] })

  await expect(open({ address: '198.18.246.41' })).rejects.toThrow(
    'port 80/tcp is published on address 198.18.246.41, which this node does not have',
  )
  await expect(open({ interface: 'vip1' })).rejects.toThrow(
    'interface "vip1", which has no address',
  )
  // Add the address to the host. Publishing the port on that address must now succeed.
  ip('-n', first.namespace, 'address', 'add', '198.18.246.41/32', 'dev', 'eth0')
  await open({ address: '198.18.246.41' })
  expect(await call(OUTSIDE, '198.18.246.41', 8_080)).toBe(OUTSIDE_ADDRESS)
  expect(await call(OUTSIDE, first.address, 8_080)).toBe('ECONNREFUSED')
  await first.host.closePorts('t1')

  await open({ interface: 'eth0' })
  expect(await call(OUTSIDE, first.address, 8_080)).toBe(OUTSIDE_ADDRESS)
  ip('-n', first.namespace, 'address', 'add', '198.18.246.42/32', 'dev', 'eth0')
  await first.host.repairNetwork()
  expect(await call(OUTSIDE, '198.18.246.42', 8_080)).toBe(OUTSIDE_ADDRESS)
})

test('sctp works in both directions and in both modes', async () => {
  const [first, second] = threeHosts()
  addNetwork('ingress', { ingress: true })
  addEnds('ingress')
  const sctp = port({ protocol: 'sctp', publishedPort: 5_000, targetPort: 50 })
  told.ports = [sctp, { ...sctp, publishedPort: 5_001, preserveSource: true }]
  const [task = ''] = await addTasks('ingress', [[1, 2]], 'web')
  await serveSctp(task, 50)
  await tell()
  const address = ip('-n', task, '-4', '-brief', 'address', 'show', 'eth1').match(/172[\d.]+/)?.[0]
  const ports = [{ ...sctp, publishedPort: 5_002, publishMode: 'host' as const }]
  await second.host.openPorts('t2', { address: address ?? '', ports })

  expect(await callSctp(OUTSIDE, first.address, 5_000)).toBe('10.9.0.101')
  expect(await callSctp(OUTSIDE, second.address, 5_001)).toBe(OUTSIDE_ADDRESS)
  expect(await callSctp(OUTSIDE, second.address, 5_002)).toBe(OUTSIDE_ADDRESS)
  expect(await callSctp(OUTSIDE, first.address, 5_001, 1)).toBe('no answer')
})
