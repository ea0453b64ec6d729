/** Tests `tsswarm mcp` with the SDK's client, against an API with a simulated swarm. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { OPERATIONS } from '../../rules/api/operations.ts'
import { TestBackend } from '../../test/backend.ts'
import { cluster, network, node } from '../../test/build.ts'
import { type CliOptions, CliSwarm, runCli } from '../../test/cli-world.ts'
import { type Agent, connectAgent } from '../../test/mcp-agent.ts'
import { ANSWER_CHARACTERS_MAX, formatAnswer } from './answer.ts'

let swarm: CliSwarm
let folder: string

beforeEach(async () => {
  swarm = await CliSwarm.start(
    new TestBackend({
      clusters: [cluster({ clusterVersion: CLUSTER_VERSION, spec: { waitsForVolumes: true } })],
      nodes: [node({ id: 'node1', description: { version: CLUSTER_VERSION } })],
      networks: [network({ id: 'ingress', spec: { ingress: true } })],
    }),
  )
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-mcp-'))
})

afterEach(async () => {
  await swarm.close()
  rmSync(folder, { recursive: true })
})

async function connect(flags = ['--write'], options: CliOptions = {}): Promise<Agent> {
  const agent = await connectAgent(swarm.host, ['--full-rights', ...flags], options)
  onTestFinished(agent.close)
  return agent
}

function shop(web: object = {}, top: object = {}): { name: string; File: string } {
  const File = JSON.stringify({ services: { web: { image: 'app:1', ...web } }, ...top })
  return { name: 'shop', File }
}

async function deploy(agent: Agent, input: object): Promise<string> {
  return agent.call('deploy', { ...input, Detach: true })
}

test("the server refuses the socket's rights unless it is told", async () => {
  const { code, out, err } = await swarm.run('mcp')

  expect({ code, out }).toEqual({ code: 1, out: '' })
  expect(err).toMatch(/administrator's rights: set TSSWARM_TOKEN .* --full-rights/)
})

test("only --write adds deploy and rollback, and the schemas are the API's", async () => {
  const reader = await connect([])
  const { tools } = await reader.client.listTools()
  const all = (await (await connect()).client.listTools()).tools
  const logs = tools.find(({ name }) => name === 'logs')?.inputSchema.properties ?? {}

  expect(tools.map(({ name }) => name).join(' ')).toBe(
    'problems stacks stack tasks logs usage protection timeline plan',
  )
  expect(all.filter((each) => !each.annotations?.readOnlyHint).map(({ name }) => name)).toEqual([
    'deploy',
    'rollback',
  ])
  expect([...Object.keys(logs), 'follow'].sort()).toEqual(
    Object.keys(OPERATIONS['GET /logs'].query.entries).sort(),
  )
  await expect(reader.call('deploy', shop())).rejects.toThrow('not found')
  expect(await reader.call('stack', { name: '../tokens' })).toContain('must be the name of a stack')
})

test.each<[string, (path: string) => object]>([
  ['env_file', (path) => shop({ env_file: path })],
  ['label_file', (path) => shop({ label_file: path })],
  ['extends', (path) => shop({ extends: { file: path, service: 'web' } })],
  ['include', (path) => shop({}, { include: [path] })],
  ['a secret file', (file) => shop({ secrets: ['a'] }, { secrets: { a: { file } } })],
  ['a config file', (file) => shop({ configs: ['a'] }, { configs: { a: { file } } })],
  ['a variable', () => shop({ secrets: ['a'] }, { secrets: { a: { environment: 'OWN' } } })],
  ['a build', () => shop({ build: folder })],
  ['seccomp', (path) => shop({ security_opt: [`seccomp=${path}`] })],
  ['a relative mount', (path) => shop({ volumes: [`.${path}:/a`] })],
  ['a mount by a default', (path) => shop({ volumes: [`\${NONE:-.}${path}:/a`] })],
  ['a mount from home', () => shop({ volumes: ['~/.ssh:/a'] })],
])('a file cannot reach this computer through %s', async (_, make) => {
  const path = join(folder, 'own.env')
  writeFileSync(path, 'OWN=hunter2')
  const agent = await connect(['--write'], { env: { OWN: 'hunter2' } })

  const answer = await deploy(agent, make(path))

  expect(answer).toMatch(/^ERROR .*compose\.yaml:1/s)
  expect(answer).not.toContain('hunter2')
  expect(await swarm.json('stack', 'ls')).toEqual([])
})

test('a file cannot make the managers run a login helper', async () => {
  const registries = { 'a.test': { helper: 'a' } }

  const answer = await deploy(await connect(), shop({}, { 'x-tsswarm': { registries } }))

  expect(answer).toMatch(/^ERROR .*cannot set x-tsswarm\.registries/s)
})

test('a deployment stores its file and its routes, and respects Expect', async () => {
  const agent = await connect()
  const RouteEdit = { Add: [{ Service: 'web', Route: 'shop.test:80' }] }

  expect(await deploy(agent, { ...shop(), RouteEdit })).toContain('revision 1')
  expect(await deploy(agent, { ...shop({ image: 'app:2' }), Expect: 7 })).toMatch(/^ERROR/)

  expect((await swarm.run('service', 'inspect', 'shop_web')).out).toContain('shop.test')
  expect(listRevisions(swarm.backend.store.view(), 'shop').map(({ files }) => files)).toEqual([
    [{ name: 'compose.yaml', text: shop().File }],
  ])
})

test('interpolation and an absolute mount take nothing from this computer', async () => {
  writeFileSync(join(folder, 'a'), 'hunter2')
  const agent = await connect(['--write'], { env: { OWN: 'hunter2' } })
  const web = { environment: ['OWN', 'A=$OWN$PATH'], volumes: [`$PWD${folder}:/a:ro`] }

  expect(await deploy(agent, shop(web))).toContain('revision 1')

  const { out } = await swarm.run('service', 'inspect', 'shop_web')
  expect(out).toContain('"A="')
  expect(out).not.toContain('hunter2')
  expect([await swarm.json('config', 'ls'), await swarm.json('secret', 'ls')]).toEqual([[], []])
})

test('no plan, spec or error shows a value', async () => {
  const agent = await connect()
  await deploy(agent, shop({ environment: { A: 'hunter2' }, command: ['run', 'hunter2'] }))
  await swarm.run('stack', 'env', 'update', 'shop', 'PIN=a:hunt:b c')

  const plan = await agent.call('plan', shop({ command: 'run $PIN', image: 'app:2' }))
  const error = await agent.call('plan', shop({ ports: ['$PIN'] }))
  const stack = await agent.call('stack', { name: 'shop' })

  expect(plan).toMatch(/ContainerSpec\.Args/)
  expect(plan).toContain('app:2')
  expect(error).toMatch(/^ERROR .*ports/s)
  expect(stack).toContain('"Variables":["A"]')
  expect(plan + error + stack).not.toContain('hunt')
})

test.each<[string, string, object]>([
  ['a name', 'hunter2==', { environment: ['$PIN'] }],
  ['a label', 'hunter2=a', { labels: ['x$PIN'] }],
  ['a mount', 'hunter2:/a', { volumes: ['x$PIN'] }],
  ['a target', '/hunter2:/a:ro', { volumes: ['$PIN'] }],
  ['a number', '31337', { stop_grace_period: `\${PIN}s` }],
  ['an image', '31337', { image: 'app:$PIN' }],
])('a plan shows no part of a stored value in %s', async (_, value, web) => {
  const agent = await connect()
  await deploy(agent, shop())
  await swarm.run('stack', 'env', 'update', 'shop', `PIN=${value}`)

  const answer = (await agent.call('plan', shop(web))).replace(/untrusted-[\w-]+/g, '')

  expect(answer).toContain('…')
  expect(answer).not.toMatch(/hunter|31337/)
})

test('the history shows no value of an earlier revision', async () => {
  const agent = await connect()
  const withValue = (value: string) =>
    shop({ environment: { A: `a${value}` }, command: [`b${value}`], labels: { a: `c${value}` } })
  for (const value of ['hunter1', 'hunter2', 'hunter3']) await deploy(agent, withValue(value))
  const reader = await connect([])
  const name = 'shop'

  const answer = (await reader.call('stack', { name })) + (await reader.call('timeline', { name }))

  expect(answer).toContain('"Revision":3')
  expect(answer).not.toContain('hunter')
})

test('no tool prunes, hastens an expiry, swaps a volume or changes its settings', async () => {
  const agent = await connect()
  const withVolume = (name: string, own?: object) =>
    shop({ volumes: [`${name}:/data`] }, { volumes: { [name]: { 'x-tsswarm': own } }, secrets })
  const secrets = { key: { environment: 'KEY' } }
  const backup = (last: number) => ({
    backup: { to: '/backups', password_secret: 'key', keep: { last } },
  })
  await swarm.run('stack', 'env', 'update', 'shop', 'KEY=hunter2')
  expect(await deploy(agent, withVolume('data', backup(9)))).toContain('revision 1')
  // The simulated time would run on until the preview has expired.
  swarm.backend.stepsMax = 0
  const preview = { ...shop(), name: 'pr' }
  expect(await deploy(agent, { ...preview, ExpiresSeconds: 600 })).toContain('revision 1')
  const { index } = swarm.backend.store.view()

  expect(await deploy(agent, { ...shop(), Prune: true })).toContain('unknown field Prune')
  expect(await deploy(agent, { ...shop(), LeaveVolumes: [] })).toContain('unknown field')
  expect(await deploy(agent, { ...shop(), ExpiresSeconds: 9 })).toContain('cannot make it expire')
  expect(await deploy(agent, { ...preview, ExpiresSeconds: 9 })).toContain('cannot shorten')
  expect(await deploy(agent, { ...shop(), name: 'a', ExpiresSeconds: 0 })).toContain('at least 1')
  expect(await deploy(agent, withVolume('other'))).toMatch(/^ERROR .*shop_data.*ask a person/s)
  expect(await deploy(agent, withVolume('data', backup(1)))).toContain('settings of volume shop_')
  expect(swarm.backend.store.view().index).toBe(index)
})

const routed = (...routes: readonly string[]) => shop({ 'x-tsswarm': { routes } })
const adding = (Route: string) => ({ RouteEdit: { Add: [{ Service: 'web', Route }] } })
const OPENS = /^ERROR .*route site\.test.*a person must/s

async function deployAsPerson({ File }: { File: string }, ...flags: string[]): Promise<void> {
  const path = join(folder, 'compose.yaml')
  writeFileSync(path, File)
  const { code, err } = await swarm.run('stack', 'deploy', '--detach', ...flags, '-f', path, 'shop')
  expect(code, err).toBe(0)
}

test.each(['use=staff', 'allow=10.0.0.0/8', 'deny=10.0.0.0/8', `user=a:$$1$$a$$${'a'.repeat(22)}`])(
  'no tool takes %s from a route',
  async (option) => {
    const agent = await connect()
    await swarm.run('route', 'update', '--middleware-add', 'staff=allow=10.0.0.0/8')
    const route = `site.test:80,${option}`
    await deployAsPerson(routed('site.test:80'))
    await deployAsPerson(routed(route))
    const { index } = swarm.backend.store.view()

    expect(await deploy(agent, { ...routed(route), ...adding('site.test:80') })).toMatch(OPENS)
    expect(await deploy(agent, routed('site.test:80'))).toMatch(OPENS)
    expect(await deploy(agent, routed(route, 'site.test/admin:80'))).toMatch(OPENS)
    expect(await deploy(agent, shop())).toMatch(OPENS)
    expect(await agent.call('rollback', { name: 'shop', revision: 1, Detach: true })).toMatch(OPENS)
    expect(swarm.backend.store.view().index).toBe(index)
    expect(await deploy(agent, routed(route, 'b.test:80'))).toMatch(OPENS)
    expect(await deploy(agent, routed(`${route},compress`))).toContain('revision 3')
    expect(await agent.call('rollback', { name: 'shop', revision: 2, Detach: true })).toContain(
      'revision 4',
    )
  },
)

test('a route keeps its list if it is remembered, or made of stored values', async () => {
  const agent = await connect()
  await swarm.run('stack', 'env', 'update', 'shop', 'SITE=site.test', 'A=10.0.0.0/8', 'B=0.0.0.0/0')
  const file = routed('$SITE/a:80,allow=$A')
  const RouteEdit = { Remove: ['site.test'] }
  await deploy(agent, { ...file, ...adding('site.test:80,allow=10.0.0.0/8') })

  expect(await deploy(agent, routed('$SITE/a:80,allow=$B'))).toMatch(/^ERROR .*a person must/s)
  expect(await deploy(agent, routed('$SITE/a:80,allow=$A,allow=$B'))).toMatch(/a person must/)
  expect(await deploy(agent, { ...file, RouteEdit })).toMatch(/^ERROR .*a person must/s)
  const more = { ...routed('$SITE/a:81,allow=$A'), ...adding('a.test:80,allow=10.1.0.0/16') }
  expect(await deploy(agent, more)).toContain('revision 2')
})

test('a stack keeps the translation of its Traefik labels, and their guards', async () => {
  const agent = await connect()
  await swarm.run('route', 'update', '--middleware-add', 'staff=allow=10.0.0.0/8')
  const withLabels = (more: object, image = 'app:1') => {
    const labels = {
      'traefik.enable': 'true',
      'traefik.http.routers.a.rule': 'Host(`site.test`)',
      'traefik.http.services.a.loadbalancer.server.port': '80',
      ...more,
    }
    return shop({ image, deploy: { labels } })
  }
  const guard = { 'traefik.http.routers.a.middlewares': 'staff@file' }
  await deployAsPerson(withLabels({}), '--traefik')

  expect(await deploy(agent, withLabels({}))).toContain('nothing has changed')
  expect(await deploy(agent, withLabels(guard))).toContain('revision 2')
  expect(await deploy(agent, withLabels(guard, 'app:2'))).toContain('revision 3')
  expect(await deploy(agent, withLabels({}))).toMatch(OPENS)
  expect((await swarm.run('route', 'ls')).out).toContain('site.test')
})

test('a tool publishes no new service that Traefik may have ignored', async () => {
  const labelled = (host: string, more: object = {}) => ({
    image: 'app:1',
    deploy: { labels: { 'traefik.http.routers.a.rule': `Host(\`${host}\`)`, ...more } },
  })
  const web = labelled('site.test', { 'traefik.enable': 'true' })
  await deployAsPerson(shop(web), '--traefik')
  const File = JSON.stringify({ services: { web, admin: labelled('admin.test') } })

  expect(await deploy(await connect(), { name: 'shop', File })).toContain('admin gets no routes')
  expect((await swarm.run('route', 'ls', '-q')).out).toBe('site.test\n')
})

test('no tool swaps or drops a volume', async () => {
  const agent = await connect()
  await swarm.run('swarm', 'update', '--production=false')
  const mounting = (mount: string, data = {}) =>
    shop({ volumes: [mount] }, { volumes: { data, other: {} } })
  const refused = /^ERROR .*volume shop_data at \/data.*ask a person/s
  const swapped = /^ERROR .*would swap volume shop_data for.*ask a person/s
  await deploy(agent, shop())
  expect(await deploy(agent, mounting('data:/data'))).toContain('revision 2')

  expect(await agent.call('rollback', { name: 'shop', revision: 1, Detach: true })).toMatch(refused)
  expect(await deploy(agent, mounting('other:/data'))).toMatch(swapped)
  expect(await deploy(agent, mounting('data:/data', { name: 'new' }))).toMatch(swapped)
  expect(await deploy(agent, shop())).toMatch(
    /^ERROR .*without the data in volume shop_data.*ask a person/s,
  )
  expect(await deploy(agent, mounting('data:/data:ro'))).toContain('revision 3')
})

/** Makes each task fail with this error, and print this line. */
function failTasks(error: string, text: string): void {
  const { backend } = swarm
  const commit = backend.commit.bind(backend)
  backend.commit = (changes) =>
    commit(
      changes.map((change) => {
        if (change.kind !== 'update' || change.table !== 'tasks') return change
        const { status } = change.object
        if (status?.state !== 'running') return change
        return {
          ...change,
          object: { ...change.object, status: { ...status, state: 'failed', error } },
        }
      }),
    )
  backend.logs = async function* () {
    const line = { ...emptyLogLine, text: Buffer.from(`${text}\n`) }
    for (const { id } of backend.store.view().tasks.list())
      yield { kind: 'line', nodeId: 'node1', taskId: id, line }
  }
}

