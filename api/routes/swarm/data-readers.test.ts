/** Tests that a copy of production's data does not arrive where a token without the grant waits for it. */
import { expect, test } from 'vitest'
import { inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { addBackedUpVolume, reportJobs } from '../../../test/volume-world.ts'

const STACKS = '/tsswarm/v1/stacks'
const CI = { Name: 'ci', Role: 'operator', Stacks: ['shop-pr-*'] }
const DATA = { DataFrom: 'shop', AllowUncleaned: true, AllowOutbound: true, ExpiresSeconds: 1e7 }
const NETWORK = { ...inStack('shop-pr-1', 'net'), Driver: 'overlay' }
const ON_NETWORK = { Networks: [{ Target: 'shop-pr-1_net' }] }

const mount = (Source: string) => ({ Mounts: [{ Type: 'volume', Source, Target: '/d' }] })

async function start(): Promise<TokenWorld> {
  const world = new TokenWorld()
  addBackedUpVolume(world.backend, 'shop')
  await world.succeed(`POST ${STACKS}/shop`, {
    Secrets: [{ ...inStack('shop', 'key'), Name: 'key', Data: btoa('key') }],
    Services: [{ Spec: specOf('shop', 'db', mount('shop_data')) }],
  })
  await world.succeed('POST /networks/create', NETWORK)
  return world
}

async function preview(world: TokenWorld, ask = world.admin) {
  const Spec = specOf('shop-pr-1', 'db', mount('shop-pr-1_data'), ON_NETWORK)
  const body = { ...DATA, Networks: [NETWORK], Services: [{ Spec }] }
  const reply = await ask(`POST ${STACKS}/shop-pr-1`, body)
  for (let round = 0; round < 3; round++) reportJobs(world.backend)
  return reply
}

test.each([
  [[], 403],
  [['data-from=shop'], 200],
])(
  'a preview with data on the network of a token with the grants %j gets %i',
  async (Grants, status) => {
    const world = await start()
    const ci = await world.asNew({ ...CI, Grants })
    await ci('POST /services/create', specOf('shop-pr-2', 'tool', {}, ON_NETWORK))

    const reply = await preview(world)

    expect(reply.status).toBe(status)
    if (status === 403) expect(reply.text).toMatch(/shop-pr-2_tool.*token ci.*--data-from shop/)
  },
)

test.each([
  [[], 403],
  [['data-from=shop'], 201],
])('a token with the grants %j gets %i for the secret of a copy', async (Grants, status) => {
  const world = await start()
  const ci = await world.asNew({ ...CI, Grants })
  const secret = { ...inStack('shop-pr-1', 'password'), Data: btoa('of the database') }
  const { ID: SecretID } = JSON.parse((await world.admin('POST /secrets/create', secret)).text)
  await preview(world)
  const File = { Name: 'password', UID: '0', GID: '0', Mode: 0o444 }
  const Secrets = [{ SecretID, SecretName: secret.Name, File }]

  const reply = await ci('POST /services/create', specOf('shop-pr-2', 'tool', { Secrets }))

  expect(reply.status).toBe(status)
})

test('the refusal does not name a service that the sender may not see', async () => {
  const world = await start()
  const ci = await world.asNew(CI)
  await ci('POST /services/create', specOf('shop-pr-2', 'tool', {}, ON_NETWORK))
  const narrow = { Role: 'operator', Stacks: ['shop-pr-1'], Grants: ['data-from=shop'] }

  const { text } = await preview(world, await world.asNew(narrow))

  expect(text).toContain('a service outside your scope')
  expect(text).not.toContain('shop-pr-2')
})

test("a copy is not restored into a volume that such a token's service mounts", async () => {
  const world = await start()
  const ci = await world.asNew(CI)
  await ci('POST /services/create', specOf('shop-pr-2', 'tool', mount('shop-pr-2_data')))
  const restore = () =>
    world.admin('POST /tsswarm/v1/volumes/shop-pr-2_data/restore', {
      Source: 'shop_data',
      Replace: true,
      DataFrom: ['shop'],
    })

  expect((await restore()).text).toMatch(/shop-pr-2_tool.*--data-from shop/)
  await world.succeed('DELETE /services/shop-pr-2_tool')
  expect((await restore()).status).toBeLessThan(300)
})
