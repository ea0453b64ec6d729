/** Tests that a stack's stored variables keep the rights of their authors, and stay hidden. */

import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { CLAIMS } from '../../../manager/model/claims/table.ts'
import { readSettings } from '../../../manager/model/stack-settings/settings.ts'
import { member } from '../../../test/api-client.ts'
import { type Asker, specOf, TokenWorld } from '../../../test/token-world.ts'

const PATH = '/tsswarm/v1/stacks/pr'
const TOKEN = { Name: 'ci', Role: 'deploy', Stacks: ['pr'] }
const fileOf = (web: string, rest = '') =>
  `services: { web: { image: web, ${web.replaceAll('%', '$')} } }\n${rest.replaceAll('%', '$')}`
const MOUNT = fileOf("volumes: ['%{DATA:-data}:/data']", 'volumes: { data: {} }')
let world: TokenWorld
let ci: Asker

const set = async (ask: Asker, values: object) =>
  expect((await ask(`POST ${PATH}/env`, { Set: values })).status).toBe(200)
const deploy = (File: string) => world.admin(`POST ${PATH}/file/deploy`, { File })

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  ci = await world.asNew(TOKEN)
})

describe("a token's variable", () => {
  test("mounts no host path in an administrator's deployment, until an administrator sets it", async () => {
    await deploy(MOUNT)
    await set(ci, { DATA: '/root/private' })
    await set(world.admin, { LOG_LEVEL: 'debug' })

    const refused = await world.admin(`POST ${PATH}/env/deploy`)
    const plan = await world.succeed(`POST ${PATH}/file/plan`, { File: MOUNT })

    expect(refused.status).toBe(403)
    expect(refused.text).toMatch(/\(DATA\) from token ci.*host-path=….*stack env update pr/)
    expect(member(plan, 'Refusal')).toContain('(DATA) from token ci')
    await set(world.admin, { DATA: '/root/private' })
    expect(await world.succeed(`POST ${PATH}/env/deploy`)).toMatchObject({ Effect: 'deployed' })
  })

  test.each([
    ['true', fileOf('privileged: %A'), '--grant privileged'],
    ['blog_key', fileOf('secrets: [s]', 'secrets: { s: { external: true, name: %A } }'), 'secret='],
    ['blog_key', fileOf('configs: [c]', 'configs: { c: { content: x, name: %A } }'), 'config'],
    [
      'blog_net',
      fileOf('networks: [n]', 'networks: { n: { external: true, name: %A } }'),
      'network=',
    ],
    ['blog_data', fileOf("volumes: ['data:/v']", 'volumes: { data: { name: %A } }'), 'volume='],
    ['blog.test', fileOf("deploy: { labels: { tsswarm.route: '%A/a:80' } }"), 'may not add route'],
  ])('%s is refused in %s', async (A, File, cause) => {
    const Add = [{ Service: 'web', Route: 'blog.test:80' }]
    await world.succeed('POST /tsswarm/v1/stacks/blog/routes', { Add })
    await set(ci, { A })

    expect((await deploy(File)).text).toMatch(new RegExp(`from token ci.*${cause}`))
  })

  test('may use the grants of its author, until the token is removed', async () => {
    const Grants = ['host-path']
    await set(await world.asNew({ ...TOKEN, Name: 'ops', Grants }), { DATA: '/srv' })
    expect((await deploy(MOUNT)).status).toBe(200)

    await world.succeed('DELETE /tsswarm/v1/tokens/ops')

    expect((await deploy(MOUNT)).status).toBe(200)
    expect((await deploy(MOUNT.replace(':/data', ':/other'))).text).toContain(
      'no longer has access',
    )
    expect((await deploy(fileOf('user: nobody'))).status).toBe(200)
  })

  test('leaves an unchanged privileged service deployable, and cannot choose its code', async () => {
    const File = fileOf("environment: ['A=%A'] }, agent: { privileged: true, image: '%{B:-agent}'")
    await deploy(File)

    await set(ci, { A: '1' })
    expect(await world.succeed(`POST ${PATH}/env/deploy`)).toMatchObject({ Effect: 'deployed' })
    await set(ci, { B: 'other' })
    expect((await deploy(File)).text).toContain('--grant privileged')
  })

  test('does not block a route that an administrator has given to the stack', async () => {
    const routeTo = (Route: string) => ({ Add: [{ Service: 'web', Route }] })
    await world.succeed('POST /tsswarm/v1/stacks/blog/routes', routeTo('blog.test:80'))
    await world.succeed(`POST ${PATH}/routes`, routeTo('blog.test/pr:80'))
    await set(ci, { A: '1' })

    expect((await deploy(MOUNT)).status).toBe(200)
  })

  test.each(['token', 'administrator'])(
    "has the token's rights if the %s wrote it and the other rolls back",
    async (writer) => {
      const [first, second] = writer === 'token' ? [ci, world.admin] : [world.admin, ci]
      await set(first, { DATA: '/etc' })
      await set(world.admin, { DATA: 'data' })
      await second(`POST ${PATH}/env/rollback`)

      expect((await deploy(MOUNT)).text).toContain('(DATA) from token ci')
    },
  )

  test('has the rights of the named token if an older leader has stored it', async () => {
    await set(ci, { DATA: '/etc' })
    await set(world.admin, { A: '1' })
    const settings = readSettings(world.backend.store.view(), 'pr')
    const revisions = settings.revisions.map((each) => ({ ...each, writers: undefined }))
    const object = { ...settings, revisions }
    world.backend.commit([{ kind: 'update', table: 'stackSettings', object }])

    expect((await deploy(MOUNT)).text).toContain('(DATA) from token ci')
    await set(world.admin, { B: '1' })
    expect((await deploy(MOUNT)).text).toContain('(DATA) from token ci')
  })

  test("adds no route after its token is removed, because that token's domains are gone", async () => {
    const file = fileOf("deploy: { labels: { tsswarm.route: '%{HOST:-a.pr.test}:80' } }")
    const limited = await world.asNew({ ...TOKEN, Name: 'limited', Domains: ['*.pr.test'] })
    await deploy(file)
    await set(limited, { HOST: 'bank.test' })
    expect((await deploy(file)).text).toContain('limited to the domains')

    await world.succeed('DELETE /tsswarm/v1/tokens/limited')

    expect((await deploy(file)).text).toMatch(
      /from token limited.*may not add a route.*stack env update/,
    )
    expect((await deploy(file.replace('HOST', 'OTHER'))).status).toBe(200)
    await set(world.admin, { HOST: 'bank.test' })
    expect((await deploy(file)).status).toBe(200)
  })

  test('holds back only new hosts after a rotation, until the new token stores it again', async () => {
    const withRoutes = (...routes: readonly string[]) =>
      fileOf(`user: '%{A}', x-tsswarm: { routes: ${JSON.stringify(routes)} }`)
    await set(ci, { A: 'a' })
    await deploy(withRoutes('pr.test:80'))
    await world.succeed('DELETE /tsswarm/v1/tokens/ci')
    const next = await world.asNew(TOKEN)

    expect((await deploy(withRoutes('pr.test:80', 'pr.test/api:80'))).status).toBe(200)
    expect((await deploy(withRoutes('new.test:80'))).text).toMatch(
      /from an earlier token ci.*new\.test.*Any token of the stack .*stack env update/,
    )
    await set(next, { A: 'a' })
    expect((await deploy(withRoutes('new.test:80'))).status).toBe(200)
  })

  test('cannot lose its author by being removed during a deployment', async () => {
    await set(ci, { DATA: '/etc' })
    await ci(`DELETE ${PATH}/env`)
    const Services = [{ Spec: specOf('pr', 'web') }]

    const reply = await world.admin(`POST ${PATH}`, { Services, EnvRevision: 1 })

    expect(reply.text).toContain('have changed during the deployment')
  })
})

