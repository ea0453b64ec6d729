/** Tests quotas through the HTTP API, and the usage of unfinished updates directly. */
import { beforeEach, expect, test } from 'vitest'
import { member } from '../../../test/api-client.ts'
import { service, storeWith, task } from '../../../test/build.ts'
import { type Asker, specOf, TokenWorld } from '../../../test/token-world.ts'
import { newFacts } from '../../problems/facts.ts'
import { findQuotaProblems } from '../../problems/tokens.ts'
import { NOBODY } from './access.ts'
import { checkQuota } from './quota.ts'

const DEPLOY = 'POST /tsswarm/v1/stacks/shop'
const CREATE = 'POST /services/create'
const MIB = 2 ** 20

let world: TokenWorld

beforeEach(() => {
  world = new TokenWorld()
})

function withQuota(Quota: object, more: object = {}): Promise<Asker> {
  return world.asNew({ Name: 'ci', Role: 'deploy', Stacks: ['shop'], Quota, ...more })
}

function scaled(name: string, Replicas: number, Resources: object = {}): object {
  return { ...specOf('shop', name, {}, { Resources }), Mode: { Replicated: { Replicas } } }
}

const deployment = (...specs: readonly object[]) => ({ Services: specs.map((Spec) => ({ Spec })) })

test('every kind of write is refused above the quota, and other stacks do not count', async () => {
  const ask = await withQuota({ Tasks: 3 })
  await world.succeed(CREATE, specOf('blog', 'web'))
  await world.succeed(DEPLOY, deployment(scaled('web', 4)))
  expect((await ask(DEPLOY, deployment(scaled('web', 2)))).status).toBe(200)
  const withMode = (Mode: object) => ask(CREATE, { ...specOf('shop', 'new'), Mode })

  const replies = [
    await ask(CREATE, scaled('new', 2)),
    await withMode({ Global: {} }),
    await withMode({ GlobalJob: {} }),
    await withMode({ ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 9 } }),
    await world.update(ask, '/services/shop_web', scaled('web', 4)),
    await world.update(ask, '/services/shop_web', {}, '&rollback=previous'),
    await ask(DEPLOY, deployment(scaled('a', 1), scaled('b', 1))),
    await ask(`${DEPLOY}/rollback`),
  ]

  const message = 'has a quota of 3 tasks, and its services would use 4 tasks'
  for (const reply of replies)
    expect(reply).toMatchObject({ status: 403, text: expect.stringContaining(message) })
  expect(world.audited.at(-1)?.Reason).toContain(message)
  expect((await ask(CREATE, scaled('new', 1))).status).toBe(201)
})

test.each([
  ['NanoCPUs', 1e9, '--limit-cpu'],
  ['MemoryBytes', 64 * MIB, '--limit-memory'],
])('a quota of %s needs limits, and counts reservations', async (field, unit, flag) => {
  const ask = await withQuota({ [field]: 4 * unit })
  const Limits = { [field]: unit }
  const create = (...call: [number, object]) => ask(CREATE, scaled('web', ...call))

  expect((await create(1, {})).text).toContain(flag)
  expect((await create(5, { Limits })).status).toBe(403)
  expect((await create(1, { Limits, Reservations: { [field]: 5 * unit } })).status).toBe(403)
  expect((await create(4, { Limits })).status).toBe(201)
  expect((await world.update(ask, '/services/shop_web', scaled('web', 1))).text).toContain(flag)
})

test('a token above its quota is reported, and can do everything but use more', async () => {
  const ask = await withQuota({ Tasks: 2, NanoCPUs: 1e9 })
  await world.succeed(CREATE, scaled('web', 5))
  const scale = async (count: number): Promise<number> =>
    (await world.update(ask, '/services/shop_web', scaled('web', count))).status
  const findings = () =>
    findQuotaProblems(newFacts(world.backend.store.view(), 0)).map(({ title }) => title)

  expect(findings()).toEqual(['token "ci" has a quota of 2 tasks, but its services use 5 tasks'])
  expect([await scale(6), await scale(4), await scale(5), await scale(2)]).toEqual([
    403, 200, 403, 200,
  ])
  expect(findings()).toEqual([])
})

test('a token with a quota makes no tokens and runs no standalone containers', async () => {
  const ask = await withQuota(
    { Tasks: 1 },
    { Role: 'operator', Stacks: [], Grants: ['privileged'] },
  )

  expect((await ask('POST /containers/create', { Image: 'web:1' })).text).toContain('quota')
  expect((await ask('POST /tsswarm/v1/tokens', { Name: 'b', Role: 'deploy' })).status).toBe(403)
  await expect(world.createToken({ Role: 'admin', Quota: { Tasks: 1 } })).rejects.toThrow('quota')
})

test('a quota is shown with its usage, and recorded when the token is created', async () => {
  const ask = await withQuota({ Tasks: 3 })
  expect(world.audited.at(-1)).toMatchObject({ Object: 'ci', Quota: '3 tasks' })
  await ask(CREATE, scaled('web', 2, { Limits: { MemoryBytes: 8 * MIB } }))
  const shown = { Quota: { Tasks: 3, NanoCPUs: 0 }, Usage: { Tasks: 2, MemoryBytes: 16 * MIB } }

  expect((await ask('GET /tsswarm/v1/whoami')).body).toMatchObject(shown)
  expect(member(await world.succeed('GET /tsswarm/v1/tokens'), '0')).toMatchObject(shown)
})

test.each(['its old task runs', 'it can roll back'])(
  'what a smaller spec frees can be used once, but not again while %s',
  (reason) => {
    const caller = { ...NOBODY, quota: { tasks: 0, nanoCpus: 8, memoryBytes: 0 } }
    const taskOf = (nanoCpus: number) => ({ resources: { limits: { nanoCpus } } })
    const mode = { kind: 'replicated', replicated: { replicas: 1 } } as const
    const canRollBack = reason === 'it can roll back'
    const update = { failureAction: canRollBack ? 'rollback' : 'pause' } as const
    // Each pair holds the limits of a service's previous and present spec.
    const viewOf = (...pairs: readonly (readonly [number, number])[]) =>
      storeWith({
        services: pairs.map(([was, is], at) => {
          const specOf = (limit: number) =>
            service({ id: `s${at}`, spec: { mode, update, task: taskOf(limit) } }).spec
          return { ...service({ id: `s${at}` }), spec: specOf(is), previousSpec: specOf(was) }
        }),
        tasks: (canRollBack ? [] : pairs).map(([was], at) =>
          task({ id: `t${at}`, serviceId: `s${at}`, spec: taskOf(was) }),
        ),
      }).view()
    const moved = viewOf([8, 1], [7, 7])

    expect(() => checkQuota(caller, viewOf([8, 8]), moved)).not.toThrow()
    expect(() => checkQuota(caller, moved, viewOf([8, 1], [7, 1], [6, 6]))).toThrow('wait until')
  },
)
