/** Tests that a copy of production's data stays private, and that a preview shares nothing unasked. */

import { expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { COPY_LABEL } from '../../../lib/docker/labels.ts'
import { RouteBook } from '../../../manager/dispatcher/route-book.ts'
import { findRouting } from '../../../manager/model/routes/routes.ts'
import { withCopyLabel } from '../../../manager/model/stack-settings/copy-marks.ts'
import { getNewBackupOwner } from '../../../manager/model/volumes/backup-series.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { listOrders } from '../../../manager/model/volumes/orders.ts'
import {
  emptyRouterStatus,
  emptyTask,
  emptyVolumeSupport,
  type NodeDescription,
} from '../../../proto/gen/objects.ts'
import { chooseBackup } from '../../../rules/data/backup-choice.ts'
import { hashPassword } from '../../../rules/routes/password-hash.ts'
import { member, type Reply } from '../../../test/api-client.ts'
import { listNow } from '../../../test/problems.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { addBackedUpVolume, reportJobs } from '../../../test/volume-world.ts'

const STACKS = '/tsswarm/v1/stacks'
const CI = { Role: 'operator', Stacks: ['shop-pr-*'] }
const PREVIEW = { ExpiresSeconds: 30 * 86_400 }
const WITH_DATA = { ...PREVIEW, DataFrom: 'shop', AllowUncleaned: true }
const ROUTED = { RouteEdit: { Add: [{ Service: 'web', Route: 'pr.test:80' }] } }
const PORT = { EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8086 }] } }
const File = { Name: 'key', UID: '0', GID: '0', Mode: 256 }
const KEEP = `DELETE ${STACKS}/shop-pr-1/expiry`
const RENEW = `POST ${STACKS}/shop-pr-1/password`
const GRANT = '--grant data-from=shop'

const mount = (Source: string) => ({ Mounts: [{ Type: 'volume', Source, Target: '/d' }] })
const on = (...names: readonly string[]) => ({ Networks: names.map((Target) => ({ Target })) })
const routed = (stack: string, route: string) => ({
  Labels: { ...inStack(stack, '').Labels, 'tsswarm.route': route },
})
const webOf = (stack: string) => specOf(stack, 'web', {}, on(`${stack}_net`))

function toBody(stack: string) {
  const container = { Env: ['PASSWORD=hunter2'], ...mount(`${stack}_data`) }
  return {
    Networks: [{ ...inStack(stack, 'net'), Driver: 'overlay' }],
    Services: [
      { Spec: specOf(stack, 'db', container, on(`${stack}_net`)) },
      { Spec: webOf(stack) },
    ],
  }
}

class World extends TokenWorld {
  readonly #book = new RouteBook(this.view)

  static async start(): Promise<World> {
    const world = new World()
    const commit = world.backend.commit.bind(world.backend)
    world.backend.commit = (changes) => {
      commit(changes)
      world.#book.apply(world.view, changes)
    }
    addBackedUpVolume(world.backend, 'shop')
    world.describeNode({ router: emptyRouterStatus })
    const Secrets = [{ ...inStack('shop', 'key'), Data: btoa('key') }]
    await world.succeed(`POST ${STACKS}/shop`, { ...toBody('shop'), Secrets })
    return world
  }

  describeNode(part: Partial<NodeDescription>): void {
    const node = defined(this.view.nodes.get('node1'), 'the node is stored')
    const description = { ...defined(node.description, 'it has described itself'), ...part }
    this.backend.commit([{ kind: 'update', table: 'nodes', object: { ...node, description } }])
  }

  get view() {
    return this.backend.store.view()
  }

  async preview(more: object = WITH_DATA, ask: Asker = this.admin): Promise<Reply> {
    const reply = await ask(`POST ${STACKS}/shop-pr-1`, { ...toBody('shop-pr-1'), ...more })
    this.finishJobs()
    return reply
  }

  finishJobs(): void {
    for (let round = 0; round < 3; round++) reportJobs(this.backend)
  }

  changeWeb(more: object, ask: Asker = this.admin): Promise<Reply> {
    return this.update(ask, '/services/shop-pr-1_web', { ...webOf('shop-pr-1'), ...more })
  }

