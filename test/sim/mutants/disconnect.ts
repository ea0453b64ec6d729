/**
 * Mutants (deliberately planted bugs) in the handling of unreachable nodes: when their tasks count
 * as lost, which tasks an agent stops on its own, and whether the original task or its replacement
 * survives.
 */
import type { Mutant } from './mutant.ts'

export const disconnectMutants: readonly Mutant[] = [
  {
    name: 'lost-after-ignored',
    file: 'manager/orchestrator/lost-tasks.ts',
    search: '  return node.stateSinceMs + getLostAfterMs(task.spec)\n',
    replacement: '  return node.stateSinceMs\n',
    caughtBy: 'D1',
    why: 'a short outage replaces tasks that should wait for their node',
  },
  {
    name: 'fence-not-waited-for',
    file: 'manager/orchestrator/lost-tasks.ts',
    search: 'node.stateSinceMs + getFenceMs(task.spec) : undefined',
    replacement: 'node.stateSinceMs : undefined',
    caughtBy: 'D3',
    why: 'an update starts a second writer while the first one is cut off and still runs',
  },
  {
    name: 'fence-forgotten-at-agent-restart',
    file: 'agent/worker.ts',
    search: 'if (isCutOff(entry.record, contactAgeMs))',
    replacement: 'if (this.#mayStartOrStop && isCutOff(entry.record, contactAgeMs))',
    caughtBy: 'D3',
    why: 'a daemon that restarts while it is cut off keeps its writer running beside the replacement',
  },
  {
    name: 'short-outage-restarts',
    file: 'manager/orchestrator/returning-tasks.ts',
    search: "return now >= giveUpMs ? 'given-up' : giveUpMs",
    replacement: "return 'given-up'",
    caughtBy: 'D5',
    why: 'a node must stop healthy tasks after an outage of a few seconds',
  },
  {
    name: 'surplus-kept-on-return',
    file: 'manager/orchestrator/returning-tasks.ts',
    search: "...endTasks(others, 'shutdown', now)]",
    replacement: ']',
    caughtBy: 'D4',
    why: 'the replacement of a task that returned with its node runs for ever',
  },
]
