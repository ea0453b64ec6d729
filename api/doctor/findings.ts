/**
 * Decides which problems `tsswarm doctor` reports, and what users can do about them
 * (docs/doctor.md). `api/routes/examine.ts` collects the necessary data from the nodes.
 */

import { NO_TASK_NETWORK } from '../../engine/network/test-network-warning.ts'
import type { SwarmError } from '../../lib/errors.ts'
import type {
  Barrier,
  Connection,
  HeldNetwork,
  HostReport,
  ProbedPeer,
  TableDifference,
} from '../../proto/gen/container-streams.ts'
import { VXLAN_BYTES } from '../../rules/vxlan.ts'

export type Check =
  | 'node'
  | 'backups'
  | 'kernel'
  | 'firewall'
  | 'clock'
  | 'disk'
  | 'images'
  | 'managers'
  | 'tables'
  | 'network'
  | 'ports'
  | 'quorum'
  | 'quotas'
  | 'routes'
  | 'services'
  | 'subnets'
  | 'volumes'

export type Finding = {
  readonly check: Check
  /**
   * The result of a check. `warning` means that the node works, but not as well as it could.
   * `unknown` means that the check was not possible, which does not count as a problem.
   */
  readonly result: 'ok' | 'problem' | 'warning' | 'unknown'
  readonly message: string
  /**
   * Advice for the user. Empty if there is nothing to do, or if the message already contains the
   * advice.
   */
  readonly advice: string
  /**
   * The ID of another node that might have caused this problem. If that node is unreachable, the
   * problem is shown as a consequence of the outage, not as a separate problem.
   */
  readonly causeId?: string
}

/** An address of a manager. The node being checked must be able to reach it. */
export type ManagerTarget = {
  /** The name for this address in user-facing messages, such as `the control port of h2`. */
  readonly name: string
  readonly nodeId: string
}

/**
 * The maximum acceptable clock skew between two nodes, in milliseconds. With more skew, log lines
 * from different nodes appear out of order. A node whose clock is behind may also reject new
 * certificates as not yet valid.
 */
const CLOCK_MS_MAX = 1_000
const FREE_BYTES_MIN: number = 1024 ** 3
const FREE_RATIO_MIN = 0.05
const LISTED_MAX = 5

export function checkHost(report: HostReport): readonly Finding[] {
  return [
    ...orOk(
      'kernel',
      'has all required features',
      report.warnings.map((message) => ({
        check: 'kernel',
        result: message.startsWith(NO_TASK_NETWORK) ? 'problem' : 'warning',
        message,
        advice: '',
      })),
    ),
    ...orOk('firewall', 'no other rules block traffic', report.barriers.map(newBarrierFinding)),
    checkDisk(report),
    ...report.damagedFiles.map((path) =>
      problem(
        'disk',
        `${path} cannot be read, and its contents are missing`,
        'restore the file from a backup, or remove it; then restart the daemon',
      ),
    ),
    ...report.damagedRecords.map(({ name, reason, advice }) =>
      problem('disk', `the record of ${name} is damaged: ${reason}`, advice),
    ),
    ...report.volumeWarnings.map(
      (message): Finding => ({ check: 'volumes', result: 'warning', message, advice: '' }),
    ),
  ]
}

/**
 * Checks a node's clock skew. `aheadMs` is how far its clock is ahead of the manager's, with a
 * measurement error of up to ±`errorMs`.
 */
export function checkClock(aheadMs: number, errorMs: number, manager: string): Finding {
  const error = `±${Math.ceil(errorMs)} ms`
  if (Math.abs(aheadMs) - errorMs <= CLOCK_MS_MAX)
    return ok('clock', `in sync with ${manager} (${Math.round(aheadMs)} ms, ${error})`)
  const seconds = (Math.abs(aheadMs) / 1_000).toFixed(1)
  return problem(
    'clock',
    `the clock is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} that of ${manager} (${error})`,
    'enable NTP on both nodes: timedatectl set-ntp true',
  )
}