test("a token's stored file keeps its rights, until an administrator deploys it in the editor", async () => {
  const File = fileOf("user: '%{A:-a}', privileged: '%{DEBUG:-false}'")
  expect((await ci(`POST ${PATH}/file/deploy`, { File })).status).toBe(200)
  await set(world.admin, { A: 'b' })
  expect(await world.succeed(`POST ${PATH}/env/deploy`)).toMatchObject({ Effect: 'deployed' })
  await set(world.admin, { DEBUG: 'true' })

  expect((await world.admin(`POST ${PATH}/env/deploy`)).text).toMatch(
    /is from token ci.*--grant privileged/,
  )
  expect((await deploy(File)).status).toBe(200)
  await set(world.admin, { A: 'c' })
  expect(await world.succeed(`POST ${PATH}/env/deploy`)).toMatchObject({ Effect: 'deployed' })
})

test.each(["user: '%{NONE:?%{PASSWORD}}'", 'stop_grace_period: %PASSWORD'])(
  'the plan of a file with %s is recorded, and its error hides the value',
  async (web) => {
    await set(world.admin, { PASSWORD: 'hunter2' })

    const { text } = await ci(`POST ${PATH}/file/plan`, { File: fileOf(web) })

    expect(text).toContain('…')
    expect(text).not.toContain('hunter2')
    expect(world.audited.at(-1)).toMatchObject({
      User: 'ci',
      Action: 'POST /tsswarm/v1/stacks/:name/file/plan',
      Object: 'pr',
    })
  },
)

