/** Tests that a name has one owner, and that no scope takes what the others need. */
import { expect, test } from 'vitest'
import { member } from '../api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../token-world.ts'
import { findSharedNames } from './owners.ts'
import { callWithBug } from './planted.ts'

const A = { Role: 'deploy', Stacks: ['a'] }

function route(ask: Asker, stack: string, name: string, routes: readonly string[]) {
  const labels = Object.fromEntries(routes.map((each, at) => [`tsswarm.route.r${at}`, each]))
  const Labels = { ...inStack(stack, name).Labels, ...labels }
  return ask('POST /services/create', {
    ...specOf(stack, name),
    Labels,
    Mode: { Replicated: { Replicas: 0 } },
  })
}

test('no kind of object gets two owners, whoever comes first', async () => {
  expect(await findSharedNames()).toEqual([])
})

test('a pattern owns the names of its stacks', async () => {
  expect(await findSharedNames('a_e-*')).toEqual([])
})

test.each(['shop_*', 'shop_pr*'])('the pattern %s is refused', async (pattern) => {
  const token = { Name: 'wide', Role: 'deploy', Stacks: [pattern] }

  const { status, text } = await new TokenWorld().admin('POST /tsswarm/v1/tokens', token)

  expect([status, text]).toEqual([400, expect.stringContaining('secrets of stack shop')])
})

test.each([
  ['pr-*', 'pr-1', 'pr-1_my_data', 201],
  ['pr-*', 'pr-1', 'pr-1_data{{.Task.Slot}}', 201],
  ['pr-*', 'pr-1', 'pr_data', 403],
  ['pr-*', 'pr-1', 'pr-1', 403],
  ['pr-*', 'pr-1', 'pr-{{.Task.Slot}}_data', 403],
  ['pr-*', 'PR-1', 'PR-1_data', 403],
  // Another token has the pattern a_pr-*.
  ['a_pr-1', 'a_pr-1', 'a_pr-1_my_data', 201],
  ['a', 'a', 'a_pr-1', 201],
  ['a', 'a', 'a_PR-1_data', 403],
  ['a', 'a', 'a_{{"pr-1_data"}}', 403],
  ['a', 'a', 'a_pr-1{{"_data"}}', 403],
])('the scope %s lets stack %s mount %s with status %i', async (scope, stack, Source, status) => {
  const world = new TokenWorld()
  await world.createToken({ Role: 'deploy', Stacks: ['a_pr-*'] })
  const ask = await world.asNew({ Role: 'deploy', Stacks: [scope] })
  const Mounts = [{ Type: 'volume', Source, Target: '/d' }]

  const reply = await ask('POST /services/create', specOf(stack, 'db', { Mounts }))

  expect(reply.status, reply.text).toBe(status)
})

test('the search finds a token that takes the name of another stack', async () => {
  const bug = {
    name: 'no reserved names',
    file: 'manager/requests/claimed-names.ts',
    search: 'newForeignStackFinder(before, caller)(name)',
    replacement: 'undefined',
  }

  const found = await callWithBug(bug, new URL('./owners.ts', import.meta.url), 'findSharedNames')

  expect(found).toContain('service against a label (token, intruder, owner): intruder')
})

test("Docker's client cannot deploy into a secret that a removed token has planted", async () => {
  const world = new TokenWorld()
  const team = await world.asNew({ Name: 'team', Role: 'deploy', Labels: { team: 'x' } })
  await team('POST /secrets/create', { Name: 'c_pw', Labels: { team: 'x' }, Data: btoa('x') })
  await world.succeed('DELETE /tsswarm/v1/tokens/team')
  const version = member(await world.succeed('GET /secrets/c_pw'), 'Version.Index')
  const admin = await world.asNew({ Role: 'admin' })

  const reply = await admin(`POST /secrets/c_pw/update?version=${version}`, {
    ...inStack('c', 'pw'),
    Data: btoa('y'),
  })

  expect(reply.text).toContain('belongs to another stack or scope')
})

test.each(['a_eu_data', 'a_eu{{"_"}}data'])(
  'the volume of a removed stack cannot be mounted as %s',
  async (Source) => {
    const world = new TokenWorld()
    const mounting = (stack: string, name: string) =>
      specOf(stack, 'db', { Mounts: [{ Type: 'volume', Source: name, Target: '/d' }] })
    await world.succeed('POST /services/create', mounting('a_eu', 'a_eu_data'))
    await world.succeed('DELETE /services/a_eu_db')

    const reply = await (await world.asNew(A))('POST /services/create', mounting('a', Source))

    expect(reply.text).toContain('belongs to another stack or scope')
  },
)

test.each(['/API', '/API/v1'])(
  "the route %s cannot make another stack's path ambiguous",
  async (path) => {
    const world = new TokenWorld()
    await route(world.admin, 'a', 'web', ['shop.test:80'])
    await route(world.admin, 'b', 'api', ['shop.test/api:80'])
    const a = await world.asNew(A)

    const reply = await route(a, 'a', 'block', [`shop.test${path}:80,http=only,deny=192.0.2.1`])

    expect(reply.text).toMatch(/differs only in case|may not add route/)
    expect((await route(a, 'a', 'docs', ['shop.test/Docs:80'])).status).toBe(201)
  },
)

