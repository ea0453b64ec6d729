/** Plants markers in a stack, and looks for them in the reply of every route that reads. */
import { beforeAll, expect, test } from 'vitest'
import { member } from '../../test/api-client.ts'
import { task } from '../../test/build.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../test/token-world.ts'
import { ROUTES } from '../routes/all-routes.ts'

const HIDDEN = '[hidden-by-tsswarm]'
const HASH = `$2y$05$${'MARKERhash'.padEnd(53, 'x')}`
const STORED = 'MARKERstored'
const ID = 'a'.repeat(25)
/** These replies do not end by themselves, and have tests of their own. */
const ENDLESS = /\/(?:events|logs|stats|audit)$/
const QUERY = '?insertDefaults=1&all=1'

let world: TokenWorld
let viewer: Asker

function specWith(password: string): object {
  const spec = specOf(
    'shop',
    'web',
    {
      Env: [`PASSWORD=${password}`, 'BARE'],
      Args: ['--key', STORED],
      Labels: { key: STORED, ...inStack('shop', 'web').Labels },
      Healthcheck: { Test: ['CMD', 'check', STORED] },
    },
    { LogDriver: { Name: 'json-file', Options: { env: 'PASSWORD' } } },
  )
  const route = `shop.test:80,user=ada:${HASH},request-header=x-key:${STORED}`
  return { ...spec, Labels: { ...inStack('shop', 'web').Labels, 'tsswarm.route': route } }
}

beforeAll(async () => {
  world = new TokenWorld()
  await world.succeed('POST /tsswarm/v1/stacks/shop/env', { Text: `KEY=${STORED}\n` })
  const Configs = [{ ...inStack('shop', 'conf'), Data: btoa(`key=${STORED}`) }]
  for (const password of ['MARKERold', 'MARKER"new'])
    await world.succeed('POST /tsswarm/v1/stacks/shop', {
      Configs,
      Services: [{ Spec: specWith(password) }],
    })
  await world.succeed('POST /tsswarm/v1/stacks/shop/routes', {
    Add: [{ Service: 'web', Route: `admin.test:80,user=bob:${HASH}` }],
  })
  await world.succeed('POST /tsswarm/v1/stacks/blog/follow', {
    Repository: 'https://git.test/blog.git',
    Branch: 'main',
    Env: { KEY: 'MARKERbranch' },
  })
  const [{ id: serviceId = '', spec = undefined } = {}] = world.backend.store.view().services.list()
  const status = { state: 'running', container: { containerId: ID, pid: 7 } } as const
  const running = task({ id: ID, serviceId, nodeId: 'node1', slot: 1, status })
  const object = { ...running, spec: spec?.task, serviceAnnotations: spec?.annotations }
  world.backend.commit([{ kind: 'create', table: 'tasks', object }])
  viewer = await world.asNew({ Role: 'view' })
})

/** Returns the routes whose replies have a marker. */
async function listLeaks(ask: Asker): Promise<readonly string[]> {
  const leaks = new Set<string>()
  for (const { method, path } of ROUTES) {
    if (method !== 'GET' || ENDLESS.test(path)) continue
    for (const name of path.includes(':') ? ['shop', 'shop_web', 'shop_conf', ID] : ['']) {
      const { text } = await ask(`GET ${path.replace(/:\w+/g, name)}${QUERY}`)
      const data = [...text.matchAll(/"Data":"([^"]*)"/g)].map(([, each = '']) => atob(each))
      if ([text, ...data].join().includes('MARKER')) leaks.add(path.replace('/tsswarm/v1', ''))
    }
  }
  return [...leaks]
}

test('a role that may change services gets the values', async () => {
  const Permissions = ['service:update', 'service:read', 'container:read', 'stack:read']
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'changer', Permissions })

  expect(await listLeaks(await world.asNew({ Role: 'changer' }))).toEqual(
    expect.arrayContaining(['/services', '/tasks/:id', '/containers/:id/json', '/branches']),
  )
})

