/** Says what to do about the error of a task, with commands that work as they are printed. */

import { quote } from '../../lib/shell/quote.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { findDetail, hasReason } from '../../rules/reasons/codes.ts'
import { matchesConstraints, parseConstraint } from '../model/constraint.ts'
import { isNodeReady, nameOfNode } from '../model/node.ts'
import { nameOfNodeId } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import { compareNames } from './broken-links.ts'
import { formatLoginCommand } from './logins.ts'
import { subjectOfService } from './problem.ts'

const NODE_LABELS = 'node.labels.'
const MEBIBYTE: number = 1024 ** 2

/** `task` must have the detailed error from `PendingTasks`. */
export function adviseOnTask(view: View, service: Service, task: Task): string {
  const { name } = subjectOfService(service)
  const { status } = task
  const update = (flags: string): string => `tsswarm service update ${flags} ${name}`
  const logs = `tsswarm service logs ${name}`
  const limitBytes = task.spec?.resources?.limits?.memoryBytes ?? 0
  const path = findDetail(status, 'no-bind-source')
  if (hasReason(status, 'out-of-memory'))
    return limitBytes > 0
      ? `give it more memory: ${update(`--limit-memory ${Math.ceil((2 * limitBytes) / MEBIBYTE)}M`)}`
      : `${nameOfNodeId(view, task.nodeId)} ran out of memory: give its services --limit-memory and --reserve-memory`
  if (hasReason(status, 'unhealthy'))
    return `find out why its health check fails: ${logs}; if the check is wrong, correct it with --health-cmd, or turn it off: ${update('--no-healthcheck')}`
  if (path !== undefined)
    return `create the path on ${nameOfNodeId(view, task.nodeId)}: mkdir -p ${toWord(path)}; or correct the mount`
  if (hasReason(status, 'pull-denied'))
    return `log in with a user who may pull the image: ${formatLoginCommand(view, service)}; or correct its name: ${update('--image IMAGE')}`
  if (hasReason(status, 'no-image'))
    return `check the registry and the login, or correct the name of the image: ${update('--image IMAGE')}`
  if (hasReason(status, 'no-program')) {
    const flag = task.spec?.container?.command.length ? '--entrypoint' : '--args'
    return `name a program that the image has: ${update(`${flag} COMMAND`)}`
  }
  if (hasReason(status, 'host-folder'))
    return `let the node that has its files take the task; or copy them to another node, and name that: ${update('--constraint-add node.hostname==NODE')}`
  const placement = hasReason(status, 'no-node') && adviseOnPlacement(view, task, update)
  if (placement) return placement
  const output = status?.container?.startedMs ? `, and its output: ${logs}` : ''
  return `see tsswarm service ps --no-trunc ${name}${output}`
}

function adviseOnPlacement(
  view: View,
  { spec, status }: Task,
  update: (flags: string) => string,
): string | undefined {
  const texts = spec?.placement?.constraints ?? []
  const nodes = [...view.nodes.list()]
  const listMatching = (these: readonly string[]): readonly Node[] => {
    const constraints = these.map(parseConstraint)
    return nodes.filter((node) => matchesConstraints(constraints, node))
  }
  const allowed = listMatching(texts)
  // A caller who may not read nodes sees none.
  const unmet = nodes.length > 0 && texts.find((text) => listMatching([text]).length === 0)
  if (unmet) {
    const { key, operator, value } = parseConstraint(unmet)
    const remove = `remove the constraint: ${update(`--constraint-rm ${toWord(unmet)}`)}`
    const others = texts.filter((text) => text !== unmet)
    const [node] = listMatching(others).filter(isNodeReady).sort(compareNames)
    if (!key.startsWith(NODE_LABELS) || operator !== '==' || node === undefined) return remove
    const label = toWord(`${key.slice(NODE_LABELS.length)}=${value}`)
    return `label a node: tsswarm node update --label-add ${label} ${toWord(nameOfNode(node))}; or ${remove}`
  }
  const [resting] = allowed
    .filter((node) => node.status?.state === 'ready' && !isNodeReady(node))
    .sort(compareNames)
  if (resting !== undefined && !allowed.some(isNodeReady))
    return `let a node take tasks: tsswarm node update --availability active ${toWord(nameOfNode(resting))}`
  const flags = [
    ...(hasReason(status, 'lacks-cpus') ? ['--reserve-cpu 0'] : []),
    ...(hasReason(status, 'lacks-memory') ? ['--reserve-memory 0'] : []),
  ]
  if (flags.length === 0) return undefined
  return `add a node, or reserve less, or nothing at all: ${update(flags.join(' '))}`
}

function toWord(text: string): string {
  return /^\w[\w./=-]*$|^\/[\w./-]*$/.test(text) ? text : quote(text.replaceAll('\0', ''))
}
