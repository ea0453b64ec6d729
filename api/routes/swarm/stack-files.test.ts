/** Tests the routes that show, plan and deploy a stack in Compose file format. */
import { expect, test } from 'vitest'
import { at, type Json, textAt } from '../../../lib/json/json.ts'
import { ApiClient } from '../../../test/api-client.ts'
import { REGISTRY_AUTH, specOf, TokenWorld } from '../../../test/token-world.ts'

const PATH = '/tsswarm/v1/stacks/shop'
const FILE = `services:
  web: { image: "nginx:1", container_name: web }
  db: { image: postgres, secrets: [key] }
secrets: { key: { external: true, name: shop_key } }
`

const digestOf = (byte: string): string => `sha256:${byte.repeat(32)}`

function publish(client: ApiClient, image: string, byte: string): void {
  const mediaType = 'application/vnd.oci.image.index.v1+json'
  const found = { mediaType, digest: digestOf(byte), sizeBytes: 7, platforms: [] }
  client.backend.images.registry.set(image, found)
}

async function ask(client: ApiClient, call: string, body?: Json): Promise<Json> {
  const reply = await client.ask(call, body)
  return JSON.parse(JSON.stringify({ status: reply.status, body: reply.body }))
}

test('an edit changes only what was edited, and secrets keep their data', async () => {
  const client = new ApiClient()
  const Labels = { 'com.docker.stack.namespace': 'shop' }
  await client.ask('POST /secrets/create', { Name: 'shop_key', Labels, Data: btoa('hidden') })
  publish(client, 'nginx:1', '01')
  publish(client, 'postgres', '0a')
  const first = await ask(client, `POST ${PATH}/file/deploy`, { File: FILE, Expect: 0 })
  expect(first).toMatchObject({
    status: 200,
    body: {
      Revision: 1,
      Notices: [expect.stringContaining('web: container_name is only a name on')],
    },
  })

  publish(client, 'nginx:2', '02')
  publish(client, 'postgres', '0b')
  const shown = await ask(client, `GET ${PATH}/file`)
  expect(shown).toMatchObject({ status: 200, body: { Revision: 1, Notices: [] } })
  const File = textAt(shown, 'body', 'File').replace('nginx:1', 'nginx:2')
  const edit = { File, Expect: 1, Prune: true }
  const Changes = [
    { Name: 'shop_default', Action: 'none' },
    { Name: 'shop_web', Action: 'update' },
    { Name: 'shop_db', Action: 'none' },
  ].map((change) => expect.objectContaining(change))
  const { index } = client.backend.store.view()
  const plan = await ask(client, `POST ${PATH}/file/plan`, edit)
  expect(at(plan, 'body', 'Changes')).toEqual(expect.arrayContaining(Changes))
  expect(client.backend.store.view().index).toBe(index)

  const deployed = await ask(client, `POST ${PATH}/file/deploy`, edit)
  expect(deployed).toMatchObject({ body: { Revision: 2, FormerRevision: 1 } })
  const view = client.backend.store.view()
  expect([...view.services.list()].map(({ spec }) => spec?.task?.container?.image).sort()).toEqual([
    `nginx:2@${digestOf('02')}`,
    `postgres:latest@${digestOf('0a')}`,
  ])
  expect(
    [...view.secrets.list()].map(({ spec }) => Buffer.from(spec?.data ?? []).toString()),
  ).toEqual(['hidden'])
  const late = await ask(client, `POST ${PATH}/file/deploy`, edit)
  expect(textAt(late, 'body', 'message')).toContain('has revision 2, not 1')
})

const WEB = 'services:\n  web:\n    image: x\n'
const bomb = ['a', 'b', 'c', 'd', 'e']
  .map((name, level, names) => {
    const item = level === 0 ? 'x' : `*${names[level - 1]}`
    return `x-${name}: &${name} [${Array(10).fill(item).join(', ')}]\n`
  })
  .join('')

