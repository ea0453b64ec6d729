/**
 * Tests that every operation succeeds in each Docker Engine API version that introduced a
 * swarm-related change. Replies in all versions are validated against the OpenAPI definition of
 * version 1.50. The differences between versions are tested elsewhere.
 */
import { expect, test } from 'vitest'
import {
  CALLS,
  createExecs,
  forwardTo,
  NODES,
  newCallBackend,
  toRequest,
} from '../test/api-calls.ts'
import { ApiClient } from '../test/api-client.ts'

const VERSIONS = [
  ...['1.24', '1.25', '1.28', '1.29', '1.30', '1.31', '1.32', '1.37', '1.39', '1.40', '1.41'],
  ...['1.42', '1.44', '1.46', '1.48', '1.50', '1.55'],
]
/**
 * The supported operations of Docker's API, except for attaching to a container and unlocking the
 * swarm. Those two cannot succeed with an ordinary request, and are tested in `statuses.test.ts`.
 */
const OPERATIONS = Object.entries(CALLS).filter(
  ([operation]) => !/ \/(?:tsswarm\/|containers\/\{id\}\/attach|swarm\/unlock$)/.test(operation),
)

test.each(VERSIONS)('version %s has every operation', async (version) => {
  const refused: string[] = []
  // A server takes long to build, so one server answers for one backend after another.
  let backend = await newCallBackend()
  const client = new ApiClient(forwardTo(() => backend))
  for (const [operation, call] of OPERATIONS) {
    backend = await newCallBackend(call)
    const ids = operation.includes('/exec/') ? await createExecs(client) : new Map()
    backend.node = { ...backend.node, ...NODES[call.node ?? 'manager'] }
    const [request, ...rest] = toRequest(operation, call, ids)

    const { status, text } = await client.ask(request.replace(' /', ` /v${version}/`), ...rest)

    if (status >= 400) refused.push(`${operation}: ${status} ${text}`)
  }
  expect(refused).toEqual([])
})
