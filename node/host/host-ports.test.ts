/**
 * Tests published ports: the host addresses on which they listen, and the cases in which they are
 * refused. The kernel is simulated. The daemon's helper process (the keeper) is replaced by a fake
 * that only records requests.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { type Log, silentLog } from '../../lib/log.ts'
import { emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { network as newNetwork, publishedPort } from '../../test/build.ts'
import { SimKernel } from '../../test/sim/kernel.ts'
import type { TaskPorts } from '../keeper/protocol.ts'
import { type HostNetwork, openHostNetwork } from './host-network.ts'
import { HostPorts, type HostPortsOptions } from './host-ports.ts'
import { IngressPorts } from './ingress-ports.ts'

let folder = ''
let kernel: SimKernel
let network: HostNetwork
let ports: HostPorts
let ingressPorts: IngressPorts
/** The ports that are open in the fake keeper, which stands in for the daemon's helper process. */
const held = new Map<string, TaskPorts>()
const said: string[] = []
let exitCode = 0
/** Ports in use by another program, each with its line of `ss` output. */
const taken = new Map<number, string>()

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-'))
  kernel = new SimKernel()
  network = await openHostNetwork({
    kernel,
    hash: 'abc1234',
    stateDirectory: folder,
    published: new Map(),
    openResolver: () => Promise.resolve(5_300),
    findConfig: () => undefined,
  })
  held.clear()
  said.length = 0
  exitCode = 0
  taken.clear()
  const keeper: HostPortsOptions['keeper'] = {
    openPorts: (request) => {
      const wanted = request.ports.find(({ publishedPort }) => taken.has(publishedPort))
      if (wanted !== undefined)
        return Promise.reject(
          new SwarmError(
            'already-exists',
            `port ${wanted.publishedPort}/tcp is in use on this node`,
          ),
        )
      held.set(request.taskId, request)
      return Promise.resolve(request.ports)
    },
    closePorts: (taskId) => {
      held.delete(taskId)
      return Promise.resolve()
    },
    run: (argv) => {
      const stdout = argv[0] === 'ss' ? [...taken.values()].join('\n') : ''
      return Promise.resolve({ exitCode, stdout, stderr: '' })
    },
  }
  const note = (_facts: unknown, message?: string): void => void said.push(message ?? '')
  const log: Log = { ...silentLog, info: note, warn: note }
  ports = new HostPorts({ keeper, network, refusedPorts: new Map([['22/tcp', 'ssh']]), log })
  ingressPorts = new IngressPorts({ keeper, network, ports, log })
})

afterEach(() => {
  rmSync(folder, { recursive: true })
})

/**
 * Publishes a port of a service through the ingress network. The service has one task, which runs
 * on this node (`n1`).
 */
async function publish(part: Partial<PortConfig>): Promise<void> {
  const config = { ...emptyPortConfig, publishedPort: 8_080, targetPort: 80, ...part }
  const endpoints = [
    { ...emptyEndpoint, id: 'n1', addresses: ['10.0.0.2'] },
    { ...emptyEndpoint, id: 't1', addresses: ['10.0.0.3'], serviceId: 'web', serving: true },
  ]
  const table = {
    network: newNetwork({ id: 'ingress', spec: { ingress: true } }),
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map([['web', { ...emptyNetworkService, id: 'web', ports: [config] }]]),
  }
  await network.setTables([table], 'n1')
  await ingressPorts.reconcile()
}

async function setAddresses(...addresses: readonly string[]): Promise<void> {
  kernel.linkAddresses.set('eth1', addresses)
  await network.repair()
  await ports.followAddresses()
  await ingressPorts.reconcile()
}

const openOn = (id: string) => held.get(id)?.ports[0]?.openOn

test('a port of an interface is open on its addresses, and a missing address is logged once', async () => {
  await publish({ interface: 'eth1' })
  await ingressPorts.reconcile()
  expect(held.size).toBe(0)
  expect(said).toEqual(['port not published on this node, which has no such address'])

  await setAddresses('192.0.2.7')
  expect(openOn('ingress-tcp-8080')).toEqual(['192.0.2.7'])
  expect(kernel.table('tsswarm-abc1234')).toContain('ip daddr { 192.0.2.7 } tcp dport 8080 dnat')
  await setAddresses('192.0.2.8')
  expect(openOn('ingress-tcp-8080')).toEqual(['192.0.2.8'])
  await setAddresses()
  expect(held.size).toBe(0)
  expect(kernel.table('tsswarm-abc1234')).not.toContain('8080')
})

