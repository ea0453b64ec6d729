/**
 * Finds out whether tasks can use networks on this host. It sets up a task on an overlay network
 * with a virtual IP and a published port, with the daemon's own code, and connects through both. If
 * anything fails, it prints the reason and exits with status 1.
 *
 * `node/keeper/probe.ts` runs this program in new network and mount namespaces. The test therefore
 * cannot disturb the host, and the kernel removes all of it when the program exits.
 */
import { inNamespace } from '../../engine/network/command.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { messageOf } from '../../lib/errors.ts'
import { emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyNetwork } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, emptyNetworkSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { runOrThrow } from '../keeper/client/command-failure.ts'
import type { HostCommands } from '../keeper/client/keeper-client.ts'
import { CommandRunner } from '../keeper/command-runner.ts'
import { writeSysctl } from '../keeper/sysctl.ts'
import { openHostNetwork } from './host-network.ts'
import { newKernel } from './kernel.ts'

const HASH = 'test'
/** The caller ends the whole test before a command reaches this limit. */
const COMMAND_TIMEOUT_MS = 600_000
const CONNECT_TIMEOUT_MS = 20_000
const [TASK_ADDRESS, VIRTUAL_IP, PORT, PUBLISHED_PORT] = ['198.18.0.2', '198.18.0.3', 80, 8080]

/** Listens in the task's namespace, and connects to itself at each `HOST:PORT` of its arguments. */
const TASK_PROGRAM = `
const net = require('node:net')
const reach = (place) => new Promise((resolve) => {
  const fail = (why) => { console.log(place, why); process.exit() }
  const [host, port] = place.split(':')
  net.connect(port, host, resolve)
    .on('error', (error) => fail('fails with ' + error.code))
    .setTimeout(${CONNECT_TIMEOUT_MS}, () => fail('gets no answer'))
})
net.createServer().listen(${PORT}, '0.0.0.0', () =>
  Promise.all(process.argv.slice(1).map(reach)).then(() => process.exit()))
`

const runner = new CommandRunner()
let commandCount = 0
const commands: HostCommands = {
  run: (argv, { input = '' } = {}) => {
    const key = String(commandCount++)
    return runner.run({ kind: 'run', key, argv, input, timeoutMs: COMMAND_TIMEOUT_MS })
  },
  writeSysctl: async (path, value) => writeSysctl(path, value),
}

try {
  await testNetwork(process.argv[2] ?? '')
  process.exit(0)
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`)
  process.exit(1)
}

async function testNetwork(stateDirectory: string): Promise<void> {
  await runOrThrow(commands, ['ip', 'link', 'set', 'lo', 'up'])
  const network = await openHostNetwork({
    kernel: newKernel(commands, HASH),
    hash: HASH,
    stateDirectory,
    published: new Map(),
    openResolver: async () => 53,
    findConfig: () => undefined,
  })
  // These calls run together, so that they share one round of commands.
  const [, , { namespace }] = await Promise.all([
    network.setTables([newTable()], 'node'),
    network.redirectDns(53),
    network.attach('task', [{ networkId: 'overlay', addresses: [`${TASK_ADDRESS}/24`] }]),
    ...[...(network.ingressPorts ?? [])].map(([id, port]) => network.publish(id, [port])),
  ])
  const places = [`${VIRTUAL_IP}:${PORT}`, `${network.gateway}:${PUBLISHED_PORT}`]
  const task = [...inNamespace(namespace), process.execPath, '--eval', TASK_PROGRAM, ...places]
  const [place, ...why] = (await runOrThrow(commands, task)).trim().split(' ')
  if (place === '') return
  const way = place === places[0] ? 'a virtual IP' : 'a published port'
  throw new Error(`a connection through ${way} ${why.join(' ')}`)
}

/** Returns what managers would send for an ingress network with one service and two nodes. */
function newTable(): NetworkTable {
  const endpoint = { ...emptyEndpoint, nodeAddr: '192.0.2.1' }
  const endpoints = [
    { ...endpoint, id: 'task', addresses: [TASK_ADDRESS], serviceId: 'web', serving: true },
    { ...endpoint, id: 'node', addresses: ['198.18.0.4'] },
    { ...endpoint, id: 'peer', addresses: ['198.18.0.5'], nodeAddr: '192.0.2.2' },
  ]
  const ports = [{ ...emptyPortConfig, publishedPort: PUBLISHED_PORT, targetPort: PORT }]
  const web = { ...emptyNetworkService, id: 'web', virtualIps: [VIRTUAL_IP], ports }
  return {
    network: {
      ...emptyNetwork,
      id: 'overlay',
      spec: { ...emptyNetworkSpec, ingress: true },
      vni: 1,
      mtu: 1_450,
      ipam: [{ ...emptyIpamConfig, subnet: '198.18.0.0/24', gateway: '198.18.0.1' }],
    },
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map([[web.id, web]]),
  }
}
