/**
 * Holds the last report of each node's health (`node/problems/health-monitor.ts`). A worker writes
 * these reports, and their words end up in commands that operators copy. So they are checked here.
 */
import { findAddress } from '../../lib/cidr.ts'
import type { HostHealth } from '../../proto/gen/container-streams.ts'
import { HEALTH_REPORT_MS, LOST_PATHS_MAX } from '../../rules/node-reports.ts'
import type { Host } from './facts.ts'
import type { ListTime } from './problem-list.ts'

/** A node counts as alive until its next report is this late. */
const LATE_MS = 4_000
/** A busy node keeps its problems for this long without a report. */
const KEPT_MS = 60_000
const ENTRIES_MAX = 16
const TEXT_LENGTH_MAX = 256
const WORD = /^\w[\w.*-]{0,63}$/

export class HostReports {
  readonly #reports = new Map<string, { host: Host; readonly receivedMs: number }>()

  /** Stores a report. Returns whether it may change the list of problems. */
  add(nodeId: string, health: HostHealth, { monotonicMs, wallMs }: ListTime): boolean {
    const before = this.#reports.get(nodeId)?.host
    const host = { ...sanitize(health), aheadMs: health.wallMs - wallMs, isAlive: true }
    this.#reports.set(nodeId, { host, receivedMs: monotonicMs })
    return before === undefined || summarize(before) !== summarize(host)
  }

  list(monotonicMs: number): ReadonlyMap<string, Host> {
    const hosts = new Map<string, Host>()
    for (const [nodeId, report] of this.#reports) {
      const ageMs = monotonicMs - report.receivedMs
      const periodMs = HEALTH_REPORT_MS[report.host.raft === undefined ? 'worker' : 'manager']
      if (ageMs >= periodMs + LATE_MS) report.host = { ...report.host, isAlive: false }
      if (ageMs < KEPT_MS) hosts.set(nodeId, report.host)
      else this.#reports.delete(nodeId)
    }
    return hosts
  }
}

/** The disk and the clock differ in every report. The next regular search is early enough for them. */
function summarize(host: Host): string {
  return JSON.stringify({ ...host, wallMs: 0, aheadMs: 0, disk: undefined })
}

function sanitize(health: HostHealth): HostHealth {
  const { wallMs, disk, barriers, lostPaths, nameServers, silentRuntime, raft } = health
  const isAddress = (text: string): boolean => findAddress(text) !== undefined
  return {
    wallMs,
    disk: disk && { ...disk, stateDirectory: toLine(disk.stateDirectory) },
    barriers: barriers
      .slice(0, ENTRIES_MAX)
      .filter((each) => [each.family, each.table, each.chain, each.links].every(isWord)),
    lostPaths: lostPaths.slice(0, LOST_PATHS_MAX).filter(({ addr }) => isAddress(addr)),
    nameServers: nameServers
      .slice(0, ENTRIES_MAX)
      .filter(({ addresses }) => addresses.length <= ENTRIES_MAX && addresses.every(isAddress)),
    silentRuntime: silentRuntime && { ...silentRuntime, socket: toLine(silentRuntime.socket) },
    raft: raft && {
      ...raft,
      unreachedIds: raft.unreachedIds.slice(0, ENTRIES_MAX).filter(isWord),
      faults: raft.faults.slice(0, ENTRIES_MAX).map(({ table, id, parts, reason }) => ({
        table: toLine(table),
        id: toLine(id),
        parts: toLine(parts),
        reason: toLine(reason),
      })),
    },
  }
}

function isWord(text: string): boolean {
  return WORD.test(text)
}

function toLine(text: string): string {
  return text.slice(0, TEXT_LENGTH_MAX).replace(/\p{Cc}/gu, ' ')
}
