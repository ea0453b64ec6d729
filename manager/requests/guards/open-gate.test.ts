/** Tests who may lift or bypass a guard, and that the others hear what opens. */
import { beforeEach, expect, test } from 'vitest'
import { newPlanContext } from '../../../api/stacks/plan-context.ts'
import { readDeployment } from '../../../api/stacks/stack-deployment.ts'
import { emptyCommitRun } from '../../../proto/gen/branches.ts'
import { emptyCaller, emptyStackRollback, type WriteRequest } from '../../../proto/gen/control.ts'
import { member } from '../../../test/api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { handleWrite } from '../../handlers.ts'
import { listRoutes } from '../../model/routes/routes.ts'
import { describeRoutes } from '../../model/routes/sites.ts'
import { listStackServices } from '../../model/stacks.ts'
import { viewAfter } from '../../store/draft.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'

const PATH = 'POST /tsswarm/v1/stacks/shop'
const TOKEN = { Role: 'deploy', Stacks: ['shop', 'new'] }
const ANN = `user=ann:$1$a$${'a'.repeat(22)}`
const ADMIN = `s.test/admin:80,${ANN}`
const PORT = { EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] } }

let world: TokenWorld

beforeEach(async () => {
  world = await new TokenWorld().deploy()
})

function routed(routes: readonly string[], more: object = {}, name = 'web', stack = 'shop') {
  const own = Object.fromEntries(routes.map((route, at) => [`tsswarm.route.${at}`, route]))
  const Labels = { ...inStack(stack, name).Labels, ...own }
  return { ...specOf(stack, name), Labels, ...more }
}

const deploy = (ask: Asker, Spec: object, more: object = {}, path = PATH) =>
  ask(path, { Services: [{ Spec }], ...more })

function handle(body: WriteRequest['body'], more: Partial<HandlerContext> = {}): View {
  const view = world.backend.store.view()
  const context = { ...newPlanContext(view, 0), ...more }
  return viewAfter(view, handleWrite(view, { caller: emptyCaller, body }, context).changes)
}

const listShown = (stack = 'shop', view = world.backend.store.view()): readonly string[] =>
  listStackServices(view, stack)
    .flatMap((service) => describeRoutes(view, service))
    .toSorted()

test.each([
  [routed(['s.test/admin:80']), 'route s.test/admin loses user'],
  [routed([`${ADMIN},preflight`]), 'gets preflight'],
  [routed([ADMIN, 's.test/x:80,strip']), 'route s.test/x of shop_web opens'],
  [routed([ADMIN], PORT), 'published port 8080:80 of shop_web opens'],
  [routed([]), 'no longer protects shop_web'],
])('%j needs the grant, in a deployment and an update, and says: %s', async (spec, text) => {
  await deploy(world.admin, routed([ADMIN]))
  const [ci, trusted] = [
    await world.asNew(TOKEN),
    await world.asNew({ ...TOKEN, Grants: ['open'] }),
  ]

  const plan = await deploy(ci, spec, {}, `${PATH}?plan=true`)
  const refusals = [await deploy(ci, spec), await world.update(ci, '/services/shop_web', spec)]

  expect(member(plan.body, 'Refusal')).toContain('--grant open')
  for (const refused of refusals)
    expect([refused.status, refused.text]).toEqual([403, expect.stringMatching(`${text}.*open`)])
  expect((await deploy(world.admin, spec, {}, `${PATH}?plan=true`)).text).toContain(text)
  const { body } = await world.update(trusted, '/services/shop_web', spec)
  expect(member(body, 'Warnings')).toContainEqual(expect.stringContaining(text))
})

