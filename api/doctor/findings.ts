/**
 * Judges the results of the tests that `tsswarm doctor` runs on a node (docs/doctor-checks.md).
 * `api/routes/examine.ts` collects them, and `listed-findings.ts` adds the swarm's problems.
 */

import { NTP_FIX } from '../../lib/clock.ts'
import type { SwarmError } from '../../lib/errors.ts'
import {
  type Advice,
  adviseOnBarrier,
  adviseOnDisk,
  adviseOnRuntime,
  formatFree,
} from '../../manager/problems/host-advice.ts'
import type { Check } from '../../manager/problems/problem.ts'
import type {
  Connection,
  HeldNetwork,
  HostReport,
  TableDifference,
} from '../../proto/gen/container-streams.ts'
import { isProblemWarning } from '../../rules/reasons/codes.ts'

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
  /** The key in the list of problems, or the key of the listed problem that explains this one. */
  readonly key?: string
  readonly follows?: string
  /** Set if a manager leaves this finding out, because its list has the same problem. */
  readonly isListed?: true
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
const LISTED_MAX = 5
const SLOW_ADVICE = 'look at the load of its processors and disks, and try again'

export function checkHost(report: HostReport): readonly Finding[] {
  const { silentRuntime, warnings, warningReasons, barriers } = report
  const ofKernel = warnings.map(
    (message): Finding => ({
      check: 'kernel',
      result: isProblemWarning(message, warningReasons) ? 'problem' : 'warning',
      message,
      advice: '',
    }),
  )
  const ofFirewall = barriers.map((barrier) => listed('firewall', adviseOnBarrier(barrier)))
  const ofDisk = adviseOnDisk(report)
  return [
    ...(silentRuntime === undefined
      ? orOk('kernel', 'has all required features', ofKernel)
      : [listed('runtime', adviseOnRuntime(silentRuntime))]),
    ...orOk('firewall', 'no other rules block traffic', ofFirewall),
    ofDisk === undefined ? ok('disk', formatFree(report)) : listed('disk', ofDisk),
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
    ...report.diskWarnings.map(
      (message): Finding => ({ check: 'disk', result: 'warning', message, advice: '' }),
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
    `enable NTP on both nodes: ${NTP_FIX}`,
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

export function checkPorts({ closedPorts, silentRuntime }: HostReport): readonly Finding[] {
  const closed = closedPorts.map(({ protocol, publishedPort, reason }) =>
    listed('ports', {
      message: `published port ${publishedPort}/${protocol} is not open on this node: ${reason}`,
      fix: 'stop the program that uses the port, and it opens within 10 s; or publish another port',
    }),
  )
  return silentRuntime === undefined ? orOk('ports', 'all published ports are open', closed) : []
}

export function newFailureFinding(check: Check, { code, message, facts }: SwarmError): Finding {
  // The node's container runtime does not support this check, which is no problem.
  if (code === 'unimplemented') return { check, result: 'unknown', message, advice: '' }
  // The node has just passed the check of the node, so its daemon runs.
  if (check !== 'node' && facts['isLate'] === true)
    return {
      check,
      result: 'unknown',
      message: `the node is slow: ${message}`,
      advice: SLOW_ADVICE,
    }
  const advice =
    check === 'node'
      ? 'check that the daemon is running on that node (systemctl status tsswarm) and that the managers can reach it'
      : ''
  return problem(check, message, advice)
}

/** Returns the warning about a daemon that runs, but needs long for its answer. */
export function newSlowFinding(reason: string): Finding {
  return { check: 'node', result: 'warning', message: `is slow: ${reason}`, advice: SLOW_ADVICE }
}

/** Returns the problem of a node that no longer takes part in its swarm, such as a cloned host. */
export function newStoppedFinding(error: string): Finding {
  return problem('node', error)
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

function listed(check: Check, { message, fix }: Advice): Finding {
  return { ...problem(check, message, fix), isListed: true }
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