  setLogin(PreviewLogin: string): Promise<unknown> {
    const version = findRouting(this.view)?.meta?.version ?? 0
    return this.succeed(`POST /tsswarm/v1/routing?version=${version}`, { PreviewLogin })
  }

  /** Says what the routers ask of a visitor who knows this password. */
  visit(host: string, password: unknown = ''): string {
    const services = this.#book.find(this.view, 'node1')?.services.values() ?? []
    const route = [...services].flatMap(({ routes }) => routes).find((each) => each.host === host)
    const { users, logins } = defined(route, 'the routers have the host')
    const hash = users.get('preview') ?? ''
    if (users.size === 0) return logins.length > 0 ? 'login' : 'open'
    return hash === hashPassword(String(password), hash.split('$')[2] ?? '')
      ? 'admitted'
      : 'refused'
  }

  listTitles(): string {
    return listNow(this.view, Date.now())
      .map(({ title }) => title)
      .join('\n')
  }
}

test('a preview with data gets a password, which is shown once and can be replaced', async () => {
  const world = await World.start()
  const plan = await world.admin(`POST ${STACKS}/shop-pr-1?plan=1`, {
    ...toBody('shop-pr-1'),
    ...WITH_DATA,
  })
  const first = await world.preview({ ...WITH_DATA, ...ROUTED })
  const password = member(first.body, 'Password')

  expect([world.visit('pr.test'), world.visit('pr.test', password)]).toEqual([
    'refused',
    'admitted',
  ])
  expect(member(first.body, 'Notes')).toContainEqual(expect.stringContaining(String(password)))
  expect(JSON.stringify([world.audited, [...world.view.volumes.list()]])).not.toContain(password)
  for (const { body } of [plan, await world.preview()])
    expect(member(body, 'Password')).toBeUndefined()
  expect(world.visit('pr.test', password)).toBe('admitted')

  const next = member(await world.succeed(RENEW), 'Password')

  expect([password, next].map((each) => world.visit('pr.test', each))).toEqual([
    'refused',
    'admitted',
  ])
})

test.each<[string, (world: World) => Promise<unknown>]>([
  ['a later route', (world) => world.changeWeb(routed('shop-pr-1', 'x.test:80'))],
  [
    'a route after the preview was kept',
    async (world) => {
      await world.succeed(KEEP)
      await world.changeWeb(routed('shop-pr-1', 'x.test:80'))
    },
  ],
  [
    "a service on the preview's network",
    (world) =>
      world.succeed('POST /services/create', {
        ...specOf('tools', 'ui', {}, on('shop-pr-1_net')),
        ...routed('tools', 'x.test:80'),
      }),
  ],
  [
    'a stack that mounts the copy after the preview was removed',
    async (world) => {
      await world.succeed(KEEP)
      for (const name of ['web', 'db']) await world.succeed(`DELETE /services/shop-pr-1_${name}`)
      await world.succeed('POST /services/create', specOf('new', 'db', mount('shop-pr-1_data')))
      const web = { ...specOf('new', 'web'), ...routed('new', 'x.test:80') }
      await world.succeed('POST /services/create', web)
    },
  ],
])('the password guards %s', async (_case, act) => {
  const world = await World.start()
  const password = member((await world.preview()).body, 'Password')

  await act(world)

  expect([world.visit('x.test'), world.visit('x.test', password)]).toEqual(['refused', 'admitted'])
})

test('no client gets a way to a private copy that a password cannot guard', async () => {
  const world = await World.start()
  await world.preview()
  const site = { ...specOf('blog', 'site'), ...routed('blog', 'blog.test:80') }
  await world.succeed('POST /services/create', site)
  const create = (container: object, task: object) =>
    world.admin('POST /services/create', { ...specOf('tools', 'ui', container, task), ...PORT })
  const open = async () => [
    await world.changeWeb(PORT),
    await world.changeWeb(routed('shop-pr-1', 'x.test:80,scheme=tcp')),
    await create(mount('shop-pr-1_data'), {}),
    await create({}, on('shop-pr-1_net')),
    await world.admin('POST /services/create', specOf('blog', 'db', mount('shop-pr-1_data'))),
  ]

  const refused = await open()
  await world.succeed(KEEP)
  refused.push(...(await open()))

  for (const { text } of refused) expect(text).toMatch(/copy of the data of stack shop.*--public/)
})