test('a token needs no grant for a first deployment, an unguarded service, or a removal', async () => {
  const ci = await world.asNew(TOKEN)
  const first = routed([`n.test:80,${ANN}`, 'm.test:80'], {}, 'web', 'new')

  const replies = [
    await deploy(ci, first, {}, 'POST /tsswarm/v1/stacks/new'),
    await deploy(ci, routed(['s.test:80'], PORT)),
    await deploy(ci, routed(['s.test:80', ADMIN])),
    await deploy(ci, routed(['s.test/admin/hook:80'], {}, 'hook')),
    await ci('DELETE /tsswarm/v1/stacks/new'),
  ]

  expect(replies.map(({ status }) => status)).toEqual([200, 200, 200, 200, 200])
})

test('a rollback and a remembered route need the grant too', async () => {
  await deploy(world.admin, routed(['s.test:80']))
  await deploy(world.admin, routed([`s.test:80,${ANN}`]))
  const ci = await world.asNew(TOKEN)

  const replies = [
    await ci(`${PATH}/rollback?revision=2`),
    await world.update(ci, '/services/shop_web', routed([]), '&rollback=previous'),
    await ci(`${PATH}/routes`, { Add: [{ Service: 'web', Route: 'b.test:80' }] }),
  ]

  for (const { text } of replies) expect(text).toContain('--grant open')
})

test('a commit may add a route, but lifts no guard, whatever its rights', async () => {
  await deploy(world.admin, routed([ADMIN]))
  await world.succeed(`${PATH}/follow`, { Repository: 'https://git.test/shop.git', Branch: 'main' })
  for (const branch of world.backend.store.view().branches.list()) {
    const object = { ...branch, commits: [{ ...emptyCommitRun, id: 'run' }] }
    world.backend.commit([{ kind: 'update', table: 'branches', object }])
  }
  const commit = (...routes: readonly string[]): View => {
    const body = { Services: [{ Spec: JSON.parse(JSON.stringify(routed(routes))) }] }
    const request = readDeployment(world.backend.store.view(), 'shop', body)
    return handle({ kind: 'stackDeploy', stackDeploy: { ...request, commitRunId: 'run' } })
  }

  expect(listShown('shop', commit(ADMIN, 's.test:80'))).toHaveLength(2)
  expect(() => commit(ADMIN, 'b.test:80')).toThrow('a commit cannot lift or bypass a guard')
})

test('an agent changes no login service, and no option of a login', async () => {
  const login = 's.test:80,login=gate:80'
  const gate = (Image: string) => ({
    ...routed(['gate.test:80'], {}, 'gate'),
    TaskTemplate: { ContainerSpec: { Image } },
  })
  await deploy(world.admin, gate('gate:1'))
  await deploy(world.admin, routed([`${login},login-header=X-User`]))
  const asAgent = async (spec: object) =>
    (await deploy(world.admin, spec, { KeepGuards: true })).text

  expect(await asAgent(gate('yes:1'))).toContain('shop_gate answers for a login')
  expect(await asAgent(routed([login]))).toContain('loses login-header=x-user')
  expect(await asAgent(gate('gate:1'))).toContain('"Action":"none"')
})

test('the code that goes back with the data opens nothing', async () => {
  await deploy(world.admin, routed(['s.test:80', 'old.test:80'], PORT))
  await deploy(world.admin, routed(['s.test:80', ADMIN]))
  const stackRollback = { ...emptyStackRollback, name: 'shop', revision: 2 }

  const view = handle({ kind: 'stackRollback', stackRollback }, { isOfRewind: true })

  expect(listShown('shop', view)).toEqual(['s.test', 's.test/admin (password)'])
  expect(listStackServices(view, 'shop')[0]?.spec?.endpoint?.ports ?? []).toEqual([])
})

test("Docker's deployment keeps a remembered route", async () => {
  const RouteEdit = { Add: [{ Service: 'web', Route: ADMIN }] }
  const spec = routed(['s.test:80'])
  await deploy(world.admin, spec, { RouteEdit })

  const Labels = { ...spec.Labels, 'com.docker.stack.image': 'web:1' }
  await world.update(world.admin, '/services/shop_web', { ...spec, Labels })

  expect(listShown()).toEqual(['s.test', 's.test/admin (password)'])
})

