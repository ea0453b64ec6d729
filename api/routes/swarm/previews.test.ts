/** Tests what a token with a pattern of stacks may do with previews, and with production. */
import { expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { getCluster } from '../../../manager/ca/ca.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import type { Change } from '../../../manager/store/change.ts'
import { emptyVolumeSupport } from '../../../proto/gen/objects.ts'
import { member } from '../../../test/api-client.ts'
import { cluster, node } from '../../../test/build.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'

const STACKS = '/tsswarm/v1/stacks'
const CI = { Role: 'deploy', Stacks: ['shop-pr-*'] }

const KEY = { ...inStack('shop', 'key'), Data: btoa('x') }

function deploy(ask: Asker, stack: string, container: object = {}, more: object = {}) {
  const Services = [{ Spec: specOf(stack, 'web', container) }]
  return ask(`POST ${STACKS}/${stack}`, { Services, ExpiresSeconds: 30 * 86_400, ...more })
}

test("a pattern reaches its own stacks, and nothing of production's", async () => {
  const world = await new TokenWorld().deploy()
  await world.succeed(`POST ${STACKS}/shop/routes`, {
    Add: [{ Service: 'web', Route: 'shop.test:80' }],
  })
  await world.succeed(`POST ${STACKS}/shop/env`, { Set: { A: 'b' } })
  const ci = await world.asNew(CI)
  const File = { Name: 'x', UID: '0', GID: '0', Mode: 256 }
  const route = (Route: string) => ({ RouteEdit: { Add: [{ Service: 'web', Route }] } })
  const mount = (Source: string) => ({ Mounts: [{ Type: 'volume', Source, Target: '/d' }] })
  const Volumes = [{ Source: 'shop_data', External: true }]
  const external = { ...specOf('shop-pr-3', 'web', mount('shop_data')), Volumes }
  const login = { Username: 'u', Password: 'p' }

  const allowed = [
    await deploy(ci, 'shop-pr-1', mount('shop-pr-1_data'), route('pr-1.shop.test:80')),
    await ci(`POST ${STACKS}/shop-pr-2/env`, { Set: { A: 'b' } }),
    await ci(`POST ${STACKS}/shop-pr-2/env/values`),
    await ci('POST /tsswarm/v1/registries/r.example?stack=shop-pr-2', login),
  ]
  const refused = [
    await deploy(ci, 'shop'),
    await deploy(ci, 'shop-pr'),
    await deploy(ci, 'shop-pr-3', { Secrets: [{ SecretName: 'shop_key', File }] }),
    await deploy(ci, 'shop-pr-3', {}, { Secrets: [KEY], ExpiresSeconds: undefined }),
    await deploy(ci, 'shop-pr-3', {}, { Services: [{ Spec: external }] }),
    await deploy(ci, 'shop-pr-3', {}, route('shop.test/pay:80')),
    await ci(`POST ${STACKS}/shop/env/values`),
    await ci(`POST ${STACKS}/shop/expire`),
    await ci(`DELETE ${STACKS}/shop/expiry`),
    await ci('POST /tsswarm/v1/registries/r.example?stack=shop', login),
  ]

  expect(allowed.filter(({ status }) => status >= 400)).toEqual([])
  expect(refused.map(({ status }) => status)).toEqual(refused.map(() => 403))
  expect((await ci('GET /secrets/shop_key')).status).toBe(404)
  expect((await ci(`GET ${STACKS}`)).body).toMatchObject([
    { Name: 'shop-pr-1', Preview: { State: 'waiting', Volumes: ['shop-pr-1_data'] } },
  ])
  expect(world.audited).toContainEqual(
    expect.objectContaining({ Object: 'shop-pr-1', Expires: '30d' }),
  )
})

test("a pattern deploys a file with production's names, and gets objects of its own", async () => {
  const world = await new TokenWorld().deploy()
  const ci = await world.asNew(CI)
  const before = await world.succeed('GET /secrets/shop_key')
  const container = {
    Secrets: [{ SecretName: 'shop_key', File: { Name: 'x', UID: '0', GID: '0', Mode: 256 } }],
    Mounts: [{ Type: 'volume', Source: 'shop_data', Target: '/d' }],
  }
  const Secrets = [{ ...KEY, Labels: inStack('shop-pr-1', 'key').Labels }]

  const { status, text } = await deploy(ci, 'shop-pr-1', container, { Secrets })

  expect([status, text]).toEqual([200, expect.stringContaining('own secret shop-pr-1_shop_key')])
  expect(text).toContain('own volume shop-pr-1_shop_data')
  expect(await world.succeed('GET /secrets/shop_key')).toEqual(before)
})

test('a token for previews only can make no lasting service', async () => {
  const world = new TokenWorld()
  const ci = await world.asNew({ ...CI, PreviewsOnly: true })

  expect((await deploy(ci, 'shop-pr-1')).status).toBe(200)
  const refused = [
    await deploy(ci, 'shop-pr-2', {}, { ExpiresSeconds: undefined }),
    await ci('POST /services/create', specOf('shop-pr-2', 'web')),
    await ci(`DELETE ${STACKS}/shop-pr-1/expiry`),
  ]

  for (const reply of refused)
    expect(reply).toMatchObject({ status: 403, text: expect.stringContaining('only previews') })
  const again = await deploy(ci, 'shop-pr-1', { Image: 'web:2' }, { ExpiresSeconds: undefined })
  expect(again.status).toBe(200)
  await world.succeed(`DELETE ${STACKS}/shop-pr-1/expiry`)
  expect((await ci(`DELETE ${STACKS}/shop-pr-1`)).status).toBeLessThan(300)
})

test('one quota counts all stacks of a pattern', async () => {
  const world = new TokenWorld()
  const ci = await world.asNew({ ...CI, Quota: { Tasks: 2 } })

  const replies = [
    await deploy(ci, 'shop-pr-1'),
    await deploy(ci, 'shop-pr-2'),
    await deploy(ci, 'shop-pr-3'),
  ]

  expect(replies.map(({ status }) => status)).toEqual([200, 200, 403])
  expect(member((await ci(`POST ${STACKS}/shop-pr-1/expire`)).body, 'Result')).toBe('removed')
  expect((await deploy(ci, 'shop-pr-3')).status).toBe(200)
})

test.each(['*', 'a*b', 'a**', '*a', 'a b*'])('the pattern "%s" is refused', async (pattern) => {
  const body = { Name: 'ci', Role: 'deploy', Stacks: [pattern] }

  expect((await new TokenWorld().admin('POST /tsswarm/v1/tokens', body)).text).toContain(
    'invalid pattern',
  )
})

test('an expiry needs the rights to delete, and a scope that names the stack', async () => {
  const world = new TokenWorld()
  const Permissions = ['stack:*', 'service:read', 'service:create', 'service:update']
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'add', Permissions })
  const adder = await world.asNew({ Role: 'add' })
  const team = await world.asNew({ Role: 'deploy', Labels: { team: 'x' } })
  await deploy(world.admin, 'pr')

  expect((await deploy(adder, 'new')).text).toContain('lacks the permission service:delete')
  expect((await adder(`POST ${STACKS}/pr/expire`)).text).toContain('service:delete')
  expect((await deploy(team, 'new')).text).toContain('this needs --stack new')
})