test('a failed deployment hides the values and the arguments of its own file', async () => {
  const agent = await connect()
  const program = '/nope -p hunter2'
  failTasks(
    `exec: "${program}": stat ${program}: no such file or directory`,
    `got hunter3, hunter4 and hunter5 for config.yaml; sh: ${program}: not found`,
  )
  const command = [program, '--password=hunter4', '--api-key', 'hunter5', '--file=config.yaml']
  const deploying = { restart_policy: { max_attempts: 3 } }

  const failed = await agent.call(
    'deploy',
    shop({ environment: { A: 'hunter3' }, command, deploy: deploying }),
  )
  const reader = await connect([])
  const tasks = await reader.call('tasks', { name: 'shop' })
  const logs = await reader.call('logs', { stack: 'shop' })

  expect(failed).toMatch(/^ERROR .*got …, … and … for config\.yaml/s)
  expect(tasks).toContain('stat /nope …: no such file')
  expect(logs).toContain('sh: /nope …: not found')
  expect(failed + tasks + logs + (await reader.call('problems'))).not.toContain('hunter')
})

test('the error of a command that the swarm no longer has shows only its program', async () => {
  const agent = await connect()
  await deploy(agent, shop())
  failTasks('', 'exec: "/nope -p hunter2": stat /nope -p hunter2: no such file')

  expect(await agent.call('logs', { stack: 'shop' })).toContain('exec: "/nope …": stat /nope …: no')
})

