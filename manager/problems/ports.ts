/** Finds the services with a published port that a node could not open, that no program listens on, or that mirrors need. */
import type { Service, Task } from '../../proto/gen/objects.ts'
import { MIRROR_PORTS } from '../../rules/data/mirror.ts'
import { listPublishedTargets } from '../../rules/routes/declared-ports.ts'
import { listMirrorRivals } from '../model/claims/ports.ts'
import { CLAIMS } from '../model/claims/table.ts'
import { findClosedPorts, listClosedPorts } from '../model/closed-ports.ts'
import { listPorts } from '../model/networks.ts'
import { nameOfNode } from '../model/node.ts'
import { getState } from '../model/task.ts'
import type { View } from '../store/view.ts'
import { formatNodes } from './broken-links.ts'
import type { Facts } from './facts.ts'
import { type Problem, subjectOfService } from './problem.ts'

/** A node tries again every 10 s, and the port's previous user may be about to give it up. */
const DELAY_MS = 12_000

export function findPortProblems({ view }: Facts): readonly Problem[] {
  const closed = listClosedPorts(view)
  if (closed.size === 0) return []
  return [...view.services.list()].flatMap((service) => {
    const found = findClosedPorts(closed, service)
    const nodes = [...new Set(found.map(({ node }) => node))]
    return found.slice(0, 1).map(({ node, port }): Problem => {
      const { protocol, publishedPort, reason } = port
      const subject = subjectOfService(service)
      const { targetPort } =
        listPorts(service).find(
          (each) => each.protocol === protocol && each.publishedPort === publishedPort,
        ) ?? {}
      const target = `target=${targetPort},protocol=${protocol}`
      const place = nodes.length === 1 ? 'this node' : nameOfNode(node)
      return {
        key: `ports ${service.id}`,
        check: 'ports',
        severity: 'problem',
        subject,
        nodeId: node.id,
        title: `"${subject.name}" cannot be reached on ${formatNodes(nodes)}`,
        cause: `published port ${publishedPort}/${protocol} is not open on ${place}: ${reason}`,
        fix: `stop the program that uses the port, and it opens within 10 s; or let the swarm choose a free port: tsswarm service update --publish-rm ${target} --publish-add ${target} ${subject.name}`,
        delayMs: DELAY_MS,
      }
    })
  })
}

/** A request for such a port is refused, but a stored service keeps the port that it has. */
export function findMirrorPortProblems({ view }: Facts): readonly Problem[] {
  const rivals = [...listMirrorRivals(view)]
  if (rivals.length === 0 || ![...view.volumes.list()].some(({ mirror }) => mirror)) return []
  const { first, last } = MIRROR_PORTS
  return rivals.map((service) => {
    const subject = subjectOfService(service)
    return {
      key: `mirror ports ${service.id}`,
      check: 'ports',
      severity: 'warning',
      subject,
      title: `"${subject.name}" publishes a port that mirrors need`,
      cause: `each mirror on a node takes one of the ports ${first} to ${last}, and ${CLAIMS.mirrorPorts(view).length} are left`,
      fix: 'publish a port outside of that range',
    }
  })
}

/** The nodes report a task that runs, but does not listen. */
export function findUnansweredProblems({ view, suspects }: Facts): readonly Problem[] {
  return suspects.flatMap((service) => checkAnswers(view, service) ?? [])
}

function checkAnswers(view: View, service: Service): Problem | undefined {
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
