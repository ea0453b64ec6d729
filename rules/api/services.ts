/** Declares the operations on services, tasks and containers that Docker's API lacks. */

import { PORT_MAX } from '../../lib/port.ts'
import type { Operations } from './operation.ts'
import {
  about,
  between,
  choice,
  docker,
  type Infer,
  integer,
  list,
  object,
  some,
  text,
  texts,
  time,
  withKeywords,
} from './schema.ts'
import { PlanJson, RevisionJson, revision } from './stacks.ts'

export type RunJson = Infer<typeof RunJson>
const RunJson = object(
  {
    Result: choice('running', 'succeeded', 'failed', 'timed-out', 'replaced', 'skipped'),
    Tasks: about(texts, 'the ids of the tasks that are still kept with their logs, oldest first'),
  },
  {
    Run: about(integer, 'from 1; absent for times that were skipped'),
    Reason: about(text, 'why it was skipped or did not succeed'),
    ScheduledAt: about(time, 'absent for a run by hand'),
    LastScheduledAt: about(time, 'the last of the times that were skipped'),
    Author: about(text, 'who began a run by hand'),
    StartedAt: time,
    EndedAt: time,
  },
)

export type HealthJson = Infer<typeof HealthJson>
const HealthJson = object({
  Status: choice('starting', 'healthy', 'unhealthy'),
  FailingStreak: about(integer, 'checks that failed since the last good one'),
  Log: list(object({ Start: time, End: time, ExitCode: integer, Output: text })),
})

const MISSING = { 404: 'there is no such service' }
const NO_SCHEDULE = { 400: 'the service has no schedule', ...MISSING }
const IDLE = { 400: 'the service has no schedule, and no unfinished rollout', ...MISSING }

export const SERVICES = {
  'POST /services/plan': {
    id: 'planService',
    permission: 'service:update',
    summary: 'What the creation or update of a service would change',
    query: some({ canary: about(text, 'as for an update of the service') }),
    body: object({ Spec: docker('ServiceSpec') }, { ID: about(text, 'of the service to update') }),
    reply: PlanJson,
    refusals: { 400: 'the spec is invalid', ...MISSING },
  },
  'POST /services/:id/rollback/plan': {
    id: 'planServiceRollback',
    permission: 'service:update',
    summary: 'What the rollback of a service would change',
    query: some({ revision }),
    reply: PlanJson,
    refusals: { 400: 'the revision is not stored', ...MISSING },
  },
  'POST /services/:id/pause': {
    id: 'pauseService',
    permission: 'service:update',
    summary: 'Stops replacing the tasks of a service, or pauses its schedule',
    refusals: IDLE,
  },
  'POST /services/:id/resume': {
    id: 'resumeService',
    permission: 'service:update',
    summary: 'Continues a paused update, rollback or schedule',
    refusals: IDLE,
  },
  'POST /services/:id/promote': {
    id: 'promoteService',
    permission: 'service:update',
    summary: 'Ends a canary, so that its version replaces all tasks of the service',
    refusals: { 400: 'the service has no canary, or its canary does not run', ...MISSING },
  },
  'GET /services/:id/history': {
    id: 'showServiceHistory',
    permission: 'service:read',
    summary: 'The latest revisions of a service, newest first',
    reply: list(RevisionJson),
    refusals: MISSING,
  },
  'GET /services/:id/runs': {
    id: 'listServiceRuns',
    permission: 'service:read',
    summary: 'The latest runs of a scheduled job, and the times that were skipped, newest first',
    reply: list(RunJson),
    refusals: NO_SCHEDULE,
  },
  'POST /services/:id/runs': {
    id: 'runService',
    permission: 'service:update',
    summary: 'Begins a run of a scheduled job now',
    status: 201,
    reply: object({ Run: integer }),
    refusals: { ...NO_SCHEDULE, 409: 'an earlier run has not ended' },
  },
  'GET /tasks/:id/health': {
    id: 'showTaskHealth',
    permission: 'service:read',
    summary: "The last health checks of a task, oldest first. The task's node needs the full id.",
    query: some({
      consistency: withKeywords(choice('linearizable', 'stale'), {
        default: 'linearizable',
        description: 'stale: the state of this manager, without asking the others',
      }),
    }),
    reply: HealthJson,
    refusals: {
      400: 'the consistency value is invalid, or the id prefix matches several tasks',
      404: 'the task does not exist, or its health is unknown',
      503: 'the task is not running on this node, which is not a manager',
    },
  },
  'POST /containers/:name/exec': {
    id: 'createExecOnNode',
    permission: 'container:exec',
    summary: 'Creates a command in a standalone container of any node, which this manager starts',
    query: some({ node: about(text, 'id or name; default: this node') }),
    body: docker('ExecConfig'),
    status: 201,
    reply: object({ Id: text }),
    refusals: {
      400: 'the command is invalid',
      404: 'there is no such node or standalone container',
      409: 'the container is not running',
    },
  },
  'POST /services/:id/forward': {
    id: 'checkServicePort',
    permission: 'container:exec',
    summary:
      "Checks that a port of a service's task can be reached. With `Upgrade: tcp`, it connects.",
    query: object({ port: about(between(1, PORT_MAX), 'the TCP port in the task') }),
    refusesUnknownParameters: true,
    reply: object({ Task: about(text, 'its name'), Node: about(text, 'its name, or its id') }),
    refusals: {
      400: 'nothing listens on the port, or the task has no network of its own',
      ...MISSING,
      409: 'the service has no running task',
    },
  },
  'POST /exec/:id/kill': {
    id: 'signalExec',
    permission: 'container:exec',
    summary: 'Sends a signal to a command in a container',
    query: some({ signal: about(text, 'name or number; default: SIGKILL') }),
    refusals: {
      400: 'the signal does not exist',
      404: 'the command does not exist on this node',
      409: 'the command is not running',
    },
  },
} as const satisfies Operations