test.each([
  ['an error', fileOf('stop_grace_period: %PIN')],
  ['a name', fileOf('networks: [n]', "networks: { n: { name: 'pr_%{PIN}' } }")],
])('reading the original file, which is not recorded, shows no value in %s', async (_, file) => {
  await set(world.admin, { PIN: '1s' })
  await deploy(file)
  await world.update(world.admin, '/services/pr_web', specOf('pr', 'web', { Image: 'other' }))
  await set(world.admin, { PIN: 'x4711' })

  const { body } = await ci(`GET ${PATH}/original`)

  expect(member(body, 'Obstacle')).toMatch(/variables/)
  expect(member(body, 'Obstacle')).not.toContain('4711')
})

describe('a variable that a token has removed', () => {
  const File = fileOf("volumes: ['%{DATA:-/etc}:/data']", 'volumes: { data: {} }')

  beforeEach(async () => {
    await set(world.admin, { OTHER: '1' })
    await set(world.admin, { DATA: 'data' })
    await deploy(File)
  })

  test.each([
    ['by name', `POST ${PATH}/env`, { Remove: ['DATA'] }],
    ['by a rollback', `POST ${PATH}/env/rollback`, undefined],
    ['with all others', `DELETE ${PATH}/env`, undefined],
  ])('%s chooses no default, until an administrator removes it too', async (_, request, body) => {
    expect((await ci(request, body)).status).toBeLessThan(300)
    await set(world.admin, { OTHER: '2' })

    expect((await deploy(File)).text).toMatch(/removed DATA\) from token ci.*stack env rm pr/)
    await world.succeed(`POST ${PATH}/env`, { Remove: ['DATA'] })
    expect((await deploy(File)).status).toBe(200)
  })

  test('keeps its author among many others', async () => {
    const names = Array.from({ length: 30 }, (_, at) => `A${at}`)
    await set(ci, Object.fromEntries(names.map((name) => [name, '1'])))
    await ci(`POST ${PATH}/env`, { Remove: [...names, 'DATA'] })
    await world.succeed(`POST ${PATH}/env`, { Remove: names.sort().slice(0, 20) })

    expect((await deploy(File)).text).toContain('from token ci')
  })
})

test("an administrator's env file does not copy a token's value", async () => {
  await set(ci, { A: '/etc' })
  await set(world.admin, { B: 'data' })

  const copy = (name: string) => world.admin(`POST ${PATH}/env`, { Text: `DATA=$${name}` })

  expect([(await copy('A')).status, (await copy('B')).status]).toEqual([403, 200])
})

test('a variable without its claim does not reach a deployment', async () => {
  await set(ci, { A: 'stored' })
  const spy = vi
    .spyOn(CLAIMS, 'variables')
    .mockReturnValue({ revision: 1, variables: [], removed: [] })
  onTestFinished(() => spy.mockRestore())

  expect((await deploy(fileOf("user: '%{A:?is missing}'"))).text).toContain('is missing')
  expect(await world.succeed(`POST ${PATH}/env/values`)).toMatchObject({ Variables: [] })
})
