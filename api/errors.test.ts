/** Tests the fields of refusals. Clients decide by them, so each is checked on a real refusal. */
import { expect, test } from 'vitest'
import { ApiClient, member } from '../test/api-client.ts'

const OWN = { 'user-agent': 'tsswarm' }
const WEB = { Name: 'shop_web', TaskTemplate: { ContainerSpec: { Image: 'nginx' } } }

test.each([
  ['no-container', 'GET /containers/absent/json', undefined],
  ['no-image', 'GET /images/absent/json', undefined],
  ['still-manager', 'DELETE /nodes/node1', undefined],
  [
    'stale-version',
    'POST /nodes/node2/update?version=999',
    { Role: 'worker', Availability: 'drain' },
  ],
  [undefined, 'GET /services/absent', undefined],
])(
  'our own client gets the reason %s for %s, and other clients get none',
  async (reason, request, sent) => {
    const client = new ApiClient()

    const own = await client.askUnchecked(request, sent, OWN)
    const other = await client.ask(request, sent)

    expect(own.body).toEqual({ message: expect.any(String), reason })
    expect(other.body).toEqual({ message: member(own.body, 'message') })
  },
)

test('a worker gives the reason no-manager', async () => {
  const client = new ApiClient()
  client.backend.node = { ...client.backend.node, isManager: false }

  const { body } = await client.ask('GET /tsswarm/v1/stacks')

  expect(body).toMatchObject({ reason: 'no-manager' })
})

test('every client of our own operations gets the reason', async () => {
  const { body } = await new ApiClient().ask('POST /tsswarm/v1/routing?version=999', {})

  expect(body).toMatchObject({ reason: 'stale-version' })
})

test.each([
  [{ EndpointSpec: { Mode: 'x' } }, { serviceIndex: 0 }, /^EndpointSpec\.Mode/],
  [
    { TaskTemplate: { ...WEB.TaskTemplate, Placement: { Constraints: ['x'] } } },
    { service: 'shop_web' },
    /^(?!service ).*constraint/i,
  ],
])('a stack with %j is refused with %j', async (change, subject, fault) => {
  const Services = [{ Spec: { ...WEB, ...change } }]

  const { body } = await new ApiClient().ask('POST /tsswarm/v1/stacks/shop', { Services })

  expect(body).toMatchObject({ ...subject, fault: expect.stringMatching(fault) })
})
