/**
 * `POST /tsswarm/v1/examine` checks all swarm nodes and the network between them for `tsswarm
 * doctor` (docs/doctor.md). The reply is a stream of JSON lines: first the node list, then the
 * check results as the nodes respond. A worker checks only itself. If the swarm has no leader, a
 * manager checks which other managers it can reach. `api/doctor` decides what counts as a
 * problem.
 */

import { SwarmError } from '../../lib/errors.ts'
import { type ApiCaller, checkUnscoped } from '../../manager/model/access/access.ts'
import { getDataPathAddr, hasNetworkDriver, nameOfNode } from '../../manager/model/node.ts'
import { adviseOnQuorum, RAFT_KEY } from '../../manager/problems/managers.ts'
import {
  CHECKS,
  type Check,
  keyOfNode,
  type Problem,
  QUORUM_KEY,
  SWARM,
  subjectOfNode,
} from '../../manager/problems/problem.ts'
import type { View } from '../../manager/store/view.ts'
import type { HostReport, ProbedPeer, ProbeMember } from '../../proto/gen/container-streams.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { ReplyLine } from '../../rules/api/operations.ts'
import type { ExaminedJson } from '../../rules/api/problems.ts'
import { isEncrypted } from '../../rules/encryption.ts'
import { DATA_PATH_PORT } from '../../rules/swarm-ports.ts'
import { nextMessage } from '../containers/container-messages.ts'
import { withNodeStream } from '../containers/node-stream.ts'
import {
  checkClock,
  checkConnections,
  checkHost,
  checkPorts,
  checkTables,
  type Finding,
  type ManagerTarget,
  newFailureFinding,
  newLockedFinding,
  newSlowFinding,
  newStoppedFinding,
} from '../doctor/findings.ts'
import { readHeldNetworks } from '../doctor/held-networks.ts'
import {
  type Examination,
  type Findings,
  listProblemFindings,
  newExamination,
} from '../doctor/listed-findings.ts'
import { examineProviders, reviewRules } from '../doctor/providers.ts'
import { type Api, encodeJsonLine, type Route } from '../route.ts'
import { serveRaw } from '../serve.ts'

const HOST_TIMEOUT_MS = 10_000
/** A node that connects later than this is slow. One that does not connect at all has a problem. */
const SLOW_MS = 3_000
const CONNECT_TIMEOUT_MS = 9_000
const UNFINISHED = `its daemon runs, but has not finished its tests within ${HOST_TIMEOUT_MS / 1_000} s`
const TABLES_TIMEOUT_MS = 5_000
const PROBE_TIMEOUT_MS = 30_000
/**
 * The VXLAN ID (VNI) of the temporary test network. It is the highest possible ID, which avoids
 * collisions because both tsswarm and Docker allocate low IDs first.
 */
const PROBE_VNI = 2 ** 24 - 1
/**
 * The subnet of the temporary test network, from the range reserved for network testing (RFC 2544).
 * The test network is isolated from all other networks on each node, so its addresses cannot
 * conflict.
 */
const PROBE_SUBNET = '198.18.0.0/15'
const MTU_DEFAULT = 1_450

export const examineRoutes: readonly Route[] = [
  serveRaw('POST /examine', async (api, { caller }) => {
    // Reject callers that are restricted to certain stacks or labels, because the findings reveal
    // the networks and addresses of all stacks.
    checkUnscoped(caller, 'examine the cluster')
    return {
      kind: 'stream',
      contentType: 'application/json',
      open: (signal) => examine(api, caller, signal),
    }
  }),
]

/**
 * A node that `tsswarm doctor` checks. The keys of `ways` are the manager addresses that the node
 * must be able to reach. The values describe each address for the report.
 */
type Examined = {
  readonly id: string
  readonly name: string
  readonly role: ExaminedJson['Role']
  readonly ways: ReadonlyMap<string, ManagerTarget>
}

type Run = { readonly api: Api; readonly signal: AbortSignal; readonly found: Examination }

