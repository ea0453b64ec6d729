/**
 * Represents standalone (`docker run`) containers as tasks, so that `exec`, `logs`, `cp`, `stats`
 * and similar requests use the same code for standalone and service containers.
 */
import {
  emptyContainerStatus,
  emptyMeta,
  emptyTask,
  emptyTaskStatus,
  type Task,
} from '../../proto/gen/objects.ts'
import {
  emptyStandaloneStatus,
  type StandaloneContainer,
  type StandaloneState,
} from '../../proto/gen/standalone.ts'
import type { TaskState } from '../../proto/gen/types.ts'
import type { Api } from '../route.ts'

const STATES: Readonly<Record<StandaloneState, TaskState>> = {
  created: 'ready',
  running: 'running',
  paused: 'running',
  restarting: 'failed',
  exited: 'failed',
}

export function asTask(container: StandaloneContainer, nodeId: string): Task {
  const { id, createdMs, task = emptyTask, status = emptyStandaloneStatus } = container
  const { state, pid, exitCode, startedMs, finishedMs, health, ports, error } = status
  return {
    ...task,
    nodeId,
    meta: { ...emptyMeta, createdMs },
    status: {
      ...emptyTaskStatus,
      state: STATES[state],
      error,
      health,
      hostPorts: ports,
      timestampMs: pid > 0 ? startedMs : finishedMs,
      container: { ...emptyContainerStatus, containerId: id, pid, exitCode, startedMs },
    },
  }
}

/**
 * Returns the standalone container that this task represents. Returns undefined if the task belongs
 * to a service.
 */
export function findStandalone(
  { backend }: Api,
  { id }: Pick<Task, 'id'>,
): StandaloneContainer | undefined {
  return backend.standalone.list().find((container) => container.id === id)
}
