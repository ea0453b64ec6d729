/**
 * Tests `docker network inspect --verbose` for tasks, services and nodes that have no address. A
 * missing address must be reported as an empty string, because the Docker client cannot parse any
 * other placeholder.
 */
import { isIP } from 'node:net'
import { expect, test } from 'vitest'
import { ApiClient } from '../test/api-client.ts'
import { TestBackend } from '../test/backend.ts'
import { network, node, service, task } from '../test/build.ts'

test('missing addresses are empty texts', async () => {
  const attached = { networkId: 'front', addresses: [] }
  const backend = new TestBackend({
    nodes: [node({ id: 'a', description: { hostname: 'ha' }, status: { addr: '' } })],
    networks: [network({ id: 'front' })],
    services: [service({ id: 'web', virtualIps: [{ networkId: 'front', addresses: [] }] })],
    tasks: [
      task({ id: 't1', nodeId: 'a', serviceId: 'web', networks: [attached] }),
      task({ id: 't2', nodeId: '', serviceId: 'web', networks: [attached] }),
    ],
  })

  const { status, text } = await new ApiClient(backend).ask('GET /networks/front?verbose=true')

  const addresses = [...text.matchAll(/"(?:VIP|IP|EndpointIP|Host IP)":"([^"]*)"/g)]
  expect(status).toBe(200)
  expect(addresses.length).toBeGreaterThanOrEqual(6)
  for (const [, address = ''] of addresses)
    expect(address === '' || isIP(address) > 0, address).toBe(true)
})