async function* examine(
  api: Api,
  caller: ApiCaller,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const run: Run = { api, signal, found: newExamination() }
  const local = api.backend.local()
  if (!local.isManager) {
    const name = 'the control port of a manager'
    const ways = local.managers.map(({ addr, nodeId }) => [addr, { name, nodeId }] as const)
    const role = local.state === 'inactive' ? 'none' : 'worker'
    const self: Examined = { id: local.nodeId, name: local.hostname, role, ways: new Map(ways) }
    yield formatNodes([self])
    if (local.state === 'locked')
      yield formatFindings({ id: self.id, findings: [newLockedFinding()] })
    if (local.state === 'error')
      yield formatFindings({ id: self.id, findings: [newStoppedFinding(local.error)] })
    yield formatFindings({ id: self.id, findings: await examineHost(run, self) })
    return
  }
  const view = await api.backend.read('stale')
  const nodes = [...view.nodes.list()].toSorted((a, b) => (nameOfNode(a) < nameOfNode(b) ? -1 : 1))
  const silent = new Set(
    local.managers.filter(({ isReachable }) => !isReachable).map(({ nodeId }) => nodeId),
  )
  const toAsked = (node: Node): Examined => toExamined(view, node, silent)
  yield formatNodes(nodes.map(toAsked))
  const hasLeader = local.managers.some(({ isLeader }) => isLeader)
  const own = hasLeader ? [] : await examineQuorum(run, view)
  if (hasLeader) {
    const present = nodes.filter(({ status }) => status?.state !== 'down')
    const examined = present.map((node) => examineNode(run, node, toAsked(node)))
    for await (const findings of asCompleted(examined)) yield formatFindings(findings)
    const answering = present.filter(({ id }) => !run.found.silent.has(id))
    for await (const findings of asCompleted(probeNetwork(run, view, answering)))
      yield formatFindings(findings)
  }
  // The tests have taken seconds, so the state is read again.
  const facts = {
    view: await api.backend.read('stale'),
    wallMs: api.wallMs(),
    reports: api.backend.readReports(),
  }
  for (const findings of listProblemFindings(caller, facts, run.found))
    yield formatFindings(findings)
  const findings = [
    ...own,
    ...(await examineProviders(api.signIns)),
    ...reviewRules(facts.view, caller),
  ]
  if (findings.length > 0) yield formatFindings({ id: local.nodeId, findings })
}

async function examineNode(run: Run, node: Node, examined: Examined): Promise<Findings> {
  const { id } = node
  const findings = await examineHost(run, examined)
  const failure = findings.find(({ check, result }) => check === 'node' && result === 'problem')
  if (failure === undefined) {
    const own = findings.filter(({ isListed }) => !isListed)
    return { id, findings: [...own, ...(await examineTables(run, id))] }
  }
  // An unresponsive node gets no further tests, so that users see only one problem for it.
  run.found.silent.add(id)
  const subject = subjectOfNode(node)
  const { message, advice: fix } = failure
  const problem = { key: keyOfNode(id), subject, title: `${subject.name}: ${message}`, fix }
  run.found.problems.push({ ...problem, check: 'node', severity: 'problem', cause: '' })
  return { id, findings: [] }
}

/**
 * Examines a manager without a leader. It connects to each other manager, because the recorded
 * reachability might be stale.
 */
async function examineQuorum(run: Run, view: View): Promise<readonly Finding[]> {
  const { nodeId } = run.api.backend.local()
  const managers = [...view.nodes.by('manager', 'manager')]
  const others = new Map(
    managers.flatMap((node) =>
      node.id === nodeId || node.member === undefined
        ? []
        : [[node.member.raftAddr, nameOfNode(node)]],
    ),
  )
  return orFailure('quorum', async () => {
    const { report } = await askHost(run, nodeId, [...others.keys()])
    if (report === undefined) return [newSlowFinding(UNFINISHED)]
    const missing = report.connections.flatMap(({ addr, error }) =>
      error === '' ? [] : [others.get(addr) ?? addr],
    )
    const { message: title, fix } = adviseOnQuorum(managers.length, missing)
    const problem: Problem = {
      key: QUORUM_KEY,
      check: 'quorum',
      severity: 'problem',
      subject: SWARM,
      title,
      cause: '',
      fix,
      // Other managers may have a leader, and then this one is only cut off.
      follows: [RAFT_KEY],
    }
    run.found.problems.push(problem)
    return checkHost(report).filter(({ isListed }) => !isListed)
  })
}

/**
 * Lists the manager addresses that one node must be able to reach. Omits managers that are down,
 * and those in `silent`, the set of managers known to be unreachable. Otherwise every node would
 * report the same failed manager.
 */
