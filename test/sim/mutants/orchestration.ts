/**
 * Mutants (deliberately planted bugs) in the control loops: placement, slots, restarts and updates.
 */
import type { Mutant } from './mutant.ts'

export const orchestrationMutants: readonly Mutant[] = [
  {
    name: 'place-without-reservations',
    file: 'manager/scheduler/node-info.ts',
    search: '    info.nanoCpus += sign * reserved.nanoCpus\n',
    replacement: '',
    caughtBy: 'T4',
    why: 'nodes get more tasks than they have resources for',
  },
  {
    name: 'host-port-given-twice',
    file: 'manager/scheduler/filters.ts',
    search: "  for (const port of wanted.ports) if (info.hostPorts.has(port)) return 'host-port'\n",
    replacement: '',
    caughtBy: 'T5',
    why: 'the second task on a node cannot bind its port',
  },
  {
    name: 'max-replicas-exceeded',
    file: 'manager/scheduler/candidates.ts',
    search: 'this.countOn(info) >= this.#maxReplicas',
    replacement: 'this.countOn(info) > this.#maxReplicas',
    caughtBy: 'T5',
    why: 'a node gets one task of a service more than its spec allows',
  },
  {
    name: 'constraints-ignored',
    file: 'manager/model/demands.ts',
    search: "  if (!matchesConstraints(wanted.constraints, node)) return 'constraints'\n",
    replacement: '',
    caughtBy: 'T7',
    why: 'tasks run on nodes that their constraints forbid',
  },
  {
    name: 'drained-node-gets-tasks',
    file: 'manager/model/node.ts',
    search: "node.status?.state === 'ready' && (node.spec?.availability ?? 'active') === 'active'",
    replacement: "node.status?.state === 'ready'",
    caughtBy: 'T7',
    why: 'a drained node gets new tasks',
  },
  {
    name: 'node-down-not-replaced',
    file: 'manager/orchestrator/lost-tasks.ts',
    search: "  if (node.status?.state !== 'down') return undefined\n",
    replacement: '  if (node !== undefined) return undefined\n',
    caughtBy: 'L1, L2: not converged',
    why: 'tasks of a lost node are never started elsewhere',
  },
  {
    name: 'budget-exceeded-by-one',
    file: 'manager/orchestrator/disruption.ts',
    search: 'return Math.max(0, max - Math.max(0, slots - available))',
    replacement: 'return Math.max(0, max + 1 - Math.max(0, slots - available))',
    caughtBy: 'T8',
    why: 'updates and drains stop more tasks than the disruption budget allows',
  },
  {
    name: 'drained-before-its-successor-runs',
    file: 'manager/orchestrator/drain.ts',
    search: 'if (staying.some(isUp))',
    replacement: 'if (staying.length > 0)',
    caughtBy: 'T8',
    why: 'a start-first service is interrupted by a drain',
  },
  {
    name: 'slot-freed-before-task-stopped',
    file: 'manager/orchestrator/slots.ts',
    search:
      '    if (isDead(task)) continue\n    if (isWanted(task.desiredState)) return undefined\n',
    replacement:
      '    if (isDead(task) || !isWanted(task.desiredState)) continue\n    return undefined\n',
    caughtBy: 'L2',
    why: 'two tasks of a slot use the same volume at the same time',
  },
  {
    name: 'restart-delay-forgotten-at-leader-change',
    file: 'manager/orchestrator/restart.ts',
    search: 'export function newRestartReconciler(): Reconcile {\n',
    replacement:
      'const remembered = new Set<string>()\nexport function newRestartReconciler(): Reconcile {\n  remembered.clear()\n',
    also: [
      {
        search: '  return [lost, successor]',
        replacement:
          "  if (successor.kind !== 'remove') remembered.add(successor.object.id)\n  return [lost, successor]",
      },
      {
        search: 'Math.max(freeMs, held.startAfterMs)',
        replacement: 'Math.max(freeMs, remembered.has(held.id) ? held.startAfterMs : 0)',
      },
    ],
    caughtBy: 'T (delays)',
    why: 'each election ends the restart delays of all crashing tasks',
  },
  {
    name: 'parallelism-exceeded-by-one',
    file: 'manager/orchestrator/update-choice.ts',
    search: 'config.parallelism === 0 ? Infinity : config.parallelism\n',
    replacement: 'config.parallelism === 0 ? Infinity : config.parallelism + 1\n',
    caughtBy: 'T8',
    why: 'an update replaces more slots at once than its parallelism allows',
  },
  {
    name: 'surplus-of-one-kept',
    file: 'manager/orchestrator/replicated.ts',
    search: 'filled.length > replicas ? keepSlots',
    replacement: 'filled.length > replicas + 1 ? keepSlots',
    caughtBy: 'L1',
    why: 'a service has one replica too many',
  },
  {
    name: 'autoscaled-count-reset-by-deployment',
    file: 'manager/requests/services.ts',
    search: 'autoscalingOf(service, spec)',
    replacement: 'autoscalingOf(undefined, spec)',
    caughtBy: 'Q2',
    why: 'a deployment takes away the tasks that the load needs',
  },
  {
    name: 'task-removed-while-it-runs',
    file: 'manager/orchestrator/reaper.ts',
    search: "if (task.desiredState === 'remove' && !isOnNode)",
    replacement: "if (task.desiredState === 'remove')",
    caughtBy: 'T1',
    why: 'the next task of a slot starts beside a running container',
  },
  {
    name: 'status-backwards',
    file: 'manager/dispatcher/handlers.ts',
    search: '  if (!canAdvance(task, reported.state)) return false\n',
    replacement: '',
    caughtBy: 'T1, assertion "an observed state never goes down"',
    why: 'a late report sets a task back to an earlier state',
  },
]
