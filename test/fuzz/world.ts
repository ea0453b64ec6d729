/**
 * A manager and a worker whose APIs listen on Unix sockets in a temporary folder, with two stacks
 * and a caller of each kind. `send` sends raw HTTP, and collects the faults that a request causes.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { newApi } from '../../api/server/server.ts'
import { type Log, silentLog } from '../../lib/log.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { decodeEntry, encodeEntry, splitChanges } from '../../manager/store/entry.ts'
import { lazyApiSigner } from '../../node/io/lazy-signer.ts'
import { systemStopwatch } from '../../node/jobs/stopwatch.ts'
import { emptyNodeDescription } from '../../proto/gen/objects.ts'
import { createExecs, type Ids, newCallBackend } from '../api-calls.ts'
import { ApiClient, member } from '../api-client.ts'
import type { TestBackend } from '../backend.ts'
import { TestContainers } from '../container-processes.ts'
import { inStack, REGISTRY_AUTH, specOf } from '../token-world.ts'
import { repositoryOf } from '../volume-world.ts'
import { listViolations, OWN_STACK, type Role } from './scope-model.ts'

export type Request = {
  readonly role: Role
  readonly isSession?: boolean
  readonly line: string
  readonly headers?: readonly string[]
  readonly body?: string | Buffer | undefined
}
export type World = {
  readonly ids: Ids
  /** Returns the body of the reply, as far as it has arrived. */
  readonly send: (request: Request) => Promise<string>
  readonly close: () => Promise<void>
}

/** Version conflicts and one other refusal have status 500, as in Docker. */
const REFUSED_WITH_500 = /update out of sequence|deployed it in the meantime|is not paused/
const TUNNEL =
  'POST /tsswarm/v1/ui/connection HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n'
const IDLE_MS = 25
const REPLY_LENGTH_MAX = 200_000

/** Starts both nodes. `report` gets each fault. */
export async function newWorld(report: (fault: string) => void): Promise<World> {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-fuzz-'))
  const root = mkdtempSync(join(folder, 'root-'))
  writeFileSync(join(root, 'api-calls.ts'), 'data')
  const log: Log = {
    ...silentLog,
    error: (fields, message) => report(`${message}: ${inspect(fields).slice(0, 700)}`),
  }
  const start = async (nodeId: string) => {
    const backend = await newCallBackend({ root, hasVolumes: true })
    backend.node = { ...backend.node, nodeId, isManager: nodeId === 'node1' }
    const api = newApi({ backend, log, signer: lazyApiSigner, stopwatch: systemStopwatch })
    const path = join(folder, nodeId)
    await api.listen({ kind: 'unix', path })
    return { backend, api, path, containers: new TestContainers(root, undefined, path) }
  }
  const [near, far] = [await start('node1'), await start('node2')]
  const { backend } = near
  const { node } = backend
  backend.container = (nodeId) => (nodeId === 'node2' ? far : near).containers.open()
  upgrade(backend)
  checkCommits(backend, report)
  const client = new ApiClient(backend, near.api)
  const bearers = await populate(client)
  const ids = await createExecs({ ask: (line, body) => client.askUnchecked(line, body, {}) })

  const send = async (request: Request): Promise<string> => {
    const { role, isSession = false } = request
    // An earlier request may have made the node leave the swarm.
    backend.node = node
    const before = backend.store.view()
    const bytes = encodeRequest(request, bearers.get(`${role} ${isSession}`))
    // On the socket itself, a caller without a token of tsswarm is an administrator.
    const isAnonymous =
      role === 'nobody' || /^Authorization:/m.test(request.headers?.join('\n') ?? '')
    const reply = await exchange(near.path, bytes, isAnonymous || isSession)
    const body = reply.slice(reply.indexOf('\r\n\r\n') + 4)
    if (reply.startsWith('HTTP/1.1 500') && !REFUSED_WITH_500.test(body))
      report(`status 500: ${body.slice(0, 200)}`)
    if (reply.includes(REGISTRY_AUTH) || reply.includes('hunter2')) report('credentials are shown')
    if (role === 'deploy' && !isAnonymous && reply.includes(repositoryOf('blog')))
      report("another stack's volume is shown")
    for (const fault of listViolations(role, before, backend.store.view())) report(fault)
    return body
  }
  const close = async (): Promise<void> => {
    await Promise.all([near.api.close(), far.api.close()])
    rmSync(folder, { recursive: true, force: true })
  }
  return { ids, send, close }
}

