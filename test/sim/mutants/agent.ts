/**
 * Mutants (deliberately planted bugs) in manager-agent communication: sessions, failure detection,
 * and how task assignments are sent and processed.
 */
import type { Mutant } from './mutant.ts'

export const agentMutants: readonly Mutant[] = [
  {
    name: 'older-assignment-accepted',
    file: 'agent/worker.ts',
    search: "if (message.full) return order < 0 ? 'stale' : 'accepted'",
    replacement: "if (message.full) return 'accepted'",
    caughtBy: 'T9',
    why: 'an agent follows a manager back in time',
  },
  {
    name: 'stale-absence-stops-task',
    file: 'agent/worker.ts',
    search: "    if (verdict !== 'accepted') return verdict\n",
    replacement:
      "    if (verdict === 'stale' && message.full) this.#removeUnassigned(message, wallMs)\n    if (verdict !== 'accepted') return verdict\n",
    caughtBy: 'T9',
    why: 'a stale assignment set stops newer tasks that it does not contain',
  },
  {
    name: 'set-from-stale-store',
    file: 'manager/dispatcher/dispatcher.ts',
    search: "    session.phase = 'confirming'\n    this.#reads.add(session)\n",
    replacement:
      "    session.phase = 'catching-up'\n    session.phaseMs = this.#nowMs\n    this.#catchingUp.add(session)\n    this.#catchUp(session)\n",
    caughtBy: 'T9',
    why: 'a lagging manager lets an agent without state stop newer tasks',
  },
  {
    name: 'stale-session-accepted',
    file: 'manager/leadership.ts',
    search: "    if (refusal !== undefined) throw new SwarmError('failed-precondition', refusal)\n",
    replacement: '',
    caughtBy: 'T9',
    why: 'reports of a clone or of a replaced process count for the node',
  },
  {
    name: 'paced-registration-marked-down',
    file: 'manager/dispatcher/dispatcher.ts',
    search: '    this.#relay.note(session, sequence, this.#nowMs)\n',
    replacement:
      "    if (session.phase === 'running') this.#relay.note(session, sequence, this.#nowMs)\n",
    caughtBy: 'L6',
    why: 'a node that waits for its registration is marked as down, and its tasks are replaced',
  },
  {
    name: 'task-adopted-twice',
    file: 'agent/worker.ts',
    search: 'newRecord(task, this.#leftovers.get(task.id), wallMs)',
    replacement: 'newRecord(task, undefined, wallMs)',
    caughtBy: 'A',
    why: 'an agent that lost its state starts running tasks a second time',
  },
  {
    name: 'told-start-not-believed',
    file: 'agent/task.ts',
    search: '  return isStartForgotten ? failUnseen(assigned, wallMs) : assigned\n',
    replacement: '  return isStartForgotten ? assigned : assigned\n',
    caughtBy: 'A',
    why: 'a host that was set back to an older copy repeats later starts',
  },
  {
    name: 'started-before-it-is-noted',
    file: 'agent/worker.ts',
    search: '    if (!mayBeUnsaved && !this.#durable.isDurable(entry.version)) return false\n',
    replacement: '',
    caughtBy: 'T9, A',
    why: 'after a crash the start of a task is unknown, and the task starts again',
  },
  {
    name: 'running-before-healthy',
    file: 'agent/task.ts',
    search: "  return transition(watched, { state: 'starting', wallMs: since })\n",
    replacement:
      '  return asRunning({ ...watched, status: { ...watched.status, timestampMs: since } }, wallMs)\n',
    caughtBy: 'H1',
    why: 'updates continue and connections arrive before the first successful health check',
  },
  {
    name: 'unhealthy-goes-on',
    file: 'engine/runtime/health.ts',
    search: "streak >= check.retries ? 'unhealthy' : state",
    replacement: "streak > 1e6 ? 'unhealthy' : state",
    caughtBy: 'H2, L2',
    why: 'an unhealthy container is never replaced',
  },
  {
    name: 'failures-never-forgiven',
    file: 'engine/runtime/health.ts',
    search: 'const judged = exitCode === 0 ? HEALTHY :',
    replacement:
      'const judged = exitCode === 0 ? { ...HEALTHY, failingStreak: health.failingStreak } :',
    caughtBy: 'T9',
    why: 'a container is stopped because of failed health checks from long ago',
  },
  {
    name: 'verdict-not-on-disk',
    file: 'agent/task.ts',
    search: '    (!isFailing(before) && isFailing(after)) ||\n',
    replacement: '',
    caughtBy: 'T9',
    why: 'after a crash, an unhealthy container that exited with 0 counts as complete',
  },
  {
    name: 'secret-left',
    file: 'manager/dispatcher/dependencies.ts',
    search: '    const removed = [...this.#sent].filter((id) => !needed.has(id))\n',
    replacement: '    const removed: string[] = []\n',
    caughtBy: 'K2',
    why: 'the data of a secret stays on a node where no task needs it',
  },
  {
    name: 'configs-not-sent',
    file: 'manager/dispatcher/dependencies.ts',
    search: '    const spec = (view.secrets.get(id) ?? view.configs.get(id))?.spec\n',
    replacement: '    const spec = view.secrets.get(id)?.spec\n',
    caughtBy: 'K1',
    why: 'a task starts without the configs of its service',
  },
]
