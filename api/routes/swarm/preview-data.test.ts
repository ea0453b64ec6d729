/** Tests who may give a preview data or reach it, and the preview of a stored revision. */
import { expect, test } from 'vitest'
import { findPreviewData } from '../../../manager/model/stack-settings/preview-data.ts'
import { member } from '../../../test/api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { addBackedUpVolume, reportJobs } from '../../../test/volume-world.ts'

const STACKS = '/tsswarm/v1/stacks'
const CI = { Role: 'operator', Stacks: ['shop-pr-*'] }
const GRANTED = { ...CI, Grants: ['data-from=shop'] }
const WITH_DATA = { ExpiresSeconds: 30 * 86_400, DataFrom: 'shop', AllowUncleaned: true }
const COPIED = { ...WITH_DATA, CopySecrets: true }
const File = { Name: 'key', UID: '0', GID: '0', Mode: 256 }

const mount = (Source: string) => ({ Mounts: [{ Type: 'volume', Source, Target: '/d' }] })

function toBody(stack: string, Image = 'db:1') {
  const Secrets = [{ SecretName: `${stack}_key`, File }]
  const task = { Networks: [{ Target: `${stack}_net` }] }
  return {
    Secrets: [{ ...inStack(stack, 'key'), Data: btoa(`key of ${stack}`) }],
    Networks: [{ ...inStack(stack, 'net'), Driver: 'overlay' }],
    Services: [
      { Spec: specOf(stack, 'db', { Image, Secrets, ...mount(`${stack}_data`) }, task) },
      { Spec: specOf(stack, 'web', {}, task) },
    ],
  }
}

function deploy(ask: Asker, more: object = WITH_DATA, query = '') {
  return ask(`POST ${STACKS}/shop-pr-1${query}`, { ...toBody('shop-pr-1'), ...more })
}

async function start({ hasCleaner = false } = {}): Promise<TokenWorld> {
  const world = new TokenWorld()
  addBackedUpVolume(world.backend, 'shop')
  const { Services, ...rest } = toBody('shop')
  const Secrets = [{ SecretName: 'shop_key', File }]
  const Spec = {
    ...specOf('shop', 'clean', { Secrets, ...mount('shop_data') }),
    Labels: { ...inStack('shop', '').Labels, 'tsswarm.cleans-previews': 'true' },
    Mode: { Replicated: { Replicas: 0 } },
  }
  const all = [...Services, ...(hasCleaner ? [{ Spec }] : [])]
  await world.succeed(`POST ${STACKS}/shop`, { ...rest, Services: all })
  return world
}

function finishCopies({ backend }: TokenWorld): void {
  for (let round = 0; round < 3; round++) reportJobs(backend)
}

test('a token gets data only with the grant for that stack, and the audit log names the source', async () => {
  const world = await start()
  const others = [CI, { ...CI, Grants: ['data-from=blog', 'privileged'] }, { Role: 'operator' }]

  for (const wanted of others) {
    const ask = await world.asNew(wanted)
    expect(await deploy(ask)).toMatchObject({
      status: 403,
      text: expect.stringContaining('--grant data-from=shop'),
    })
    expect((await deploy(ask, WITH_DATA, '?plan=1')).text).not.toContain('shop_data')
  }
  expect((await deploy(await world.asNew(GRANTED))).status).toBe(200)
  expect(world.audited.at(-1)).toMatchObject({
    Object: 'shop-pr-1',
    DataFrom: 'shop',
    Result: 'ok',
  })
})

test.each(['data-from', 'data-from=*', 'data-from=shop*'])(
  'the grant %s is invalid',
  async (grant) => {
    const wanted = { Name: 'ci', ...CI, Grants: [grant] }

    expect((await new TokenWorld().admin('POST /tsswarm/v1/tokens', wanted)).status).toBe(400)
  },
)