function upgrade(backend: TestBackend): void {
  const { clusters, nodes } = backend.store.view()
  for (const old of clusters.list()) {
    const object = { ...old, clusterVersion: CLUSTER_VERSION }
    backend.commit([{ kind: 'update', table: 'clusters', object }])
  }
  for (const old of nodes.list()) {
    const description = { ...emptyNodeDescription, ...old.description, version: CLUSTER_VERSION }
    backend.commit([{ kind: 'update', table: 'nodes', object: { ...old, description } }])
  }
}

/** Packs every change into a log entry as the leader does, where an error would end the daemon. */
function checkCommits(backend: TestBackend, report: (fault: string) => void): void {
  const commit = backend.commit.bind(backend)
  backend.commit = (changes) => {
    try {
      for (const part of splitChanges(changes.map((change) => [change])))
        decodeEntry(encodeEntry(part, { timeMs: 0, wallMs: 0 }))
      commit(changes)
    } catch (error) {
      report(`the leader would exit: ${error}`)
      throw error
    }
  }
}

/** Deploys the stacks, and returns a token and a dashboard session for each role. */
async function populate(client: ApiClient): Promise<ReadonlyMap<string, string>> {
  const post = async (path: string, body?: object, headers = {}): Promise<unknown> => {
    const reply = await client.askUnchecked(`POST /tsswarm/v1/${path}`, body, headers)
    if (reply.status >= 400) throw new Error(`${path}: ${reply.text}`)
    return reply.body
  }
  for (const stack of [OWN_STACK, 'blog']) {
    const file = { ...inStack(stack, 'key'), Data: 'eA==' }
    await post(`stacks/${stack}`, {
      Secrets: [file],
      Configs: [file],
      Networks: [{ ...inStack(stack, 'net'), Driver: 'overlay' }],
      Services: [{ Spec: specOf(stack, 'app'), RegistryAuth: REGISTRY_AUTH }],
    })
  }
  const bearers = new Map<string, string>()
  for (const role of ['view', 'deploy', 'operator', 'admin']) {
    const wanted = { Name: `as-${role}`, Role: role, Stacks: role === 'deploy' ? [OWN_STACK] : [] }
    const token = String(member(await post('tokens', wanted), 'Token'))
    const link = await post('ui/links', undefined, { authorization: `Bearer ${token}` })
    const session = await post('ui/sessions', { Code: member(link, 'Code') })
    bearers.set(`${role} false`, token).set(`${role} true`, String(member(session, 'Session')))
  }
  return bearers
}

function encodeRequest({ line, headers = [], body }: Request, bearer: string | undefined): Buffer {
  const data = Buffer.from(body ?? '')
  const usual = ['Host: x', 'Connection: close']
  if (bearer !== undefined) usual.push(`Authorization: Bearer ${bearer}`)
  if (body !== undefined)
    usual.push('Content-Type: application/json', `Content-Length: ${data.length}`)
  const isReplaced = (header: string): boolean =>
    headers.some((given) => given.split(':')[0] === header.split(':')[0])
  const lines = [`${line} HTTP/1.1`, ...headers, ...usual.filter((header) => !isReplaced(header))]
  return Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`), data])
}

/**
 * Sends bytes, and returns the reply. Streams never end, so the client also leaves when the process
 * has nothing to do. The dashboard's tunnel gives a connection that is not trusted.
 */
function exchange(path: string, bytes: Buffer, isTunnelled: boolean): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(path)
    let isOpening = isTunnelled
    let reply = ''
    // Another thread makes the keys, and a late write would count for the next request.
    const idleMs = bytes.includes('/api-ca/rotate') ? 40 * IDLE_MS : IDLE_MS
    let last = performance.eventLoopUtilization()
    const timer = setInterval(() => {
      if (performance.eventLoopUtilization(last).idle > idleMs * 0.8) socket.destroy()
      last = performance.eventLoopUtilization()
    }, idleMs)
    socket.write(isTunnelled ? TUNNEL : bytes)
    socket.on('data', (data) => {
      if (isOpening) socket.write(bytes)
      else reply += data.toString()
      isOpening = false
      if (reply.length > REPLY_LENGTH_MAX) socket.destroy()
    })
    socket.on('error', () => undefined)
    socket.on('close', () => {
      clearInterval(timer)
      resolve(reply)
    })
  })
}