test('no reply has a value for a role that may only look', async () => {
  const Permissions = ['service:read', 'service:delete', 'stack:read', 'config:read']
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'remover', Permissions })

  expect(await listLeaks(viewer)).toEqual([])
  expect(await listLeaks(await world.asNew({ Role: 'remover', Stacks: ['shop'] }))).toEqual([])
})

test('a viewer gets the names of the variables, also in an export', async () => {
  const { body } = await viewer('GET /services/shop_web')
  const { body: exported } = await viewer('GET /tsswarm/v1/stacks/shop/file')

  expect(member(body, 'Spec.TaskTemplate.ContainerSpec')).toMatchObject({
    Env: [`PASSWORD=${HIDDEN}`, 'BARE'],
    Args: ['--key', HIDDEN],
  })
  expect(exported).toMatchObject({
    File: expect.stringContaining('PASSWORD'),
    Notices: [expect.stringContaining('hidden')],
  })
})

test('not even an administrator can store what a viewer has read', async () => {
  const spec = member((await viewer('GET /services/shop_web')).body, 'Spec')
  const Data = member((await viewer('GET /configs/shop_conf')).body, 'Spec.Data')
  const File = member((await viewer('GET /tsswarm/v1/stacks/shop/file')).body, 'File')
  const refused = { status: 400, text: expect.stringContaining('in place of a value') }

  expect([
    await world.update(world.admin, '/services/shop_web', spec),
    await world.admin('POST /configs/create', { Name: 'copy', Data }),
    await world.admin('POST /tsswarm/v1/stacks/shop/file/deploy', { File }),
    await world.admin('POST /containers/create', { Image: 'web:1', Env: [`A=${HIDDEN}`] }),
  ]).toMatchObject([refused, refused, refused, refused])
})

test("a viewer cannot make ps print a process's variables", async () => {
  expect(await viewer(`GET /containers/${ID}/top?ps_args=auxe`)).toMatchObject({
    status: 403,
    text: expect.stringContaining('service:update'),
  })
})

test("the details of a viewer's log lines have no values", async () => {
  const line = { stream: 'stdout', text: Buffer.from('hello\n') }
  Object.assign(world.backend, {
    async *logs() {
      yield {
        kind: 'line',
        taskId: ID,
        nodeId: 'node1',
        line: { ...line, timestampMs: 1, timestampNs: 0 },
      }
    },
  })

  for (const path of ['/services/shop_web/logs?stdout=1', '/tsswarm/v1/logs?stack=shop']) {
    expect((await world.admin(`GET ${path}&details=1`)).text).toContain('PASSWORD=MARKER')
    expect((await viewer(`GET ${path}&details=1`)).text).toMatch(/PASSWORD=%5Bhidden.*hello/)
  }
})

test.each<[string, (own: TokenWorld) => Promise<unknown>]>([
  ['removed', (own) => own.succeed('DELETE /tsswarm/v1/stacks/shop/env')],
  [
    'replaced many times',
    async (own) => {
      for (let at = 0; at < 10; at++)
        await own.succeed('POST /tsswarm/v1/stacks/shop/env', { Text: `KEY=${at}\nPASSWORD=\n` })
    },
  ],
])('a value that was %s stays hidden, and is kept only while the stack has it', async (_, act) => {
  const own = new TokenWorld()
  const Text = `KEY=${STORED}\nPASSWORD=MARKERenv\n`
  await own.succeed('POST /tsswarm/v1/stacks/shop/env', { Text })
  await own.succeed('POST /tsswarm/v1/stacks/shop', { Services: [{ Spec: specWith('MARKERenv') }] })
  const listKept = () => JSON.stringify([...own.backend.store.view().stackSettings.list()])

  await act(own)

  expect(await listLeaks(await own.asNew({ Role: 'view' }))).toEqual([])
  expect(listKept()).not.toContain('MARKERenv')
  await own.succeed('DELETE /tsswarm/v1/stacks/shop')
  expect(listKept()).not.toContain('MARKER')
})
