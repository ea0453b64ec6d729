/** Names the objects that managers have set aside because of a bug (`../store/runner.ts`). */
import type { Fault } from '../../proto/gen/container-streams.ts'
import { describeLogin } from '../model/logins/logins.ts'
import { findVolume } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import {
  ADMINISTRATORS,
  type Problem,
  type Subject,
  subjectOfNode,
  subjectOfService,
} from './problem.ts'

const REPORT = "report the bug with the lines about it in the managers' logs"

export function findFaultProblems({ view, reports }: Facts): readonly Problem[] {
  const ofOthers = [...view.nodes.by('manager', 'manager')]
    .filter(({ id }) => id !== reports?.nodeId)
    .flatMap(({ id }) => reports?.hosts.get(id)?.raft?.faults ?? [])
  return [...(reports?.raft.faults ?? []), ...ofOthers].map((fault) => toProblem(view, fault))
}

function toProblem(view: View, fault: Fault): Problem {
  const { table, id, parts, reason } = fault
  const subject = findSubject(view, fault) ?? ADMINISTRATORS
  const common = {
    key: `fault ${table} ${id || parts}`,
    check: 'managers',
    severity: 'problem',
    subject,
  } as const
  if (table === '' || table === 'checks') {
    const title =
      table === ''
        ? `the managers' work on ${parts} pauses because of a bug`
        : `the list of problems is incomplete because of a bug in ${id}`
    return { ...common, title, cause: reason, fix: REPORT }
  }
  const name =
    subject === ADMINISTRATORS ? describe(view, fault) : `${subject.kind} ${subject.name}`
  return {
    ...common,
    title: `${name} is set aside because of a bug`,
    cause: `the managers' work on it (${parts}) has failed: ${reason}`,
    fix: `change or remove it, and ${REPORT}`,
  }
}

function findSubject(view: View, { table, id }: Fault): Subject | undefined {
  const service = table === 'services' ? view.services.get(id) : undefined
  if (service !== undefined) return subjectOfService(service)
  const node = table === 'nodes' ? view.nodes.get(id) : undefined
  if (node !== undefined) return subjectOfNode(node)
  const volume = table === 'volumes' ? findVolume(view, id) : undefined
  if (volume !== undefined)
    return { kind: 'volume', id: volume.id, name: id, labels: volume.labels }
  const network = table === 'networks' ? view.networks.get(id)?.spec?.annotations : undefined
  return network && { ...network, kind: 'network', id }
}

function describe(view: View, { table, id }: Fault): string {
  if (table === 'branches') return `the branch of stack ${view.branches.get(id)?.stack ?? id}`
  if (table === 'routings') return 'the table of routes'
  const login = view.logins.get(id)?.spec
  const name =
    (login && describeLogin(login)) ??
    view.certificates.get(id)?.name ??
    view.stackSettings.get(id)?.stack ??
    view.destinations.get(id)?.spec?.name
  return `${table.slice(0, -1)} ${name ?? id}`
}