test("a token's plan has the sizes, although it cannot see the source", async () => {
  const world = await start()

  const { body } = await deploy(await world.asNew(GRANTED), WITH_DATA, '?plan=1')

  expect(body).toMatchObject({
    Data: { Copies: [{ Volume: 'shop-pr-1_data', SourceVolume: 'shop_data', Bytes: 3 * 2 ** 20 }] },
    Notes: expect.arrayContaining([expect.stringMatching(/copy of shop_data as of .*\(3.*MiB/)]),
    Warnings: expect.arrayContaining([expect.stringContaining('has no cleaning job')]),
  })
  expect(findPreviewData(world.backend.store.view(), 'shop-pr-1')).toBeUndefined()
})

test('a token without the grant cannot reach a copy, even after the preview was kept', async () => {
  const world = await start()
  await deploy(world.admin)
  finishCopies(world)
  const ci = await world.asNew(CI)
  const create = (container: object, task: object = {}) =>
    ci('POST /services/create', specOf('shop-pr-2', 'tool', container, task))
  const reach = async () => [
    await create(mount('shop-pr-1_data')),
    await create(mount('shop-pr-1_{{"data"}}')),
    await ci('POST /tsswarm/v1/volumes/shop-pr-1_data/backup', {}),
  ]

  const refused = [
    ...(await reach()),
    await create({}, { Networks: [{ Target: 'shop-pr-1_net' }] }),
    await deploy(ci, toBody('shop-pr-1', 'db:2')),
    await ci(`POST ${STACKS}/shop-pr-1/routes`, { Add: [{ Service: 'web', Route: 'a.test:80' }] }),
  ]
  await world.succeed(`DELETE ${STACKS}/shop-pr-1/expiry`)
  refused.push(...(await reach()))

  for (const { text } of refused) expect(text).toContain('--grant data-from=shop')
  const unrelated = specOf('blog', 'db', mount('{{.Service.Name}}_data'))
  const unscoped = await world.asNew({ Role: 'deploy' })
  expect((await unscoped('POST /services/create', unrelated)).status).toBe(201)
})

test('the cleaning job is hidden from the token, and does not hold up the source stack', async () => {
  const world = await start({ hasCleaner: true })
  const ci = await world.asNew(GRANTED)
  await deploy(ci)
  finishCopies(world)
  const { jobServiceId = '' } = findPreviewData(world.backend.store.view(), 'shop-pr-1') ?? {}
  const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  const Secrets = [{ ...inStack('shop', 'key'), Data: btoa('new') }]

  expect((await world.admin(`GET /services/${jobServiceId}`)).status).toBe(200)
  for (const operation of [
    'GET /services/ID',
    'GET /services/ID/logs?stdout=1',
    'DELETE /services/ID',
  ])
    expect([403, 404]).toContain((await ci(operation.replace('ID', jobServiceId))).status)
  expect((await shop(`POST ${STACKS}/shop`, { ...toBody('shop'), Secrets })).status).toBe(200)
})

test('a stored revision becomes a preview with its own objects, and without the routes', async () => {
  const world = await start()
  const RouteEdit = { Add: [{ Service: 'web', Route: 'shop.test:80' }] }
  await world.succeed(`POST ${STACKS}/shop`, { ...toBody('shop', 'db:2'), RouteEdit })
  const show = async (name: string) => JSON.stringify(await world.succeed(`GET ${STACKS}/${name}`))

  await world.succeed(`POST ${STACKS}/old/preview`, { ...COPIED, Revision: 1 })
  const reply = await world.succeed(`POST ${STACKS}/now/preview`, COPIED)

  expect(member(reply, 'Data')).toMatchObject({ Copies: [{ Volume: 'now_data' }] })
  expect(await show('old')).toMatch(/"Internal":true.*"Image":"db:1".*"SecretName":"old_key"/)
  expect(await show('now')).toContain('"Image":"db:2"')
  expect(await show('now')).not.toContain('shop')
  const [key] = world.backend.store.view().secrets.by('name', 'now_key')
  expect(Buffer.from(key?.spec?.data ?? []).toString()).toBe('key of shop')
  expect((await world.admin(`POST ${STACKS}/now/preview`, WITH_DATA)).text).toContain('now exists')
})

test("the preview of a revision needs the right to deploy its source, because it gets that stack's secrets", async () => {
  const world = await start()
  const ask = async (wanted: object) =>
    (await (await world.asNew(wanted))(`POST ${STACKS}/shop-pr-1/preview`, COPIED)).status
  const Stacks = ['shop', 'shop-pr-*']

  expect([
    await ask(GRANTED),
    await ask({ ...CI, Stacks }),
    await ask({ ...GRANTED, Stacks }),
  ]).toEqual([403, 403, 200])
})
