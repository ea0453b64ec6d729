/**
 * Probes other nodes from the network namespace of the WireGuard tunnels (`wireguard-probe.ts`).
 *
 * Usage: `node wireguard-probe-worker.ts SOCKET NAMESPACE`. The worker connects to the daemon's
 * socket and reads lines of the form `NODE_COUNT NODE=TUNNEL_ADDRESS…`. Whenever the unreachable
 * nodes change, it writes them in one line. It exits when the connection closes.
 */
import { statSync } from 'node:fs'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { ClosedPortProbe } from './closed-port-probe.ts'

const NAMESPACE_CHECK_MS = 1_000

const [socketPath = '', namespace = ''] = process.argv.slice(2)
const daemon = connect(socketPath).on('close', () => process.exit())
const probe: ClosedPortProbe = new ClosedPortProbe({
  mayBeFiltered: false,
  onChange: () => daemon.write(`${[...probe.unreachable].join(' ')}\n`),
})

createInterface(daemon).on('line', (line) => {
  const [nodeCount, ...peers] = line.split(' ')
  const targets = peers.map((peer): [string, string] => {
    const [node = '', address = ''] = peer.split('=')
    return [node, address]
  })
  probe.setPeers(new Map(targets), Number(nodeCount))
})

// A process keeps a deleted namespace alive, with its tunnels and their UDP ports.
setInterval(() => {
  const named = statSync(`/run/netns/${namespace}`, { throwIfNoEntry: false })
  if (named?.ino !== statSync('/proc/self/ns/net').ino) process.exit()
}, NAMESPACE_CHECK_MS)
