/**
 * Turns the swarm's problems (`manager/problems`) into findings of `tsswarm doctor`. The command
 * searches at once, with the results of its own tests in place of the nodes' last reports. So it shows
 * the list of the dashboard without its delays.
 */
import type { ApiCaller } from '../../manager/model/access/access.ts'
import { getBackupSchedule } from '../../manager/model/backup-schedule.ts'
import { getProduction } from '../../manager/model/production.ts'
import { listRoutedServices, listRouters } from '../../manager/model/routes/routes.ts'
import { listLacks } from '../../manager/model/survival/lacks.ts'
import { type Facts, type Host, newFacts, type Reports } from '../../manager/problems/facts.ts'
import { type Check, describeProblem, type Problem } from '../../manager/problems/problem.ts'
import { arrangeProblems } from '../../manager/problems/problem-list.ts'
import { findProblemsFor } from '../../manager/problems/visible.ts'
import type { View } from '../../manager/store/view.ts'
import {
  emptyHostHealth,
  type HostReport,
  type LostPath,
} from '../../proto/gen/container-streams.ts'
import type { Finding } from './findings.ts'

/** The findings about one node. Those about the whole swarm are under the node that examines. */
export type Findings = { readonly id: string; readonly findings: readonly Finding[] }

/** Holds the results of the checks that `doctor` runs. The maps are keyed by node ID. */
export type Examination = {
  readonly reports: Map<string, HostReport>
  readonly lostPaths: Map<string, readonly LostPath[]>
  /** The problems that only these tests show. A listed problem with the same key replaces one. */
  readonly problems: Problem[]
  /** The nodes that have not answered. */
  readonly silent: Set<string>
  /** The nodes whose clocks were compared. Unlike the list, that test allows for a slow answer. */
  readonly timed: Set<string>
}

export function newExamination(): Examination {
  return {
    reports: new Map(),
    lostPaths: new Map(),
    problems: [],
    silent: new Set(),
    timed: new Set(),
  }
}

export function listProblemFindings(
  caller: ApiCaller,
  { view, wallMs, reports }: Required<Omit<Facts, 'suspects'>>,
  examination: Examination,
): readonly Findings[] {
  const facts = { ...newFacts(view, wallMs), reports: refresh(reports, examination) }
  const isTested = ({ check, subject: { id } }: Problem): boolean =>
    check === 'clock'
      ? examination.timed.has(id)
      : check === 'kernel' && examination.reports.has(id)
  const found = findProblemsFor(caller, facts).filter((each) => !isTested(each))
  const listed = arrangeProblems([...found, ...examination.problems], wallMs).map((problem) => {
    const { key, subject, consequences } = problem
    const nodeId = subject.kind === 'node' ? subject.id : problem.nodeId
    const own = toFinding(problem)
    // The report has a section for each node, so a message does not begin with the node's name.
    const prefix = [`${subject.name}: `, `node ${subject.name} `].find(
      (each) => subject.kind === 'node' && own.message.startsWith(each),
    )
    const findings = [
      { ...own, message: own.message.slice(prefix?.length), key },
      ...consequences.map((each) => ({ ...toFinding(each), follows: key, causeId: nodeId ?? '' })),
    ]
    return { id: nodeId ?? reports.nodeId, findings }
  })
  // Without a leader, nobody records that a node or a task has failed.
  const passed = reports.raft.hasLeader ? listPassed(view, found) : []
  return [...listed, { id: reports.nodeId, findings: [...passed, ...listOffers(view)] }]
}

/** Returns the protection that the swarm could have. None of it is a problem before data needs it. */
function listOffers(view: View): readonly Finding[] {
  // A caller who may not read the swarm's settings sees none.
  if (view.clusters.size === 0) return []
  const offer = (check: Check, message: string, advice = ''): Finding => ({
    check,
    result: 'warning',
    message,
    advice,
  })
  const noPlace = offer(
    'backups',
    'the swarm has no address for backups, so new volumes get none',
    'tsswarm swarm update --backup-to REPOSITORY',
  )
  return [
    ...listLacks(view).map((lack) => offer('volumes', lack)),
    ...(getProduction(view).backupTo === '' ? [noPlace] : []),
  ]
}

function toFinding(problem: Problem): Finding {
  const { check, severity: result, fix: advice } = problem
  return { check, result, message: describeProblem(problem), advice }
}

function refresh(reports: Reports, examination: Examination): Reports {
  const hosts = new Map(reports.hosts)
  const get = (id: string): Host =>
    hosts.get(id) ?? { ...emptyHostHealth, aheadMs: 0, isAlive: true }
  for (const [id, report] of examination.reports) {
    const host = get(id)
    const barriers = [
      ...report.barriers,
      ...host.barriers.filter((each) => each.traffic === 'raft'),
    ]
    hosts.set(id, { ...host, disk: report, barriers, silentRuntime: report.silentRuntime })
  }
  for (const [id, paths] of examination.lostPaths) {
    const host = get(id)
    const encrypted = host.lostPaths.filter(({ isEncrypted }) => isEncrypted)
    hosts.set(id, { ...host, lostPaths: [...paths, ...encrypted] })
  }
  for (const id of examination.reports.keys()) hosts.set(id, { ...get(id), isAlive: true })
  for (const id of examination.silent)
    hosts.set(id, { ...emptyHostHealth, aheadMs: 0, isAlive: false })
  return { ...reports, hosts }
}

/** Returns an `ok` for each area that the swarm uses and that has no problem. */
function listPassed(view: View, problems: readonly Problem[]): readonly Finding[] {
  const [routed] = listRoutedServices(view)
  const routers = listRouters(view)
  const hasHomes = [...view.volumes.list()].some((each) => each.nodeId !== '' && !each.isForgotten)
  const areas: readonly (readonly [Check, boolean, string])[] = [
    ['subnets', true, 'do not overlap with any route'],
    ['volumes', hasHomes, 'all volumes are at their homes'],
    ['services', true, 'all services have their tasks'],
    [
      'routes',
      routed !== undefined && !problems.some(({ title }) => title.endsWith('no healthy task')),
      'all routes have their tasks, and no certificate has a problem',
    ],
    [
      'routes',
      routed !== undefined && routers.length < view.nodes.size,
      `${routers.length} of ${view.nodes.size} nodes answer for routes: "tsswarm route ls" names them, and says how to choose others`,
    ],
    [
      'backups',
      getBackupSchedule(view).settings !== undefined,
      'the last backup of the swarm has succeeded',
    ],
  ]
  return areas
    .filter(([check, isUsed]) => isUsed && !problems.some((each) => each.check === check))
    .map(([check, , message]) => ({ check, result: 'ok', message, advice: '' }))
}