test('logs takes numbers, and protection refuses a missing stack', async () => {
  const agent = await connect()
  await deploy(agent, shop())

  expect(await agent.call('logs', { stack: 'shop', tail: 5, since: 1.5, until: 9 })).not.toMatch(
    /^ERROR/,
  )
  expect(swarm.backend.logsRequest).toMatchObject({ tail: 5, sinceMs: 1500, untilMs: 9000 })
  expect(await agent.call('protection', { stack: 'missing' })).toMatch(/^ERROR .*missing/s)
  expect(await agent.call('protection', { stack: 'shop' })).toContain('shop_web')
})

test('a token for previews is told the field that makes one', async () => {
  const line = 'token create agent --role deploy --stack shop --previews-only'
  const { out } = await swarm.run(...line.split(' '))
  const env = { TSSWARM_TOKEN: /TSWTKN-1-[\w-]+/.exec(out)?.[0] ?? '' }
  const agent = await connect(['--write'], { env })

  for (const answer of [await agent.call('plan', shop()), await deploy(agent, shop())])
    expect(answer).toContain('would not expire: set ExpiresSeconds')
})

test('a message that is too long ends the server with the limit', async () => {
  const stdin = 'x'.repeat(11 * 1024 * 1024)

  const { code, err } = await runCli(swarm.host, ['mcp', '--full-rights'], { stdin })

  expect(code).toBe(1)
  expect(err).toMatch(/^a message has more than 10 MiB.*File may have 2 MiB.*\n$/)
})

