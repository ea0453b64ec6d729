/**
 * Tests that user-facing messages refer to nodes, services and networks by name rather than by ID.
 */
import { expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { ApiClient } from '../../test/api-client.ts'
import { TestBackend } from '../../test/backend.ts'
import { network, node, service } from '../../test/build.ts'

const [NODE, SERVICE, NETWORK, UNKNOWN] = ['n', 's', 'w', 'u'].map((letter) => letter.repeat(25))
const world = {
  nodes: [node({ id: NODE ?? '', description: { hostname: 'h2' } })],
  services: [service({ id: SERVICE ?? '', spec: { annotations: { name: 'web' } } })],
  networks: [network({ id: NETWORK ?? '', spec: { annotations: { name: 'front' } } })],
}

test('an error replaces known IDs with names, and keeps unknown IDs and IDs that follow a name', async () => {
  const backend = new TestBackend(world)
  const message = `node ${NODE}: service ${SERVICE} on "${NETWORK}" lacks ${UNKNOWN}, port of 'web' (${SERVICE})`
  backend.write = () => Promise.reject(new SwarmError('unavailable', message))

  const { body } = await new ApiClient(backend).ask('DELETE /services/web')

  expect(body).toEqual({
    message: `node h2: service web on "front" lacks ${UNKNOWN}, port of 'web' (${SERVICE})`,
  })
})

test('a gap in logs names the node', async () => {
  const backend = new TestBackend(world)
  backend.logEvents = [{ kind: 'gap', message: `node ${NODE} is not available` }]

  const { text } = await new ApiClient(backend).ask('GET /services/web/logs?stdout=1')

  expect(text).toContain('reasons: node h2 is not available')
})
