/**
 * Tests the renewal of registry credentials. When a client sends new credentials for one service,
 * they must also replace the outdated credentials of other services. A fake registry accepts or
 * rejects the credentials.
 */
import { expect, test } from 'vitest'
import { ApiClient, member } from '../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'

const login = (name: string, password: string): string =>
  Buffer.from(JSON.stringify({ username: name, password })).toString('base64url')
const OLD = login('ci', 'one')
const NEW = login('ci', 'two')

const specOf = (name: string, image: string) => ({
  Name: name,
  TaskTemplate: { ContainerSpec: { Image: image } },
  Mode: { Replicated: { Replicas: 1 } },
})

async function create(
  client: ApiClient,
  name: string,
  { image = `r.example/${name}:1`, auth = OLD },
): Promise<unknown> {
  const headers = auth === '' ? {} : { 'x-registry-auth': auth }
  const reply = await client.ask('POST /services/create', specOf(name, image), headers)
  expect(reply.status).toBe(201)
  return member(reply.body, 'Warnings')
}

function listLogins({ backend }: ApiClient): Readonly<Record<string, string | undefined>> {
  const services = [...backend.store.view().services.list()]
  return Object.fromEntries(
    services.map(({ spec }) => [spec?.annotations?.name, spec?.task?.container?.registryAuth]),
  )
}

test('one login renews the credentials of all services of that user and registry', async () => {
  const client = new ApiClient()
  const valid = login('team', 'valid')
  const gone = login('gone', 'expired')
  await create(client, 'same', {})
  await create(client, 'hub', { image: 'same:1' })
  await create(client, 'public', { auth: '' })
  await create(client, 'team', { auth: valid })
  await create(client, 'gone', { auth: gone })
  await create(client, 'forbidden', {})
  client.backend.images.isRefused = ({ image, registryAuth }) =>
    [OLD, gone].includes(registryAuth) || image.includes('/forbidden')

  const warnings = await create(client, 'new', { auth: NEW })

  expect(warnings).toBeNull()
  expect(listLogins(client)).toEqual({
    new: NEW,
    same: NEW,
    gone: NEW,
    hub: OLD,
    public: '',
    team: valid,
    forbidden: OLD,
  })
})

test('a copy that still works is renewed too, because it may expire', async () => {
  const client = new ApiClient()
  await create(client, 'web', {})

  await create(client, 'new', { auth: NEW })

  expect(listLogins(client)).toEqual({ web: NEW, new: NEW })
})

test('credentials that the registry refuses are not copied to others', async () => {
  const client = new ApiClient()
  await create(client, 'web', {})

  const warnings = await create(client, 'new', { auth: login('ci', 'wrong') })

  expect(warnings).toEqual([
    'other services keep their credentials for registry r.example: incorrect username or password',
  ])
  expect(listLogins(client)['web']).toBe(OLD)
})

test('nothing else changes: not the tasks, the update, nor the spec for a rollback', async () => {
  const client = new ApiClient()
  await create(client, 'web', {})
  const read = async () => (await client.ask('GET /services/web')).body
  const version = async () => Number(member(await read(), 'Version.Index'))
  const next = specOf('web', 'r.example/web:2')
  await client.ask(`POST /services/web/update?version=${await version()}`, next)
  const before = await read()
  const seen = await version()
  const tasks = (await client.ask('GET /tasks')).body

  await create(client, 'new', { auth: NEW })

  expect((await client.ask('GET /tasks?filters={"service":["web"]}')).body).toEqual(tasks)
  for (const part of ['Spec', 'PreviousSpec', 'UpdateStatus'])
    expect(member(await read(), part)).toEqual(member(before, part))
  const [web] = [...client.backend.store.view().services.by('name', 'web')]
  expect(web?.previousSpec?.task?.container?.registryAuth).toBe(NEW)
  // Renewing a service's registry credentials does not bump the service's version, so a client that
  // read the service earlier can still update it.
  const update = `POST /services/web/update?version=${seen}`
  expect((await client.ask(update, { ...next, Labels: { a: 'b' } })).status).toBe(200)
  expect(listLogins(client)['web']).toBe(NEW)
})

test('an update without other changes renews credentials', async () => {
  const client = new ApiClient(new TestBackend(SMALL_WORLD))
  await create(client, 'web', {})
  await create(client, 'api', {})
  const version = member((await client.ask('GET /services/api')).body, 'Version.Index')
  const update = `POST /services/api/update?version=${version}&registryAuthFrom=spec`
  const headers = { 'x-registry-auth': NEW }

  expect((await client.ask(update, specOf('api', 'r.example/api:1'), headers)).status).toBe(200)
  expect(listLogins(client)).toMatchObject({ api: NEW, web: NEW })
})
