/**
 * Decides what an upgrade must do to keep fenced tasks running, and warns where it cannot
 * (docs/upgrades.md). `trial.ts` pauses the nodes that are named here.
 */

import { formatMilliseconds } from '../../lib/amount.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import { getExtensionMs, RESTART_RETURN_MS } from '../../rules/data/fence.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { listRunning, nameOfTask } from './health.ts'
import { isManager, listPending, type Plan } from './plan.ts'

export type Swarm = {
  readonly nodes: readonly Json[]
  readonly tasks: readonly Json[]
  readonly services: readonly Json[]
}

/** Returns the other nodes whose fenced tasks lose their leader while this node restarts. */
export function listLeaderless(node: Json, { nodes, tasks }: Swarm): readonly string[] {
  if (!holdsQuorum(node, nodes)) return []
  const ids = new Set(listFenced(tasks).map((task) => textAt(task, 'NodeID')))
  return [...ids].filter((id) => id !== textAt(node, 'ID'))
}

/** Warns of the fenced tasks on managers whose restart may outlast even a fence that was put off. */
export function listFenceWarnings(
  swarm: Swarm,
  plan: Plan & { readonly timeoutMs: number },
): readonly string[] {
  const pending = listPending(swarm.nodes, plan)
  return listFenced(swarm.tasks).flatMap((task) => {
    const node = pending.find((each) => textAt(each, 'ID') === textAt(task, 'NodeID'))
    const limitMs =
      Math.floor((getStopAfterMs(task) + getExtensionMs(RESTART_RETURN_MS)) / 1_000) * 1_000
    if (node === undefined || !holdsQuorum(node, swarm.nodes) || plan.timeoutMs <= limitMs)
      return []
    return `WARNING: task ${nameOfTask(task, swarm.services)} stops if the daemon of ${nameOfNode(node)} needs over ${formatMilliseconds(limitMs)} to start`
  })
}

/** The checks refuse a restart that would cost three or more managers their quorum. */
function holdsQuorum(node: Json, nodes: readonly Json[]): boolean {
  return isManager(node) && nodes.filter(isManager).length <= 2
}

function listFenced(tasks: readonly Json[]): readonly Json[] {
  return listRunning(tasks).filter((task) => getStopAfterMs(task) > 0)
}

function getStopAfterMs(task: Json): number {
  return (extensionsOf<'task'>(task).Spec?.Disconnect?.StopAfter ?? 0) / 1e6
}
