/**
 * Replays a transcript (a recorded session of the docker CLI) against tsswarm. The production API
 * runs on a TestBackend that mirrors the recorded swarm, with two nodes and an ingress network.
 * Output values that change between runs are masked, as in the recording. Each reply is checked
 * against Docker's API definition.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { digestOf } from '../../node/io/certificate.ts'
import { newSigner } from '../../node/io/signer.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { ApiClient, type Reply } from '../api-client.ts'
import { TestBackend, WALL_MS } from '../backend.ts'
import { cluster, network, node, type World } from '../build.ts'
import { type Client, openShell } from './client.ts'
import { newOutput, type Output, type Step } from './transcript.ts'

const VERSION = '0.1.0'
const ALPHA = 'alpha'.padEnd(25, '0')
const BETA = 'beta'.padEnd(25, '0')
const ADDRESS = '10.90.0.1'
const ROOT = await newSigner().createRoot(WALL_MS)

const WORLD: World = {
  clusters: [
    cluster({
      id: 'cluster'.padEnd(25, '0'),
      rootCa: {
        ...ROOT,
        digest: digestOf(ROOT.certificatePem),
        workerToken: 'SWMTKN-1-root-worker',
        managerToken: 'SWMTKN-1-root-manager',
      },
    }),
  ],
  nodes: [
    node({
      id: ALPHA,
      description: { hostname: 'alpha', trustRootPem: ROOT.certificatePem },
      spec: { role: 'manager' },
      status: { addr: ADDRESS },
      member: { raftId: 1, nodeId: ALPHA, addr: `${ADDRESS}:2377` },
    }),
    node({
      id: BETA,
      description: { hostname: 'beta', trustRootPem: ROOT.certificatePem },
      status: { addr: '10.90.0.2' },
    }),
  ],
  networks: [
    network({
      id: 'ingress'.padEnd(25, '0'),
      spec: { annotations: { name: 'ingress' }, ingress: true },
      ipam: [{ ...emptyIpamConfig, subnet: '10.0.0.0/24', gateway: '10.0.0.1' }],
    }),
  ],
}

export type Replay = {
  readonly outputs: readonly Output[]
  /** Descriptions of all replies that violated Docker's API definition. */
  readonly faults: readonly string[]
}

/**
 * Runs a transcript's commands against a new swarm. By default, the client uses the same API
 * version as the recording.
 */
export async function replay(
  client: Client,
  steps: readonly Step[],
  apiVersion?: string,
): Promise<Replay> {
  const home = mkdtempSync(join(tmpdir(), 'tsswarm-replay-'))
  const socket = join(home, 'docker.sock')
  const backend = new TestBackend(WORLD, {
    nodeId: ALPHA,
    addr: ADDRESS,
    engineLabels: new Map(),
    managers: [{ nodeId: ALPHA, addr: `${ADDRESS}:2377`, isLeader: true, isReachable: true }],
  })
  const peer = join(home, 'peer.sock')
  const worker = new TestBackend(WORLD, { nodeId: BETA, isManager: false })
  const faults: string[] = []
  const servers = [
    await serve(new ApiClient(backend), socket, faults),
    await serve(new ApiClient(worker), peer, faults),
  ]
  try {
    const run = openShell(client, { home, socket, peer }, apiVersion)
    const outputs: Output[] = []
    for (const { command } of steps) outputs.push(newOutput(await run(command), VERSION))
    return { outputs, faults }
  } catch (error) {
    // A command has failed. If an earlier reply violated Docker's API definition, that is the
    // likely cause, so report the violations instead of the command's error.
    if (faults.length === 0) throw error
    return { outputs: [], faults }
  } finally {
    for (const server of servers) {
      server.close()
      server.closeAllConnections()
    }
    rmSync(home, { recursive: true })
  }
}

/** Serves the API on a socket. Every reply is checked against Docker's API definition. */
async function serve(api: ApiClient, path: string, faults: string[]): Promise<Server> {
  const server = createServer(async (request, response) => {
    const operation = `${request.method} ${request.url}`
    const body = await buffer(request)
    try {
      const { host: _, 'content-length': __, ...headers } = request.headers
      const texts = Object.entries(headers).map(([name, value]) => [name, String(value)])
      const reply = await api.ask(
        operation,
        body.length === 0 ? undefined : body,
        Object.fromEntries(texts),
      )
      response.writeHead(reply.status, headersOf(reply)).end(reply.bytes)
    } catch (error) {
      faults.push(`${operation}: ${String(error)}`)
      response.writeHead(500).end()
    }
  })
  server.listen(path)
  await once(server, 'listening')
  return server
}

function headersOf({ headers }: Reply): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)]))
}
