/**
 * Tests concurrent updates to a service. An update must not change fields that its client does not
 * know about, and must preserve changes that others made after the client read the service. It is
 * rejected only if another client changed the same value.
 */
import { expect, test } from 'vitest'
import { ApiClient, member } from '../test/api-client.ts'

const SPEC = {
  Name: 'web',
  Labels: { a: '1' },
  TaskTemplate: {
    ContainerSpec: {
      Image: 'nginx',
      Env: ['A=1'],
      Privileged: true,
      OomScoreAdj: 5,
      Mounts: [{ Type: 'volume', Source: 'v', Target: '/d', VolumeOptions: { Subpath: 'x' } }],
    },
    RestartPolicy: { Condition: 'any', Delay: 1e9, MaxDelay: 9e9 },
    Disconnect: { LostAfter: 300e9 },
  },
  Mode: { Replicated: { Replicas: 2 } },
  EndpointSpec: {
    Ports: [{ TargetPort: 80, PublishedPort: 8082, PublishMode: 'host', Interface: 'eth1' }],
  },
  DisruptionBudget: { MaxUnavailable: 1 },
}

type Seen = { readonly version: number; readonly spec: typeof SPEC }

async function see(client: ApiClient): Promise<Seen> {
  const { body } = await client.ask('GET /services/web')
  return {
    version: Number(member(member(body, 'Version'), 'Index')),
    spec: JSON.parse(JSON.stringify(member(body, 'Spec'))),
  }
}

async function begin(): Promise<{ readonly client: ApiClient; readonly seen: Seen }> {
  const client = new ApiClient()
  expect((await client.ask('POST /services/create', SPEC)).status).toBe(201)
  return { client, seen: await see(client) }
}

/**
 * Returns the spec that an API 1.41 client sends after adding an environment variable. It lacks all
 * newer fields.
 */
function withoutNewer({ spec }: Seen): unknown {
  return {
    Name: spec.Name,
    Labels: spec.Labels,
    TaskTemplate: {
      ContainerSpec: {
        Image: 'nginx:2',
        Env: ['A=1', 'V=2'],
        Mounts: [{ Type: 'volume', Source: 'v', Target: '/d' }],
      },
      RestartPolicy: { Condition: 'any', Delay: 1e9 },
    },
    Mode: spec.Mode,
    EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8082, PublishMode: 'host' }] },
  }
}

test('fields that are newer than the client’s API version are kept', async () => {
  const { client, seen } = await begin()

  const update = `POST /v1.41/services/web/update?version=${seen.version}`
  expect((await client.ask(update, withoutNewer(seen))).status).toBe(200)

  const { spec } = await see(client)
  const container = { ...seen.spec.TaskTemplate.ContainerSpec, Image: 'nginx:2' }
  expect(spec).toEqual({
    ...seen.spec,
    TaskTemplate: {
      ...seen.spec.TaskTemplate,
      ContainerSpec: { ...container, Env: ['A=1', 'V=2'] },
    },
  })
})

test('known fields that a client leaves out or sets to null are removed', async () => {
  const { client, seen } = await begin()
  const spec = { ...SPEC, DisruptionBudget: null, Labels: undefined }

  await client.ask(`POST /services/web/update?version=${seen.version}`, spec)

  const after = await see(client)
  expect(after.spec).toMatchObject({ Labels: {}, TaskTemplate: { Disconnect: {} } })
  expect(after.spec).not.toHaveProperty('DisruptionBudget')
})

test("tsswarm's own client removes its fields by leaving them out", async () => {
  const { client, seen } = await begin()
  const headers = { 'user-agent': 'tsswarm' }

  await client.ask(`POST /services/web/update?version=${seen.version}`, withoutNewer(seen), headers)

  const { spec } = await see(client)
  expect(spec).not.toHaveProperty('DisruptionBudget')
  expect(spec.TaskTemplate).not.toHaveProperty('Disconnect')
  expect(spec.TaskTemplate.ContainerSpec).not.toHaveProperty('Privileged')
})

test('updates of different fields by clients that read the same version all succeed', async () => {
  const { client, seen } = await begin()
  const { spec, version } = seen
  const asked = [
    ...Array.from({ length: 5 }, (_, at) => ({
      ...spec,
      Labels: { ...spec.Labels, [`l${at}`]: '' },
    })),
    { ...spec, Mode: { Replicated: { Replicas: 5 } } },
    { ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: 1 } },
  ]

  const replies = await Promise.all(
    asked.map((body) => client.ask(`POST /services/web/update?version=${version}`, body)),
  )

  expect(replies.map(({ status }) => status)).toEqual(asked.map(() => 200))
  expect((await see(client)).spec).toMatchObject({
    Labels: { a: '1', l0: '', l1: '', l2: '', l3: '', l4: '' },
    Mode: { Replicated: { Replicas: 5 } },
    TaskTemplate: { ForceUpdate: 1 },
  })
})

test('a value that another client has changed meanwhile is refused', async () => {
  const { client, seen } = await begin()
  const scale = (replicas: number): unknown => ({
    ...seen.spec,
    Mode: { Replicated: { Replicas: replicas } },
  })
  const update = `POST /services/web/update?version=${seen.version}`

  expect((await client.ask(update, scale(3))).status).toBe(200)

  expect(await client.ask(update, scale(4))).toMatchObject({
    status: 500,
    body: { message: 'update out of sequence' },
  })
  expect((await client.ask(`POST /services/web/update?version=1`, scale(4))).status).toBe(500)
})

test("a node keeps the deadline of its drains, which Docker's clients do not know", async () => {
  const client = new ApiClient()
  const read = async (): Promise<{
    readonly version: unknown
    readonly id: unknown
    readonly spec: object
  }> => {
    const { body } = await client.ask('GET /nodes')
    const node = Array.isArray(body) ? body[0] : undefined
    const version = member(member(node, 'Version'), 'Index')
    return { version, id: member(node, 'ID'), spec: Object(member(node, 'Spec')) }
  }
  const first = await read()
  await client.ask(`POST /nodes/${first.id}/update?version=${first.version}`, {
    ...first.spec,
    DrainDeadline: 60e9,
  })

  const { version, id, spec } = await read()
  const known = { ...spec, DrainDeadline: undefined, Labels: { a: 'b' } }
  await client.ask(`POST /nodes/${id}/update?version=${version}`, known)

  expect((await read()).spec).toMatchObject({ DrainDeadline: 60e9, Labels: { a: 'b' } })
})

test.each(['other', 'constructor'])('registryAuthFrom=%s is refused', async (value) => {
  const { client, seen } = await begin()
  const update = `POST /services/web/update?version=${seen.version}&registryAuthFrom=${value}`

  expect(await client.ask(update, seen.spec)).toMatchObject({
    status: 400,
    body: { message: 'registryAuthFrom: use one of spec and previous-spec' },
  })
})