test('a scope gets half of the routes that the others leave', async () => {
  const world = new TokenWorld()
  const fill = async (stack: string): Promise<string> => {
    const ask = await world.asNew({ Role: 'deploy', Stacks: [stack] })
    for (let count = 0; ; count++) {
      const routes = Array.from({ length: 100 }, (_, at) => `h${at}.${stack}${count}.test:80`)
      const { status, text } = await route(ask, stack, `s${count}`, routes)
      if (status !== 201) return text
    }
  }

  expect(await fill('a')).toContain('1100 routes, because the share of its scope is 1000')
  expect(await fill('b')).toContain('600 routes, because the share of its scope is 500')
})

test("an operator can neither use nor guess the secrets of the swarm's backups", async () => {
  const world = await new TokenWorld().deploy()
  const version = member(await world.succeed('GET /swarm'), 'Version.Index')
  const Destination = { Repository: '/backups', PasswordSecret: 'shop_key' }
  await world.succeed(`POST /tsswarm/v1/backup-schedule?version=${version}`, {
    Settings: { Destination },
  })
  const operator = await world.asNew({ Role: 'operator', Grants: ['host-path'] })
  const guess = async (query: string, data: string): Promise<unknown> => {
    const Secrets = [{ ...inStack('shop', 'key'), Data: btoa(data) }]
    const { status, text } = await operator(`POST /tsswarm/v1/stacks/shop${query}`, {
      Secrets,
      Services: [{ Spec: specOf('shop', 'web') }],
    })
    return [status, text.match(/"Action":"\w+"/g)]
  }

  for (const [call, body] of [
    ['GET /tsswarm/v1/volumes/any/backups?repository=/mine&passwordSecret=shop_key'],
    ['POST /tsswarm/v1/volumes/any/set', { Backup: { Destination } }],
    ['POST /tsswarm/v1/volumes/any/backup', { Settings: { Destination } }],
    ['POST /tsswarm/v1/volumes/any/restore', { Destination }],
  ] as const)
    expect((await operator(call, body)).text, call).toContain('protects the backups')
  for (const query of ['?plan=1', ''])
    expect(await guess(query, 'data of shop')).toEqual(await guess(query, 'wrong'))
})

test('only an administrator marks a builder', async () => {
  const world = new TokenWorld()
  const mark = async (ask: Asker, value: string): Promise<number> => {
    const spec = { Role: 'worker', Availability: 'active', Labels: { 'tsswarm.builder': value } }
    return (await world.update(ask, '/nodes/node2', spec)).status
  }

  expect(await mark(await world.asNew({ Role: 'operator' }), 'true')).toBe(403)
  expect([await mark(world.admin, 'yes'), await mark(world.admin, 'true')]).toEqual([400, 200])
})

test('a volume stays with its stack when a stack with a longer name comes', async () => {
  const world = new TokenWorld()
  const Mounts = [{ Type: 'volume', Source: 'a_eu_data', Target: '/d' }]
  await world.succeed('POST /services/create', specOf('a', 'db', { Mounts }))
  await world.succeed('POST /services/create', specOf('a_eu', 'web'))

  const reply = await (await world.asNew(A))(
    'POST /services/create',
    specOf('a', 'dump', { Mounts }),
  )

  expect(reply.status, reply.text).toBe(201)
})

test("a stack does not overwrite a hand-made password of the swarm's backups", async () => {
  const world = new TokenWorld()
  await world.succeed('POST /secrets/create', { Name: 'pw', Data: btoa('long password') })
  const version = member(await world.succeed('GET /swarm'), 'Version.Index')
  await world.succeed(`POST /tsswarm/v1/backup-schedule?version=${version}`, {
    Settings: { Destination: { Repository: '/backups', PasswordSecret: 'pw' } },
  })

  const reply = await (await world.asNew({ Role: 'admin' }))('POST /tsswarm/v1/stacks/a', {
    Secrets: [{ ...inStack('a', 'pw'), Name: 'pw', Data: btoa('another password') }],
    Services: [{ Spec: specOf('a', 'web') }],
  })

  expect(reply.text).toContain('secret pw protects backups')
})

test('the volumes of a swarm have a limit, and those of a scope a share', async () => {
  const world = new TokenWorld()
  world.backend.play = () => undefined
  const [a, admin] = [await world.asNew(A), await world.asNew({ Role: 'admin' })]
  const create = async (ask: Asker, name: string): Promise<string> => {
    const Mounts = [{ Type: 'volume', Source: `a_${name}{{.Task.Slot}}`, Target: '/d' }]
    const Mode = { Replicated: { Replicas: 2_000 } }
    return (await ask('POST /services/create', { ...specOf('a', name, { Mounts }), Mode })).text
  }

  await create(a, 'one')
  expect(await create(a, 'two')).toContain('the share of its scope is 2500')
  await create(admin, 'two')
  expect(await create(admin, 'three')).toContain('at most 5000 volumes, not 6000')
})