test('a copy is public only on request, and until it gets a password', async () => {
  const world = await World.start()

  const { body } = await world.preview({ ...WITH_DATA, ...ROUTED, Public: true })
  expect([member(body, 'Password'), world.visit('pr.test')]).toEqual([undefined, 'open'])
  expect(world.audited.at(-1)).toMatchObject({ Allowed: ['public', 'uncleaned'] })
  expect((await world.changeWeb(PORT)).status).toBe(200)
  expect((await world.admin(RENEW)).text).toContain('publishes its port 80')
  await world.preview()
  await world.succeed(RENEW)

  expect(world.visit('pr.test')).toBe('refused')
  expect((await world.preview({ Public: true }, await world.asNew(CI))).text).toContain(GRANT)
  await world.preview({ Public: true })
  expect(world.visit('pr.test')).toBe('open')
})

test("the swarm's login takes the place of the password, and its end opens nothing", async () => {
  const world = await World.start()
  await world.setLogin('gate_proxy:4180/')

  expect((await world.preview({ ...WITH_DATA, Public: true })).text).toContain('login of previews')
  const { body } = await world.preview({ ...WITH_DATA, ...ROUTED })
  await world.succeed(KEEP)
  expect([member(body, 'Password'), world.visit('pr.test')]).toEqual([undefined, 'login'])
  await world.setLogin('')

  expect(world.visit('pr.test')).toBe('refused')
  expect(world.listTitles()).toContain('nobody has the password of stack shop-pr-1')
})

test('a copy of an older release stays open, and doctor offers a password', async () => {
  const world = await World.start()
  await world.preview({ ...WITH_DATA, ...ROUTED })
  const volume = defined(findVolume(world.view, 'shop-pr-1_data'), 'the copy is stored')
  const previewCopy = { ...defined(volume.previewCopy, 'it has a mark'), passwordHash: '' }
  world.backend.commit([{ kind: 'update', table: 'volumes', object: { ...volume, previewCopy } }])

  expect(world.visit('pr.test')).toBe('open')
  expect(world.listTitles()).toContain('stack shop-pr-1 shows data of stack shop without a login')
  await world.succeed(RENEW)
  expect(world.visit('pr.test')).toBe('refused')
  expect(world.listTitles()).not.toContain('without a login')
})

test('a token without the grant cannot keep a copy, or change the stack that has kept one', async () => {
  const world = await World.start()
  await world.preview({ ...WITH_DATA, Public: true })
  const ci = await world.asNew(CI)

  const refused = [await ci(KEEP), await ci(RENEW)]
  await world.succeed(KEEP)
  refused.push(
    await world.changeWeb(PORT, ci),
    await ci('POST /services/create', specOf('shop-pr-2', 'ui', {}, on('shop-pr-1_net'))),
  )

  for (const { text } of refused) expect(text).toContain(GRANT)
})

test('a token without the grant cannot leave a route for a later preview with data', async () => {
  const world = await World.start()
  const Route = `x.test:80,user=me:${hashPassword('mine', 'salt')}`
  const ci = await world.asNew(CI)
  await ci(`POST ${STACKS}/shop-pr-1/routes`, { Add: [{ Service: 'web', Route }] })

  expect((await world.preview()).text).toContain(GRANT)
})

test('a volume whose node has the mark stays a private copy in a swarm that has never stored it', async () => {
  const world = await World.start()
  const known = world.view.nodes.get('node1')?.description?.volumeSupport ?? emptyVolumeSupport
  world.describeNode({
    volumeSupport: { ...known, copySources: new Map([['shop-pr-1_data', 'shop']]) },
  })
  const db = specOf('shop-pr-1', 'db', mount('shop-pr-1_data'))

  expect((await (await world.asNew(CI))('POST /services/create', db)).text).toContain(GRANT)
  expect((await world.admin('POST /services/create', { ...db, ...PORT })).text).toContain(
    '--public',
  )
  await world.preview(ROUTED)
  expect(world.visit('pr.test')).toBe('refused')
})

test('uncleaned copies need their flag', async () => {
  const world = await World.start()

  const { text } = await world.preview({ ...WITH_DATA, AllowUncleaned: false })

  expect(text).toMatch(/shop-pr-1_data.*--allow-uncleaned/)
})

