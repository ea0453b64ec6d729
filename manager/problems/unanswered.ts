/** Finds the services whose tasks run, but do not listen on a published port. Their nodes report that. */
import type { Service, Task } from '../../proto/gen/objects.ts'
import { listPublishedTargets } from '../../rules/routes/declared-ports.ts'
import { listPorts } from '../model/networks.ts'
import { getState } from '../model/task.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import { type Problem, subjectOfService } from './problem.ts'

export function findUnansweredProblems({ view, suspects }: Facts): readonly Problem[] {
  return suspects.flatMap((service) => check(view, service) ?? [])
}

function check(view: View, service: Service): Problem | undefined {
  const published = listPublishedTargets(listPorts(service))
  if (published.length === 0) return undefined
  const listClosed = ({ status }: Task): readonly number[] =>
    published.filter((port) => status?.activity?.unansweredPorts.includes(port))
  const running = [...view.tasks.by('service', service.id)].filter(
    (task) => task.desiredState === 'running' && getState(task) === 'running',
  )
  const silent = running.filter((task) => listClosed(task).length > 0)
  if (silent.length === 0) return undefined
  // Many files publish a port that their program never uses, beside one that works.
  const isBroken = (task: Task): boolean =>
    listClosed(task).length === published.length ||
    listClosed(task).some((port) => task.succession?.listeningPorts.includes(port))
  const ports = [...new Set(silent.flatMap(listClosed))]
  const subject = subjectOfService(service)
  const who =
    running.length === 1 ? 'its task runs' : `${silent.length} of its ${running.length} tasks run`
  return {
    key: `unanswered ${service.id}`,
    check: 'services',
    severity: silent.some(isBroken) ? 'problem' : 'warning',
    subject,
    title: `"${subject.name}" does not answer on a published port`,
    cause: `${who}, but nothing listens on TCP ${ports.length === 1 ? 'port' : 'ports'} ${ports.join(', ')} for other hosts`,
    fix: `read its logs: tsswarm service logs ${subject.name}. If it uses another port, publish that one. If it needs more than five minutes to start, give it a health check`,
  }
}