test.each([
  [`${WEB}    port: 80`, 'compose.yaml:4: services.web: unknown key "port"'],
  [`${WEB}    deploy: { endpoint_mode: x }`, ':2: services.web: EndpointSpec.Mode'],
  [`${WEB}    deploy: { placement: { constraints: [x] } }`, 'compose.yaml:2: services.web: '],
  [`${WEB}    env_file: { path: a, required: false }`, ':4: services.web.env_file: this text'],
  [`${WEB}    label_file: /etc/hostname`, ':4: services.web.label_file: this text'],
  [`${WEB}    build: .`, ':4: services.web.build: this text'],
  [`${WEB}    extends: { file: compose.yaml, service: a }`, ':4: services.web.extends.file: this'],
  [`${WEB}    security_opt: ["seccomp=/a.json"]`, ':4: services.web.security_opt[0]: this text'],
  [`${WEB}    volumes: ["./data:/data"]`, ':4: services.web.volumes[0]: this text has no folder'],
  [`${WEB}    volumes: ["~/data:/data"]`, ':4: services.web.volumes[0]: this text has no folder'],
  [
    `${WEB}    user: \${PATH:?is unknown}`,
    ':4: services.web.user: the required variable PATH is missing a value: is unknown',
  ],
  [`${WEB}include: [/etc/hostname]`, ':4: include: this text'],
  [`${WEB}secrets: { a: { file: /etc/hostname } }`, ':4: secrets.a.file: this text'],
  [`${WEB}configs: { a: { environment: PATH } }`, ':4: configs.a.environment: this text'],
  ['', 'compose.yaml: the Compose file is empty'],
  ['services: {}', 'no active service'],
  [`${WEB}${bomb}`, 'too large'],
  [`${WEB}x-list: [${'1,'.repeat(40_000)}]`, ':1: too large'],
  [`${WEB}#${'x'.repeat(300_000)}`, 'larger than 256 KiB'],
])('invalid file %# is refused with its cause', async (File, cause) => {
  const client = new ApiClient()
  const line = Number(/:(\d+): /.exec(cause)?.[1]) || undefined

  for (const action of ['plan', 'deploy'])
    expect(await ask(client, `POST ${PATH}/file/${action}`, { File })).toEqual({
      status: 400,
      body: { message: expect.stringContaining(cause), line },
    })
})

test('only those who may deploy a stack can read its original file', async () => {
  const world = new TokenWorld()
  const File = `# the old password was hunter2\n${WEB}`
  await world.succeed(`POST ${PATH}/file/deploy`, { File })
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'blind', Permissions: ['stack:*'] })

  const own = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  expect((await own(`GET ${PATH}/original`)).body).toEqual({
    Revision: 1,
    Files: [{ Name: 'compose.yaml', Text: File }],
    Obstacle: '',
  })
  for (const token of [{ Role: 'view' }, { Role: 'blind' }, { Role: 'deploy', Stacks: ['blog'] }]) {
    const other = await world.asNew(token)
    for (const part of ['/original', '/file', '/history', ''])
      expect((await other(`GET ${PATH}${part}`)).text).not.toContain('hunter2')
  }
})

test.each([
  ['a service was changed by hand', WEB, ''],
  ['it has a variable', `${WEB}    user: \${WHO}`, 'it would change shop_web'],
  ['it needs another file', `${WEB}    env_file: a.env`, 'cannot refer to other files'],
])('an original file says whether it can be edited if %s', async (_, Text, obstacle) => {
  const world = new TokenWorld()
  await world.succeed(`POST ${PATH}/file/deploy`, { File: WEB })
  const objects = await world.succeed(`GET ${PATH}`)
  await world.succeed(`POST ${PATH}`, Object.assign({ Files: [{ Name: 'a', Text }] }, objects))
  await world.update(world.admin, '/services/shop_web', specOf('shop', 'web'))

  expect(await world.succeed(`GET ${PATH}/original`)).toMatchObject({
    Obstacle: obstacle && expect.stringContaining(obstacle),
  })
})

test('a rollback to a revision needs its grants, and sends no credentials to another registry', async () => {
  const world = new TokenWorld()
  const deploy = (container: object, RegistryAuth = '') =>
    world.succeed(`POST ${PATH}`, {
      Services: [{ Spec: specOf('shop', 'web', container), RegistryAuth }],
    })
  await deploy({ Mounts: [{ Type: 'bind', Source: '/etc', Target: '/etc' }] })
  await deploy({ Image: 'other.test/web:1' })
  for (const Image of ['web:3', 'web:4', 'web:5']) await deploy({ Image }, REGISTRY_AUTH)
  const ci = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  const rollBack = async (revision: number) => {
    const { text } = await world.update(ci, '/services/shop_web', {}, `&rollback=${revision}`)
    const [service] = world.backend.store.view().services.list()
    expect(JSON.stringify(service?.history)).not.toContain(REGISTRY_AUTH)
    return { text, ...service?.spec?.task?.container }
  }

  expect(await rollBack(1)).toMatchObject({ text: expect.stringContaining('host-path') })
  expect(await rollBack(3)).toMatchObject({ image: 'web:3', registryAuth: REGISTRY_AUTH })
  expect(await rollBack(2)).toMatchObject({ image: 'other.test/web:1', registryAuth: '' })
})