export function checkConnections(
  connections: readonly Connection[],
  ways: ReadonlyMap<string, ManagerTarget>,
): readonly Finding[] {
  const failed = connections.flatMap(({ addr, error }) => {
    if (error === '') return []
    const way = ways.get(addr)
    const message = `${way?.name ?? addr} cannot be reached: ${addr}: ${error}`
    const port = addr.slice(addr.lastIndexOf(':') + 1)
    const advice =
      error === 'ECONNREFUSED'
        ? 'nothing is listening on that port: start the daemon on that manager, or open the port if a firewall blocks it'
        : `open TCP port ${port} of that manager for this node`
    return [{ ...problem('managers', message, advice), causeId: way?.nodeId ?? '' }]
  })
  return orOk('managers', 'all are reachable', failed)
}

export function checkTables(networks: readonly HeldNetwork[]): readonly Finding[] {
  const wrong = networks.flatMap(({ networkId, name, differences }) => {
    if (differences.length === 0) return []
    const shown = differences.slice(0, LISTED_MAX).map(formatDifference)
    const more = differences.length - shown.length
    const list = [...shown, ...(more > 0 ? [`${more} more`] : [])].join('; ')
    const advice = differences.some(({ kernel }) => kernel)
      ? 'the node repairs its kernel state within 10 s: if this persists or comes back, check its log and look for other programs that change links and rules there'
      : 'check the log of the node; restarting its daemon reloads its tables, and tasks keep running'
    return [problem('tables', `network "${name || networkId}": ${list}`, advice)]
  })
  return orOk('tables', 'match those of the managers', wrong)
}

export type ProbeContext = {
  /** The largest MTU (maximum packet size) of all networks of the swarm, in bytes. */
  readonly mtu: number
  /** The UDP port for overlay traffic. */
  readonly port: number
  readonly own: ProbedNode
  /**
   * The other nodes on the temporary network that `tsswarm doctor` uses to test connectivity, keyed
   * by node ID.
   */
  readonly others: ReadonlyMap<string, ProbedNode>
}

export type ProbedNode = {
  readonly name: string
  /** The node's address for overlay traffic. */
  readonly addr: string
}

export function checkPeers(peers: readonly ProbedPeer[], way: ProbeContext): readonly Finding[] {
  const { mtu, port, own, others } = way
  const failed = peers.flatMap(({ nodeId, largest }) => {
    const other = others.get(nodeId)
    if (other === undefined || largest >= mtu) return []
    if (largest === 0)
      return [
        problem(
          'network',
          `overlay network packets do not reach ${other.name}, or its replies do not come back`,
          `open UDP port ${port} between ${own.addr} and ${other.addr}, both ways`,
        ),
      ]
    const overhead = VXLAN_BYTES[own.addr.includes(':') ? 128 : 32]
    return [
      problem(
        'network',
        `packets of more than ${largest} bytes do not reach ${other.name}, but networks send up to ${mtu}`,
        `raise the MTU of every link between ${own.addr} and ${other.addr} to ${mtu + overhead}, or recreate the networks with --opt com.docker.network.driver.mtu=${largest}`,
      ),
    ]
  })
  const message =
    peers.length === 0 ? 'no other node to reach' : 'full-size packets reach all nodes'
  return orOk('network', message, failed)
}

export function newFailureFinding(check: Check, { code, message }: SwarmError): Finding {
  // The node's version is too old for this check, or its container runtime does not support it.
  // Neither counts as a problem.
  if (code === 'unimplemented') return { check, result: 'unknown', message, advice: '' }
  const advice =
    check === 'node'
      ? 'check that the daemon is running on that node (systemctl status tsswarm) and that the managers can reach it'
      : ''
  return problem(check, message, advice)
}

export function newDownFinding(reason: string): Finding {
  return problem(
    'node',
    `is down${reason === '' ? '' : `: ${reason}`}`,
    'start its daemon (systemctl start tsswarm) and see its log, or take it out of the swarm: tsswarm node rm --force',
  )
}

/** Returns the problem to report for a restarted manager that is waiting for the unlock key. */
export function newLockedFinding(): Finding {
  return problem(
    'node',
    'is locked: this manager waits for the unlock key of the swarm',
    'unlock it: tsswarm swarm unlock; another manager shows the key: tsswarm swarm unlock-key',
  )
}

