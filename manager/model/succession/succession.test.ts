/** Tests that a replacement task inherits the old task's ports, and when it gets a deadline to listen on them. */
import { expect, test } from 'vitest'
import {
  emptyActivity,
  emptyTaskStatus,
  emptyUpdateStatus,
  type Task,
} from '../../../proto/gen/objects.ts'
import { service, storeWith, task } from '../../../test/build.ts'
import { LISTEN_WITHIN_MS, withSuccession } from './succession.ts'

const activity = { ...emptyActivity, listeningPorts: [80] }
const WEB = { ...service({ id: 'web' }), specVersion: 2 }
const OLD: Task = {
  ...task({ id: 'old', serviceId: 'web', nodeId: 'n1' }),
  spec: undefined,
  specVersion: 1,
  runningClusterMs: 1,
  status: { ...emptyTaskStatus, state: 'running', activity },
}
const ROLLBACK = { ...emptyUpdateStatus, state: 'rollback-started', targetSpecVersion: 2 } as const

function follow(before: Task, subject = WEB): Task {
  const view = storeWith({}).view()
  return withSuccession(view, subject, task({ id: 'new', serviceId: 'web' }), before)
}

test.each([
  ['a new version', LISTEN_WITHIN_MS, follow(OLD)],
  ['the next attempt of a new version', LISTEN_WITHIN_MS, follow(follow(OLD))],
  ['a restart', 0, follow({ ...OLD, specVersion: 2 })],
  ['a rollback', 0, follow(OLD, { ...WEB, updateStatus: ROLLBACK })],
])('%s waits for the old port, with the limit %i', (_, listenWithinMs, { succession }) => {
  expect(succession).toMatchObject({ listeningPorts: [80], listenWithinMs })
})