test('a preview uses external things only after a deployment has allowed them', async () => {
  const world = await World.start()
  const container = { ...mount('shop_data'), Secrets: [{ SecretName: 'shop_key', File }] }
  const Volumes = [{ Source: 'shop_data', External: true }]
  const Spec = { ...specOf('shop-pr-1', 'web', container, on('shop_net')), Volumes }
  const shared = { ...PREVIEW, Services: [{ Spec }] }

  expect((await world.preview(shared)).text).toMatch(
    /volume shop_data, network shop_net and secret shop_key.*--allow-shared/,
  )
  await world.preview(PREVIEW)
  const joined = specOf('shop-pr-1', 'web', {}, on('shop_net'))
  expect((await world.changeWeb(joined)).text).toContain('--allow-shared')
  expect((await world.preview({ ...shared, AllowShared: true })).status).toBe(200)
  for (const later of [PREVIEW, PREVIEW, shared])
    expect((await world.preview(later)).status).toBe(200)
})

test("a preview of a revision gets production's variables only on request", async () => {
  const world = await World.start()

  const { text } = await world.admin(`POST ${STACKS}/now/preview`, WITH_DATA)

  expect(text).toMatch(/variable PASSWORD.*CopySecrets/)
  expect(text).not.toContain('hunter2')
})

test('the backup of a copy is restored only with its mark, although the swarm has forgotten it', async () => {
  const world = await World.start()
  const ci = await world.asNew({ ...CI, Grants: ['host-path', 'secret=shop_key'] })
  const Destination = { Repository: '/b', PasswordSecret: 'shop_key' }
  const findOrder = (name: string) =>
    [...world.view.nodes.list()]
      .flatMap(({ id }) => listOrders(world.view, id, world.view.volumes.list()).orders)
      .find((order) => order.name === name)
  await world.preview()
  const owner = getNewBackupOwner(
    world.view,
    defined(findVolume(world.view, 'shop-pr-1_data'), 'it is stored'),
  )
  const backup = { id: 'a', wallMs: 1, method: 'snapshot', isEmpty: false, owner } as const
  const restore = (ask: Asker, name: string, DataFrom?: readonly string[]) =>
    ask(`POST /tsswarm/v1/volumes/${name}/restore`, {
      Source: 'shop-pr-1_gone',
      Destination,
      DataFrom,
    })
  const choose = (name: string) =>
    chooseBackup([backup], { repository: '/b', name, snapshot: 'a', terms: findOrder(name)?.terms })

  await restore(ci, 'shop-pr-2_a')
  expect(choose('shop-pr-2_a')).toContain('--data-from shop')
  expect((await restore(ci, 'shop-pr-2_b', ['shop'])).text).toContain(GRANT)
  expect((await restore(world.admin, 'tools_b', ['a,b'])).status).toBe(400)
  await restore(world.admin, 'tools_b', ['shop'])
  expect([choose('tools_b'), findOrder('tools_b')?.copiedFrom]).toEqual([backup, ['shop']])
  const web = { ...specOf('tools', 'web', mount('tools_b')), ...routed('tools', 'x.test:80') }
  await world.succeed('POST /services/create', web)
  expect(world.visit('x.test')).toBe('refused')
  expect(world.audited.findLast(({ DataFrom }) => DataFrom === 'shop')?.Action).toContain('restore')
})

test('a node learns which of its tasks reach a copy, because it keeps their logs', async () => {
  const world = await World.start()
  await world.preview()

  const labelOf = (name: string) => {
    const service = defined([...world.view.services.by('name', name)][0], 'the service')
    const task = {
      ...emptyTask,
      spec: service.spec?.task,
      serviceAnnotations: service.spec?.annotations,
    }
    return withCopyLabel(world.view, task).serviceAnnotations?.labels.get(COPY_LABEL)
  }

  expect(['shop-pr-1_web', 'shop_db'].map(labelOf)).toEqual(['shop', undefined])
})

test('a private copy keeps no other site from getting an open route', async () => {
  const world = await World.start()
  await world.preview({ ...WITH_DATA, ...ROUTED })

  const solo = { ...specOf('blog', 'web'), ...routed('blog', 'solo.test:80') }
  await world.succeed('POST /services/create', solo)

  expect([world.visit('solo.test'), world.visit('pr.test')]).toEqual(['open', 'refused'])
})