function toExamined(view: View, node: Node, silent: ReadonlySet<string>): Examined {
  const ways = [...view.nodes.by('manager', 'manager')].flatMap((manager) => {
    if (manager.member === undefined || manager.id === node.id) return []
    if (silent.has(manager.id) || manager.status?.state === 'down') return []
    const { addr, raftAddr } = manager.member
    const wayTo = (port: string): ManagerTarget => ({
      name: `the ${port} port of ${nameOfNode(manager)}`,
      nodeId: manager.id,
    })
    return [
      [addr, wayTo('control')] as const,
      // Only managers have to reach another manager's Raft port. Workers never connect to that
      // port.
      ...(node.member === undefined ? [] : [[raftAddr, wayTo('Raft')] as const]),
    ]
  })
  const role = node.spec?.role ?? 'worker'
  return { id: node.id, name: nameOfNode(node), role, ways: new Map(ways) }
}

function examineHost(run: Run, { id, ways }: Examined): Promise<readonly Finding[]> {
  return orFailure('node', async () => {
    const { aheadMs, errorMs, firstMs, report } = await askHost(run, id, [...ways.keys()])
    const { hostname, nodeId } = run.api.backend.local()
    const clock = id === nodeId ? [] : [checkClock(aheadMs, errorMs, hostname)]
    run.found.timed.add(id)
    if (report === undefined) return [newSlowFinding(UNFINISHED), ...clock]
    const late = `its daemon answered after ${Math.round(firstMs / 1_000)} s`
    return [
      ...(firstMs > SLOW_MS ? [newSlowFinding(late)] : []),
      ...checkHost(report),
      ...checkPorts(report),
      ...clock,
      ...(ways.size === 0 ? [] : checkConnections(report.connections, ways)),
    ]
  })
}

type HostAnswer = {
  readonly aheadMs: number
  readonly errorMs: number
  /** How long the node's first message took. */
  readonly firstMs: number
  /** Undefined if the daemon has answered, but has not finished its tests in time. */
  readonly report: HostReport | undefined
}

async function askHost(
  { api, signal, found }: Run,
  nodeId: string,
  addrs: readonly string[],
): Promise<HostAnswer> {
  const time = { withinMs: HOST_TIMEOUT_MS, openMs: CONNECT_TIMEOUT_MS, signal }
  const startMs = performance.now()
  let begun: HostAnswer | undefined
  try {
    return await withNodeStream(api, nodeId, time, async (stream, messages) => {
      const askedMs = api.wallMs()
      await stream.send({ body: { kind: 'examineHost', examineHost: { addrs } } })
      const first = await nextMessage(messages)
      if (first?.kind !== 'clock') throw newMissingReport()
      const errorMs = (api.wallMs() - askedMs) / 2
      const aheadMs = first.clock.wallMs - askedMs - errorMs
      begun = { aheadMs, errorMs, firstMs: performance.now() - startMs, report: undefined }
      const second = await nextMessage(messages)
      if (second?.kind !== 'hostReport') throw newMissingReport()
      found.reports.set(nodeId, second.hostReport)
      return { ...begun, report: second.hostReport }
    })
  } catch (error) {
    if (begun !== undefined && error instanceof SwarmError && error.facts['isLate']) return begun
    throw error
  }
}

function newMissingReport(): SwarmError {
  return new SwarmError('internal', 'the node did not return a report')
}

function examineTables({ api, signal }: Run, nodeId: string): Promise<readonly Finding[]> {
  const wanted = { networkId: '', withinMs: TABLES_TIMEOUT_MS, signal }
  return orFailure('tables', async () => checkTables(await readHeldNetworks(api, nodeId, wanted)))
}

async function orFailure(
  check: Check,
  look: () => Promise<readonly Finding[]>,
): Promise<readonly Finding[]> {
  try {
    return await look()
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    return [newFailureFinding(check, error)]
  }
}

/**
 * A node that takes part in the connectivity test of `tsswarm doctor`. `isOpen` resolves once the
 * node has joined the test's temporary overlay network. `hasAsked` resolves once it has probed the
 * other nodes. Both promises also resolve if the node is unreachable.
 */
type Participant = {
  readonly node: Node
  readonly member: ProbeMember
  readonly isOpen: PromiseWithResolvers<boolean>
  readonly hasAsked: PromiseWithResolvers<void>
}

/**
 * Connects all nodes that support overlay networks to a temporary test network, and checks whether
 * they can reach each other.
 */