test('private ports that the previous release has opened to everybody get their rules', async () => {
  await publish({})
  const port = publishedPort({ publishedPort: 5_432, targetPort: 5_432 })
  await ports.open('t1', [{ ...port, publishedPort: 81 }, port])

  await publish({ isPrivate: true })
  await ports.makePrivate(new Map([['t1', [false, true]]]))

  const guarded = kernel
    .table('tsswarm-abc1234')
    ?.match(/\d+(?= fib daddr type local jump private)/g)
  expect(guarded).toEqual(['5432', '8080'])
  expect(held.get('t1')?.ports.map((each) => each.isPrivate)).toEqual([undefined, true])
})

test('a port in use by another program is reported with that program until it is free', async () => {
  const onChange = vi.fn()
  ingressPorts.watch(onChange)
  taken.set(8_080, 'tcp LISTEN 0 9 *:8080 *:* users:(("httpd",pid=77,fd=3))')
  await publish({})
  await ingressPorts.reconcile()

  expect(ingressPorts.closed).toEqual([
    { protocol: 'tcp', publishedPort: 8_080, reason: 'httpd (pid 77) uses it' },
  ])
  expect(onChange).toHaveBeenCalledTimes(1)

  taken.clear()
  await ingressPorts.reconcile()
  expect(ingressPorts.closed).toEqual([])
  expect(onChange).toHaveBeenCalledTimes(2)
})

test('if tasks must see client addresses, a port leads only to local tasks, and is refused without any', async () => {
  await publish({ preserveSource: true })
  expect(held.get('ingress-tcp-8080')?.backends).toEqual([])
  expect(kernel.table('tsswarm-abc1234')).toContain('    tcp dport 8080 ct state new jump refuse')

  const { address } = await network.attach('t1')
  await ingressPorts.reconcile()

  expect(held.get('ingress-tcp-8080')?.backends).toEqual([address])
  expect(kernel.table('tsswarm-abc1234')).toContain(`tcp . 8080 : ${address} . 80`)
})

test('ports of tasks follow the addresses of their interface', async () => {
  await setAddresses('192.0.2.7')
  await ports.open('t1', [publishedPort({ hostInterface: 'eth1', openOn: ['192.0.2.7'] })])

  await setAddresses('192.0.2.7', '192.0.2.8')
  expect(openOn('t1')).toEqual(['192.0.2.7', '192.0.2.8'])
  await setAddresses()
  expect(openOn('t1')).toEqual([])
  await ports.close('t1')
  await setAddresses('192.0.2.7')
  expect(held.size).toBe(0)
})

test('ports that the node needs are refused, and so is SCTP if the kernel does not track it', async () => {
  const sctp = publishedPort({ protocol: 'sctp' })
  await ports.open('t1', [sctp])
  exitCode = 1

  await expect(ports.open('t2', [publishedPort({ publishedPort: 22 })])).rejects.toThrow(
    'port 22/tcp belongs to ssh on this node',
  )
  await expect(ports.open('t2', [sctp])).rejects.toThrow(
    'its kernel does not track sctp connections',
  )
  expect([...held.keys()]).toEqual(['t1'])
})

test('a range gets its first free port', async () => {
  const from = (first: number, openOn?: readonly string[]) =>
    publishedPort({ publishedPort: first, openOn })
  const open = async (...args: Parameters<HostPorts['open']>) =>
    (await ports.open(...args)).map((port) => port.publishedPort)
  taken.set(21, '')
  await open('t1', [from(23, ['192.0.2.7'])])

  // Another program uses port 21, the node needs port 22 itself, and a task uses port 23.
  const wanted = [from(21), from(21), from(24)]
  expect(await open('t2', wanted, [30, 30, 0])).toEqual([25, 26, 24])
  expect(await open('t2', wanted, [30, 30, 0])).toEqual([25, 26, 24])
  expect(await open('t3', [from(21, ['192.0.2.8'])], [30])).toEqual([23])
  await expect(open('t4', [from(21)], [26])).rejects.toThrow('21-26/tcp has no free port')
  await expect(open('t4', [from(40), from(21)], [50, 0])).rejects.toThrow('port 21/tcp is in use')
  expect([...held.keys()]).toEqual(['t1', 't2', 't3'])
})