test.each([
  [[`s.test:80,${ANN}`], 'pr.test', ['pr.test (password)']],
  [['s.test:80', `${ADMIN},allow=::1`], 'pr.test', ['pr.test', 'pr.test/admin (password, allow)']],
  [[`s.test:80,${ANN}`], 'pr.test,allow=::1', ['pr.test (allow)']],
])("a preview of %j with --route %s has the file's guards: %j", async (routes, Route, shown) => {
  await deploy(world.admin, routed(routes))
  const more = { ExpiresSeconds: 3_600, RouteEdit: { Add: [{ Service: 'web', Route }] } }
  world.backend.stepsMax = 0

  await deploy(world.admin, routed(routes, {}, 'web', 'pr'), more, 'POST /tsswarm/v1/stacks/pr')

  const view = world.backend.store.view()
  expect(listShown('pr')).toEqual(shown)
  expect(listRoutes(view, listStackServices(view, 'pr')[0]?.spec)[0]?.port).toBe(80)
})

const DATABASE = { TaskTemplate: { ContainerSpec: { Image: 'mariadb:11' } } }

test.each([
  ['db.test:3306,scheme=tcp', {}],
  ['db.test:5432,scheme=tls,deny=::1', {}],
  ['db.test:3306,scheme=tcp,allow=0.0.0.0/0', {}],
  ['db.test,scheme=tcp', DATABASE],
])('the route %s opens a database, but may stay without the grant', async (route, more) => {
  const ci = await world.asNew(TOKEN)
  const spec = routed([route], more)
  const text = 'route db.test opens the database of shop_web to the internet'

  const refusals = [
    await world.update(ci, '/services/shop_web', spec),
    await deploy(ci, spec),
    await deploy(world.admin, spec, { KeepGuards: true }),
  ]

  for (const each of refusals)
    expect([each.status >= 400, each.text]).toEqual([true, expect.stringContaining(text)])
  expect((await ci('POST /services/create', routed([route], more, 'db'))).status).toBe(403)
  expect(member((await deploy(world.admin, spec)).body, 'Warnings')).toContainEqual(
    expect.stringContaining(text),
  )
  expect((await deploy(ci, { ...spec, Mode: { Replicated: { Replicas: 2 } } })).status).toBe(200)
})

test('a stream route with an address list, or to another program, needs no grant', async () => {
  const spec = routed(['db.test:3306,scheme=tcp,allow=192.0.2.0/24'], {}, 'db')
  const ci = await world.asNew(TOKEN)

  const replies = [await deploy(ci, spec), await deploy(ci, routed(['mq.test:1883,scheme=tcp']))]

  expect(replies.map(({ status }) => status)).toEqual([200, 200])
})

test('the refusal names the way on without the grant', async () => {
  await deploy(world.admin, routed([ADMIN]))

  const { text } = await deploy(await world.asNew(TOKEN), routed(['s.test/admin:80']))

  expect(text).toMatch(/--grant open.*keep the guard/)
})

test('a change by hand names the routes and ports that an unguarded service gets', async () => {
  const ci = world.as(await world.createToken(TOKEN), { 'user-agent': 'tsswarm' })
  const [open, closed] = [routed(['s.test:80'], PORT), routed([])]
  const listOpened = ({ body }: { readonly body: unknown }) =>
    [member(body, 'Notes')].flat().filter((note) => String(note).includes(' opens'))
  const named = ['route s.test of shop_web opens', 'published port 8080:80 of shop_web opens']

  const replies = [await deploy(ci, open)]
  expect(listOpened(await deploy(ci, open))).toEqual([])
  await deploy(ci, closed)
  replies.push(await ci(`${PATH}/rollback`))
  await world.update(ci, '/services/shop_web', closed)
  replies.push(await world.update(ci, '/services/shop_web', closed, '&rollback=previous'))

  for (const reply of replies)
    expect(listOpened(reply)).toEqual(named.map((each) => expect.stringContaining(each)))
})