test('a preview follows no branch, and is not in the table of protection', async () => {
  const world = new TokenWorld()
  const follow = { Repository: 'https://git.example.com/a' }
  await deploy(world.admin, 'pr')
  await world.succeed(`POST ${STACKS}/main/follow`, follow)

  expect((await world.admin(`POST ${STACKS}/pr/follow`, follow)).text).toContain('cannot follow')
  expect((await deploy(world.admin, 'main', {}, { MakePreview: true })).text).toContain(
    'cannot expire',
  )
  expect(await world.succeed('GET /tsswarm/v1/protection')).toMatchObject({ Services: [] })
  await world.succeed(`DELETE ${STACKS}/pr/expiry`)
  expect(await world.succeed('GET /tsswarm/v1/protection')).toMatchObject({ Services: [{}] })
})

test('a plan warns of exactly the refusal that the deployment gets', async () => {
  const world = await new TokenWorld().deploy()
  await world.succeed(`POST ${STACKS}/shop/routes`, {
    Add: [{ Service: 'web', Route: 'shop.test:80' }],
  })
  const ci = await world.asNew({ ...CI, Quota: { Tasks: 1 } })
  const web = (stack: string, container = {}) => [{ Spec: specOf(stack, 'web', container) }]
  const Mounts = [{ Type: 'volume', Source: 'shop_data', Target: '/d' }]
  const RouteEdit = { Add: [{ Service: 'web', Route: 'shop.test:80' }] }
  const warn = async (call: string, body: object) => member((await ci(call, body)).body, 'Warnings')

  for (const [stack, body] of [
    ['shop-pr-1', { Services: web('shop-pr-1', { Mounts }) }],
    ['shop-pr-1', { Services: web('shop-pr-1'), RouteEdit }],
    ['shop-pr-1', { Services: [...web('shop-pr-1'), { Spec: specOf('shop-pr-1', 'db') }] }],
    ['other', { Services: web('other'), ExpiresSeconds: 60 }],
  ] as const) {
    const warnings = await warn(`POST ${STACKS}/${stack}?plan=1`, body)
    const refusal = member((await ci(`POST ${STACKS}/${stack}`, body)).body, 'message')
    expect(warnings).toContain(`this would be refused: ${refusal}`)
  }
  const Spec = specOf('shop-pr-1', 'web', { Mounts })
  expect(String(await warn('POST /tsswarm/v1/services/plan', { Spec }))).toContain('--grant volume')
  expect(await warn(`POST ${STACKS}/shop-pr-1?plan=1`, { Services: web('shop-pr-1') })).toEqual([])
})

test('a build is refused for the scope, not for the quota', async () => {
  const ci = await new TokenWorld().asNew({ ...CI, Quota: { Tasks: 1 } })

  expect((await ci('POST /build')).text).toContain('because it has a scope')
})

test('a job starts the lost volume of its held preview empty, and is told so', async () => {
  const world = new TokenWorld()
  const { backend } = world
  const ci = await world.asNew(CI)
  const Mounts = [{ Type: 'volume', Source: 'shop-pr-1_data', Target: '/d' }]
  await deploy(ci, 'shop-pr-1', { Mounts })
  const view = backend.store.view()
  const volume = { ...defined(findVolume(view, 'shop-pr-1_data'), 'a volume'), nodeId: 'gone' }
  const volumeSupport = { ...emptyVolumeSupport, isPartial: false }
  backend.commit([
    {
      kind: 'update',
      table: 'clusters',
      object: cluster({ ...getCluster(view), epoch: 9, spec: { waitsForVolumes: true } }),
    },
    { kind: 'update', table: 'volumes', object: volume },
    ...[...view.nodes.list()].map((each): Change => {
      const object = node({ ...each, description: { ...each.description, volumeSupport } })
      return { kind: 'update', table: 'nodes', object }
    }),
  ])
  const kept = await deploy(world.admin, 'shop-pr-1', { Mounts }, { ExpiresSeconds: undefined })
  expect(kept.text).not.toContain('begins without')

  const { text } = await deploy(ci, 'shop-pr-1', { Mounts })

  expect(text).toContain('not brought back volume shop-pr-1_data')
  expect(backend.store.view().volumes.get(volume.id)).toBeUndefined()
})