function probeNetwork(
  { api, signal, found }: Run,
  view: View,
  nodes: readonly Node[],
): readonly Promise<Findings>[] {
  // The test network is not encrypted, and such a swarm may have closed its port. The nodes probe
  // their encrypted tunnels all the time.
  const overlays = [...view.networks.list()].filter(({ vni }) => vni > 0)
  if (overlays.length > 0 && overlays.every(isEncrypted)) return []
  const ends: readonly Participant[] = nodes
    .filter((node) => hasNetworkDriver(node, 'overlay'))
    .map((node, at) => ({
      node,
      member: { nodeId: node.id, nodeAddr: getDataPathAddr(node), address: addressOf(at + 1) },
      isOpen: Promise.withResolvers(),
      hasAsked: Promise.withResolvers(),
    }))
  const addrs = new Map(ends.map(({ member }) => [member.nodeId, member.nodeAddr]))
  const networks = [...view.networks.list()]
  const mtu = Math.max(...networks.map((network) => network.mtu)) || MTU_DEFAULT
  const port = networks.find(({ dataPathPort }) => dataPathPort > 0)?.dataPathPort
  const way = { mtu, port: port ?? DATA_PATH_PORT }
  return ends.map(async (end) => {
    const findings = await orFailure('network', async () => {
      const peers = await probeFrom(api, end, { ends, signal, ...way })
      const lost = peers
        .filter(({ largest }) => largest < mtu)
        .map(({ nodeId, largest }) => ({
          addr: addrs.get(nodeId) ?? '',
          largest,
          mtu,
          isEncrypted: false,
        }))
      found.lostPaths.set(end.node.id, lost)
      const message =
        peers.length === 0 ? 'no other node to reach' : 'full-size packets reach all nodes'
      return lost.length > 0 ? [] : [{ check: 'network', result: 'ok', message, advice: '' }]
    })
    return { id: end.node.id, findings }
  })
}

async function probeFrom(
  api: Api,
  end: Participant,
  {
    ends,
    signal,
    mtu,
    port,
  }: {
    readonly ends: readonly Participant[]
    readonly signal: AbortSignal
    readonly mtu: number
    readonly port: number
  },
): Promise<readonly ProbedPeer[]> {
  const members = ends.map(({ member }) => member)
  const network = { vni: PROBE_VNI, subnet: PROBE_SUBNET, mtu, port, members }
  const ownId = end.node.id
  try {
    return await withNodeStream(
      api,
      ownId,
      { withinMs: PROBE_TIMEOUT_MS, signal },
      async (stream, messages) => {
        await stream.send({ body: { kind: 'openProbe', openProbe: { ...network, ownId } } })
        await nextMessage(messages)
        end.isOpen.resolve(true)
        const open = await Promise.all(ends.map(({ isOpen }) => isOpen.promise))
        const nodeIds = ends
          .filter((each, at) => each !== end && open[at])
          .map(({ node }) => node.id)
        await stream.send({ body: { kind: 'probePeers', probePeers: { nodeIds } } })
        const body = await nextMessage(messages)
        end.hasAsked.resolve()
        // Keep this node on the temporary overlay network until it has answered all other nodes'
        // probes.
        await Promise.all(ends.map(({ hasAsked }) => hasAsked.promise))
        if (body?.kind === 'probeReport') return body.probeReport.peers
        throw new SwarmError('internal', 'the node did not return the result of the network test')
      },
    )
  } finally {
    end.isOpen.resolve(false)
    end.hasAsked.resolve()
  }
}

function addressOf(index: number): string {
  return `198.${18 + (index >> 16)}.${(index >> 8) & 255}.${index & 255}`
}

async function* asCompleted<T>(promises: readonly Promise<T>[]): AsyncGenerator<T> {
  const waiting = new Map(
    promises.map((promise, at) => [at, promise.then((value) => ({ at, value }))]),
  )
  while (waiting.size > 0) {
    const { at, value } = await Promise.race(waiting.values())
    waiting.delete(at)
    yield value
  }
}

function formatNodes(nodes: readonly Examined[]): Uint8Array {
  return encodeJsonLine({
    Nodes: nodes.map(({ id, name, role }) => ({ ID: id, Name: name, Role: role })),
  } satisfies ReplyLine<'POST /examine'>)
}

function formatFindings({ id, findings }: Findings): Uint8Array {
  return encodeJsonLine({
    ID: id,
    Findings: findings.map(({ check, result, message, advice, causeId = '', key, follows }) => ({
      Check: check,
      Result: result,
      Message: message,
      Advice: advice,
      ...(causeId === '' ? {} : { CauseID: causeId }),
      ...(key === undefined ? {} : { Key: key }),
      ...(follows === undefined ? {} : { Follows: follows }),
      ...(result === 'ok'
        ? {}
        : { Rank: CHECKS.indexOf(check) + (result === 'problem' ? 0 : CHECKS.length) }),
    })),
  } satisfies ReplyLine<'POST /examine'>)
}