test('a deployment reports progress, and a cancelled one stops waiting', async () => {
  const agent = await connect(['--write'], { isClockStopped: true })
  const cancel = new AbortController()
  const stuck = shop({ deploy: { placement: { constraints: ['node.hostname==none'] } } })
  const onprogress = ({ message = '' }): void => {
    if (/^shop_web: /m.test(message)) cancel.abort('enough')
  }

  const call = agent.call('deploy', stuck, { signal: cancel.signal, onprogress })

  await expect(call).rejects.toThrow('enough')
  expect(await agent.call('stacks')).toContain('"Name":"shop"')
})

test('a long answer is cut after its secrets are hidden, and a text cannot close its mark', () => {
  const hide = (text: string): string => text.replaceAll('hunter2', '…')
  const earlier = formatAnswer('a', hide)
  const answer = formatAnswer(`${earlier}\u001b[2J`, hide)
  const end = answer.split('\n').at(-1) ?? ''
  const long = formatAnswer(`old hunter2${'x'.repeat(ANSWER_CHARACTERS_MAX - 3)}`, hide)

  expect(end).toMatch(/^<\/untrusted-/)
  expect(answer.split(end)).toHaveLength(2)
  expect(answer).not.toContain('\u001b')
  expect(long).toMatch(/>\nd …x+\n<\/untrusted-.*\nThe answer was cut to its last/)
})

test('the SDK is not loaded with any command, only by the server', () => {
  const script = `
    let count = 0
    require('node:module').registerHooks({
      resolve: (name, context, next) => {
        if (name.startsWith('@modelcontextprotocol')) count++
        return next(name, context)
      },
    })
    import('../command-list.ts').then(async ({ ENTRIES }) => {
      await import('../run.ts')
      for (const { load } of ENTRIES) await load()
      console.log(count)
      await import('./server.ts')
      console.log(count > 0)
    })`
  const options = { cwd: import.meta.dirname, encoding: 'utf8' } as const

  expect(execFileSync(process.execPath, ['-e', script], options)).toBe('0\ntrue\n')
}, 60_000)
