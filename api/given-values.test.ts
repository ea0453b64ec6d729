/** Tests that unusual values which Docker Engine accepts are accepted, and read back unchanged. */
import { expect, test } from 'vitest'
import { rawNumber } from '../lib/json/large-numbers.ts'
import { ApiClient, member } from '../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../test/backend.ts'

const LONGEST = '9223372036854775807'
const OWN = { 'user-agent': 'tsswarm' }
const ContainerSpec = { Image: 'web:1' }

function newClient(): ApiClient {
  return new ApiClient(new TestBackend(SMALL_WORLD))
}

async function update(client: ApiClient, path: string, spec: unknown, headers = {}) {
  const version = member((await client.ask(`GET ${path}`)).body, 'Version.Index')
  return client.ask(`POST ${path}/update?version=${version}`, spec, headers)
}

test('the previous spec of a service keeps the digits of its numbers', async () => {
  const client = newClient()
  const TaskTemplate = { ContainerSpec, ForceUpdate: rawNumber('17987294501234567') }
  await client.ask('POST /services/create', { Name: 'a', TaskTemplate })

  await update(client, '/services/a', { Name: 'a', TaskTemplate: { ContainerSpec } })

  expect((await client.ask('GET /services/a')).text).toMatch(
    /"PreviousSpec":.*"ForceUpdate":17987294501234567/,
  )
})

test("no reply has a signed number that Docker's clients cannot decode", async () => {
  const client = newClient()
  const create = (task: object) =>
    client.ask('POST /services/create', { Name: 'a', TaskTemplate: { ContainerSpec, ...task } })
  const above = rawNumber('9223372036854775808')

  expect((await create({ RestartPolicy: { Delay: above } })).status).toBe(400)
  expect((await create({ Resources: { Limits: { Pids: above } } })).status).toBe(400)
  await create({ RestartPolicy: { Delay: rawNumber(LONGEST), MaxAttempts: above } })

  // A task shows the stored value, as tsswarm's own client gets it.
  expect((await client.ask('GET /services/a', undefined, OWN)).text).toContain(
    '"Delay":9223372036854000000',
  )
})

test.each(['3600000000001', '9360000000000001', LONGEST])(
  'the durations of the swarm read back as %s, also after an update by tsswarm',
  async (digits) => {
    const client = newClient()
    const given = rawNumber(digits)
    const spec = { Dispatcher: { HeartbeatPeriod: given }, CAConfig: { NodeCertExpiry: given } }

    expect((await update(client, '/swarm', spec)).status).toBe(200)
    const own = member((await client.ask('GET /swarm', undefined, OWN)).body, 'Spec')
    expect((await update(client, '/swarm', own, OWN)).status).toBe(200)

    for (const path of ['/swarm', '/info'])
      expect((await client.ask(`GET ${path}`)).text).toContain(
        `"HeartbeatPeriod":${digits}},"CAConfig":{"NodeCertExpiry":${digits}}`,
      )
  },
)

test('a service may have the target port 0 and spaces in its host names', async () => {
  const client = newClient()
  const names = { Hostname: 'a b', DNSConfig: { Search: ['c d'] } }
  const spec = {
    Name: 'a',
    TaskTemplate: { ContainerSpec: { ...ContainerSpec, ...names } },
    EndpointSpec: { Ports: [{ PublishedPort: 8099, PublishMode: 'host' }] },
  }

  const { body } = await client.ask('POST /services/create', spec)

  expect(body).toMatchObject({ Warnings: [expect.stringContaining('no TargetPort')] })
  expect((await client.ask('GET /services/a')).body).toMatchObject({ Spec: spec })
})