test.each([
  [[], false],
  [['data-from=shop'], true],
])('a token with the grants %j reads the values and logs of a copy: %s', async (Grants, may) => {
  const world = await World.start()
  const ci = await world.asNew({ ...CI, Grants })
  await world.succeed(`POST ${STACKS}/shop-pr-2`, { ...toBody('shop-pr-2'), ...PREVIEW })
  await world.preview()
  const isShown = async (path: string) => (await ci(`GET ${path}`)).text.includes('hunter2')
  const readLogs = async (path: string) => (await ci(`GET ${path}`)).status === 200

  const seen = [
    await isShown('/services/shop-pr-1_db'),
    await isShown('/tasks'),
    await isShown(`${STACKS}/shop-pr-1/file`),
    await readLogs('/services/shop-pr-1_db/logs?stdout=1'),
    await readLogs('/tsswarm/v1/logs?stack=shop-pr-1'),
  ]

  expect(seen).toEqual(seen.map(() => may))
  expect(await isShown('/services/shop-pr-2_db')).toBe(true)
  expect(await readLogs('/services/shop-pr-2_db/logs?stdout=1')).toBe(true)
})

async function restoreAs(world: World, name: string, more: object = {}): Promise<unknown> {
  await world.succeed('POST /secrets/create', { Name: 'key', Data: btoa('key') })
  return world.succeed(`POST /tsswarm/v1/volumes/${name}/restore`, { Source: 'shop_data', ...more })
}

test.each<[string, (world: World) => Promise<unknown>]>([
  ['a token for previews', (world) => world.asNew({ ...CI, PreviewsOnly: true })],
  ['a token with a pattern', (world) => world.asNew(CI)],
  ['a preview', (world) => world.preview(PREVIEW)],
  ['a stack that nobody has planned yet', async () => {}],
])('a restore under a name of %s is a copy, and leaves production open', async (_case, prepare) => {
  const world = await World.start()
  const site = { ...webOf('shop'), ...routed('shop', 'shop.test:80') }
  await world.update(world.admin, '/services/shop_web', site)
  await prepare(world)

  const reply = await restoreAs(world, 'shop-pr-1_w')
  world.finishJobs()

  const Volumes = [{ Source: 'shop-pr-1_w', External: true }]
  const Services = [{ Spec: { ...specOf('shop-pr-1', 'tool', mount('shop-pr-1_w')), Volumes } }]
  const ci = await world.asNew(CI)
  const { text } = await ci(`POST ${STACKS}/shop-pr-1`, { ...PREVIEW, Services, AllowShared: true })
  expect(text).toContain(GRANT)
  expect(JSON.stringify(reply)).toContain('counts as a copy')
  expect(world.visit('shop.test')).toBe('open')
})

test.each(['before', 'shop_old', 'site-1_data'])(
  'a restore under the ordinary name %s gets no password',
  async (name) => {
    const world = await World.start()
    await world.asNew({ ...CI, Stacks: ['shop*', 'site-*'] })
    await world.asNew({ ...CI, Stacks: ['site-*', 'other'] })
    await world.succeed('POST /services/create', specOf('site-1', 'web'))

    await restoreAs(world, name)

    expect(findVolume(world.view, name)).toMatchObject({ previewCopy: undefined })
  },
)

test("a restore with --data-from puts no password in front of the source's site", async () => {
  const world = await World.start()
  const site = { ...webOf('shop'), ...routed('shop', 'shop.test:80') }
  await world.update(world.admin, '/services/shop_web', site)

  await restoreAs(world, 'tools_data', { DataFrom: ['shop'] })

  expect(world.visit('shop.test')).toBe('open')
})

test('a preview whose routes have their own users does not send visitors to the password', async () => {
  const world = await World.start()
  const Route = `pr.test:80,user=me:${hashPassword('mine', 'salt')}`
  const RouteEdit = { Add: [{ Service: 'web', Route }] }

  const replies = [await world.preview({ ...WITH_DATA, RouteEdit }), await world.preview()]

  for (const { text } of replies) {
    expect(text).toContain('each route of stack shop-pr-1 has its own login')
    expect(text).not.toContain('visitors of stack')
  }
})