/**
 * Describes a difference between a node's actual network state and the state that the managers
 * expect, such as `the kernel lacks endpoint 10.0.1.3 (02:42:0a:00:01:03 at 192.0.2.7)`.
 */
export function formatDifference(difference: TableDifference): string {
  const { kernel, kind, entry, wanted, held } = difference
  const who = kernel ? 'the kernel' : 'the agent'
  switch (kind) {
    case 'missing':
      return `${who} lacks ${entry} (${wanted})`
    case 'surplus':
      return `${who} has ${entry} (${held}), which should not exist`
    case 'other':
      return `${who} has ${entry} as ${held} instead of ${wanted}`
    default:
      return kind satisfies never
  }
}

/**
 * Returns the problem to report for a swarm without a leader. `missing` contains the names of the
 * managers that this manager cannot reach.
 */
export function newQuorumFinding(found: {
  readonly total: number
  readonly missing: readonly string[]
}): Finding {
  const { total, missing } = found
  const needed = Math.floor(total / 2) + 1
  const count = `${total - missing.length} of ${total} managers reachable, no leader`
  if (total - missing.length >= needed)
    return problem('quorum', count, 'an election is under way: try again in a few seconds')
  return problem(
    'quorum',
    `${count}: ${missing.join(', ')} ${missing.length === 1 ? 'does' : 'do'} not answer, and a quorum needs ${needed}`,
    `start the daemon of ${missing.join(' or ')}; if they have new addresses: tsswarm swarm reconnect ADDRESS…; if they are lost for good, recover from this manager: tsswarm init --force-new-cluster`,
  )
}

function checkDisk(report: HostReport): Finding {
  const { stateDirectory, freeBytes, totalBytes, freeInodes, totalInodes } = report
  const free = `${(freeBytes / 1024 ** 3).toFixed(1)} GiB free`
  const advice = 'remove what is not needed there, or put the state directory on a larger disk'
  if (freeBytes < FREE_BYTES_MIN || freeBytes < totalBytes * FREE_RATIO_MIN)
    return problem('disk', `the disk of ${stateDirectory} is nearly full: ${free}`, advice)
  if (freeInodes < totalInodes * FREE_RATIO_MIN)
    return problem(
      'disk',
      `the file system of ${stateDirectory} only has room for ${freeInodes} more files`,
      advice,
    )
  return ok('disk', free)
}

function newBarrierFinding(barrier: Barrier): Finding {
  const { family, table, chain, traffic, links, port } = barrier
  const place = `chain ${chain} of table ${family} ${table}`
  const rule = (match: string): string =>
    table === 'firewalld'
      ? adviseFirewalld(barrier)
      : `let it through there: nft insert rule ${family} ${table} ${chain} ${match} accept; to make this permanent, also add the rule to the firewall that manages this table`
  switch (traffic) {
    case 'tunnel':
      return problem(
        'firewall',
        `${place} drops overlay network packets from other nodes`,
        rule(`udp dport ${port}`),
      )
    case 'names':
      return problem(
        'firewall',
        `${place} drops DNS queries from tasks to their host`,
        rule(`iifname "${links}"`),
      )
    case 'outgoing':
      return problem(
        'firewall',
        `${place} drops outgoing traffic from tasks`,
        rule(`iifname "${links}"`),
      )
    case 'published':
      return problem(
        'firewall',
        `${place} drops traffic to published ports`,
        rule(`oifname "${links}"`),
      )
    default:
      return traffic satisfies never
  }
}

function adviseFirewalld({ traffic, links, port }: Barrier): string {
  const what =
    traffic === 'tunnel'
      ? `--add-port=${port}/udp`
      : `--zone=trusted --add-interface=${links.replace('*', '+')}`
  return `permit it: firewall-cmd --permanent ${what}; firewall-cmd --reload`
}

function orOk(check: Check, message: string, problems: readonly Finding[]): readonly Finding[] {
  return problems.length === 0 ? [ok(check, message)] : problems
}

function ok(check: Check, message: string): Finding {
  return { check, result: 'ok', message, advice: '' }
}

function problem(check: Check, message: string, advice = ''): Finding {
  return { check, result: 'problem', message, advice }
}
