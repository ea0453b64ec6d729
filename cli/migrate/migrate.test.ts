/**
 * Tests the plans and refusals of `tsswarm migrate`. A scripted daemon plays each Docker node, and
 * the target is the real API on a fake swarm. `test/e2e/migrate.test.ts` carries moves out.
 */
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { CONTAINER } from '../../lib/docker/spec-paths.ts'
import { at, type Json, listAt, parseJson, setAt, textAt } from '../../lib/json/json.ts'
import { type CliOptions, type CliResult, runCli, ScriptedDaemon } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'
import { findPinned } from './images.ts'
import { type Phase, toStopped, withRecord } from './record.ts'
import { CONSTRAINTS, MOUNTS, nameOf, REPLICAS } from './swarms.ts'

type Change = readonly [path: readonly string[], value: Json]

const NODES = ['alpha', 'beta']
const DATA: Change = [MOUNTS, [{ Type: 'volume', Source: 'data', Target: '/data' }]]
const GLOBAL: Change = [['Mode'], { Global: {} }]

let swarm: StackSwarm
let daemons: readonly ScriptedDaemon[]
/** The lists that Docker answers with. Those of one node begin with its name. */
let lists: Map<string, readonly Json[]>

beforeEach(async () => {
  swarm = await StackSwarm.start({ nodes: 2 })
  lists = new Map()
  for (const name of NODES) addNode(name, 'active')
  daemons = await Promise.all(NODES.map(startNode))
})

afterEach(async () => {
  // No test of this file may get as far as to change Docker.
  const changes = daemons.flatMap(({ calls }) => calls).filter((call) => !call.startsWith('GET'))
  await Promise.all([swarm, ...daemons].map((each) => each.close()))
  expect(changes).toEqual([])
})

function startNode(node: string): Promise<ScriptedDaemon> {
  const Swarm = {
    NodeID: `id-${node}`,
    LocalNodeState: 'active',
    ControlAvailable: node === 'alpha',
  }
  return ScriptedDaemon.start(({ call }) => {
    const path = call.slice('GET '.length)
    const list = lists.get(`${node}${path}`) ?? lists.get(path) ?? []
    if (path === '/info') return { body: { Swarm, LoggingDriver: 'json-file' } }
    if (path.startsWith('/images/')) return { body: { Id: 'sha256:1', Size: 5e6 } }
    return { body: path === '/volumes' ? { Volumes: list } : list }
  })
}

function add(path: string, item: Json): void {
  lists.set(path, [...(lists.get(path) ?? []), item])
}

function addNode(Hostname: string, Availability: string): void {
  const Spec = { Availability, Labels: { of: Hostname } }
  add('/nodes', {
    ID: `id-${Hostname}`,
    Description: { Hostname },
    Spec,
    Status: { State: 'ready' },
  })
}

function specOf(name: string, replicas: number, changes: readonly Change[]): Json {
  const bare: Json = {
    Name: name,
    Labels: { [STACK_LABEL]: name.split('_')[0] },
    TaskTemplate: { ContainerSpec: { Image: 'app:1' } },
    Mode: { Replicated: { Replicas: replicas } },
  }
  return changes.reduce<Json>((spec, [path, value]) => setAt(spec, path, value), bare)
}

/** Adds a service with a running task on each of the nodes. */
function addService(name: string, nodes: readonly string[], ...changes: readonly Change[]): void {
  add('/services', { ID: name, Spec: specOf(name, nodes.length, changes) })
  for (const [index, node] of nodes.entries()) addTask(name, node, index + 1, 'running')
}

function addTask(ServiceID: string, node: string, Slot: number, State: string): void {
  const DesiredState = State === 'running' ? State : 'shutdown'
  const ID = `${ServiceID}.${Slot}`
  add('/tasks', { ID, ServiceID, Slot, NodeID: `id-${node}`, DesiredState, Status: { State } })
}

/** Adds a service with the volume `data` that ran on beta before a move stopped it. */
async function addStopped(name: string, phase: Phase, more: object = {}): Promise<void> {
  const swarmId = textAt(await swarm.cli.json('info'), 'Swarm', 'Cluster', 'ID')
  const spec = specOf(name, 1, [DATA])
  const before = { spec, places: [{ slot: 1, nodeId: 'id-beta' }], imageId: '' }
  const Spec = withRecord(toStopped(spec), before, { phase, swarmId, ...more })
  add('/services', { ID: name, Spec })
}

function addVolume(Name: string, ...nodes: readonly string[]): void {
  for (const node of nodes) add(`${node}/volumes`, { Name, Driver: 'local' })
}

function migrate(words: string, options: CliOptions & { nodes?: number } = {}): Promise<CliResult> {
  const from = daemons.slice(0, options.nodes).flatMap(({ host }) => ['--from', host])
  return runCli(swarm.cli.host, ['migrate', ...from, ...(words.match(/\S+/g) ?? [])], options)
}

async function plan(words = ''): Promise<string> {
  const { code, out, err } = await migrate(`--plan ${words}`)
  expect(code, err).toBe(out.includes('BLOCKED') ? 1 : 0)
  return out
}

describe('the command', () => {
  test.each([
    ['--back', 'name the stacks that are to go back'],
    ['--back --plan shop', '--back and --plan cannot be used together'],
    ['--force', '--force needs --back'],
    ['--map-node alpha', 'use OLD=NEW'],
    ['--map-node gamma=h1', 'Docker has no node gamma'],
    ['--map-node alpha=h9', 'tsswarm has no node h9'],
    ['--skip-volume dta', 'no service in Docker mounts a volume dta'],
    ['--skip-volume a --replace-volume a', 'cannot be both skipped and replaced'],
    ['--from-certs /x', '--from-certs applies only to addresses with tcp://'],
  ])('refuses %s', async (words, text) => {
    expect(await migrate(words)).toMatchObject({ code: 125, err: expect.stringContaining(text) })
  })

  test('says what is wrong with the sockets', async () => {
    const [alpha = '', beta = ''] = daemons.map(({ host }) => host)
    const errorOf = async (target: string, ...args: string[]): Promise<string> =>
      (await runCli(target, ['migrate', ...args])).err

    expect(await errorOf(swarm.cli.host)).toContain('name the socket of a Docker manager')
    expect(await errorOf(swarm.cli.host, '--from', beta)).toContain('names no Docker manager')
    expect(await errorOf(swarm.cli.host, '--from', `${alpha}.no`)).toContain(
      'Docker does not answer',
    )
    expect(await errorOf(swarm.cli.host, '--from', swarm.cli.host)).toContain('name a Docker swarm')
    lists.set('/nodes', lists.get('/nodes')?.slice(0, 1) ?? [])
    expect((await migrate('')).err).toContain('belong to different swarms')
  })

  test('changes nothing without a yes', async () => {
    addService('shop_web', ['alpha'])
    const before = swarm.view()

    expect((await migrate('--map-node alpha=h1')).err).toContain('not a terminal: add --yes')
    expect((await migrate('--map-node alpha=h1', { answer: 'n' })).err).toContain('cancelled')
    expect((await migrate('--yes blog')).err).toContain(
      'no stack or single service blog: it has shop',
    )
    expect([...swarm.view().nodes.list()]).toEqual([...before.nodes.list()])
  })

  test('moves nothing while one stack is blocked, and says so in JSON', async () => {
    addService('blog_web', ['alpha'])
    addService('shop_web', ['beta'])
    const shown = await migrate('--plan --json', { nodes: 1 })

    expect(shown.code).toBe(1)
    expect(listAt(parseJson(shown.out), 'Stacks').map((each) => at(each, 'Blockers'))).toEqual([
      [],
      ['tasks run on beta: add its socket with --from'],
    ])
    expect((await migrate('--yes', { nodes: 1 })).err).toContain('the plan blocks shop')
  })

  test('neither moves nor goes back if Docker could not start a service with its data', async () => {
    lists.set('/nodes', [])
    addNode('alpha', 'active')
    addNode('beta', 'pause')
    addService('blog_db', ['beta'], DATA)
    await addStopped('shop_db', 'moved')

    expect(await plan('blog')).toContain('BLOCKED: blog_db cannot go back to its data on beta')
    expect((await migrate('--back --yes shop')).err).toContain('shop_db cannot go back to its data')
  })

  test('does not go back from another swarm', async () => {
    await addStopped('shop_db', 'moved', { swarmId: 'other' })
    await swarm.deploy('services: { db: { image: x } }')

    expect((await migrate('--back --yes shop')).err).toContain('has moved to another swarm')
    expect(swarm.listTaskIds()).toHaveLength(1)
  })
})

describe('the plan', () => {
  test('has what tsswarm refuses in each service and network', async () => {
    add('/networks', { Id: 'n', Name: 'lan', Scope: 'swarm', Driver: 'weave' })
    addService('shop_a', ['alpha'], [['TaskTemplate', 'LogDriver'], { Name: 'awslogs' }])
    addService('shop_b', ['alpha'], [[...CONTAINER, 'Isolation'], 'hyperv'])
    addService('shop_c', ['alpha'], [['TaskTemplate', 'Networks'], [{ Target: 'n' }]])

    expect((await plan()).match(/BLOCKED.*/g)).toEqual([
      expect.stringMatching(/refuses network lan: .*weave/),
      expect.stringMatching(/refuses service shop_a: .*awslogs/),
      expect.stringMatching(/refuses service shop_b: .*Isolation/),
    ])
  })

  test('pulls an image that the registry has, and otherwise copies it', async () => {
    const digest = `sha256:${'1'.repeat(64)}`
    const image = `example.test/app:1@${digest}`
    addService('shop_web', ['alpha'], [[...CONTAINER, 'Image'], image])
    const { images } = swarm.cli.backend
    images.registry.set(image, { mediaType: '', digest, sizeBytes: 1, platforms: [] })

    expect(await plan()).toContain(`image ${image} is pulled`)
    images.isRefused = () => true
    expect(await plan()).toMatch(/app:1 is copied from alpha.*warning: .*--with-registry-auth/s)
  })

  test('finds a port that is taken', async () => {
    await swarm.cli.run('network', 'create', '--driver', 'overlay', '--ingress', 'ingress')
    await swarm.deploy('services: { web: { image: x, ports: ["80:80"] } }')
    addService(
      'blog_web',
      ['alpha'],
      [['EndpointSpec', 'Ports'], [{ TargetPort: 1, PublishedPort: 80 }]],
    )

    expect(await plan()).toMatch(/BLOCKED: tsswarm refuses service blog_web: .*80.*shop_web/)
  })

  test.each(['node.id==id-beta', 'node.hostname == BETA', 'node.labels.of==beta'])(
    'meets the constraint %s only with a node in its place',
    async (constraint) => {
      addService('shop_db', ['beta'], DATA, [CONSTRAINTS, [constraint]])
      addVolume('data', 'beta')

      expect(await plan()).toContain('BLOCKED: shop_db cannot start in tsswarm')
      for (const node of ['h1', 'h2'])
        expect(await plan(`--map-node beta=${node}`)).toContain(`is copied from beta to ${node}`)
    },
  )

  test('makes routes of Traefik labels only on request, and checks them', async () => {
    const old = { 'traefik.frontend.rule': 'Host:a', 'com.docker.stack.namespace': 'shop' }
    addService('shop_web', ['alpha'], [['Labels'], { ...old, 'traefik.enable': 'true' }])
    addService('shop_inner', ['alpha'], [['Labels'], old])

    expect(await plan()).toContain('warning: shop_web has Traefik labels')
    const planned = await plan('--traefik')
    expect(planned).toMatch(/BLOCKED: .*traefik\.frontend\.rule/)
    expect(planned).toContain('warning: service shop_inner gets no routes')
  })

  test.each<readonly [string, Change]>([
    [
      'gets that of tsswarm',
      [MOUNTS, [{ Type: 'bind', Source: '/var/run/docker.sock', Target: '/s' }]],
    ],
    ['mounts /srv of its host', [MOUNTS, [{ Type: 'bind', Source: '/srv', Target: '/s' }]]],
    ['may get another published number', [['EndpointSpec', 'Ports'], [{ TargetPort: 80 }]]],
    ['excludes no node of tsswarm', [CONSTRAINTS, ['node.id!=id-beta']]],
  ])('warns that a service %s', async (text, change) => {
    addService('shop_web', ['alpha'], change)

    expect(await plan()).toMatch(new RegExp(`warning: .*${text}`))
  })

  test('leaves out what has ended, and blocks what has not or is broken', async () => {
    addService(
      'shop_once',
      [],
      [REPLICAS, 1],
      [['TaskTemplate', 'RestartPolicy'], { Condition: 'none' }],
    )
    addTask('shop_once', 'alpha', 1, 'complete')
    addService('shop_job', ['alpha'], [['Mode'], { ReplicatedJob: {} }])
    addService('shop_web', [], [REPLICAS, 1])
    const text = await plan()

    expect(text).toContain('shop_once has run to its end, so it is left out')
    expect(text).toContain('BLOCKED: job shop_job has not ended')
    expect(text).toContain('BLOCKED: shop_web has no running task')
  })

  test('copies secrets unless they exist or cannot be read', async () => {
    const Labels = { [STACK_LABEL]: 'shop' }
    add('/secrets', { ID: '1', Spec: { Name: 'plain', Labels } })
    add('/secrets', { ID: '2', Spec: { Name: 'taken', Labels } })
    add('/secrets', { ID: '3', Spec: { Name: 'form', Labels, Templating: { Name: 'golang' } } })
    add('/secrets', { ID: '4', Spec: { Name: 'spare' } })
    add('/secrets', { ID: '5', Spec: { Name: 'renewed', Labels } })
    addService('shop_web', ['alpha'])
    for (const words of ['taken', '--label tsswarm.migrate.origin=0 renewed'])
      await runCli(swarm.cli.host, `secret create ${words} -`.split(' '), { stdin: 'x' })
    const text = await plan()

    expect(text).toContain('secret plain is read through a short-lived task')
    expect(text).toContain('warning: secret taken exists in tsswarm')
    expect(text).toContain('BLOCKED: secret form is a template')
    expect(text).toContain('secret spare stays behind')
    expect(text).toContain('warning: secret renewed has changed in Docker')
  })

  test('puts the owner of a network first, unless the user names the stacks', async () => {
    const Labels = { [STACK_LABEL]: 'shop' }
    add('/networks', { Id: 'n', Name: 'back', Scope: 'swarm', Driver: 'overlay', Labels })
    for (const name of ['api_a', 'shop_a'])
      addService(name, ['alpha'], [['TaskTemplate', 'Networks'], [{ Target: 'n' }]])
    const order = async (words: string): Promise<readonly string[]> =>
      listAt(parseJson(await plan(`--json ${words}`)), 'Stacks').map(nameOf)

    expect([await order(''), await order('api shop')]).toEqual([
      ['shop', 'api'],
      ['api', 'shop'],
    ])
    expect(await plan('shop')).toContain('warning: network back is shared with stack api')
  })

  test.each([
    ['stopped', false, 'its move goes on'],
    ['starting', true, 'only has to become healthy'],
    ['starting', false, 'its move goes on'],
    ['moved', false, 'it has moved already'],
    ['returning', true, 'BLOCKED: it is on its way back'],
  ] as const)('continues from the phase %s (deployed: %s)', async (phase, isDeployed, text) => {
    await addStopped('shop_db', phase)
    addVolume('data', 'beta')
    if (isDeployed) await swarm.deploy('services: { db: { image: x } }')

    expect(await plan()).toContain(text)
  })

  test('does not touch a stack of the same name', async () => {
    addService('shop_web', ['alpha'])
    await swarm.deploy('services: { db: { image: x } }')

    expect(await plan()).toContain('BLOCKED: it exists in tsswarm already')
  })
})

describe('a volume', () => {
  test('comes from the node of its task, and not from one with an older copy', async () => {
    addService('shop_db', ['beta'], DATA)
    addVolume('data', 'alpha', 'beta')
    const text = await plan()

    expect(text.match(/copied from \w+ to/g)).toEqual(['copied from beta to'])
    expect(text).toContain('warning: the volume data on alpha is unused')
  })

  test('of each node goes to the node in its place', async () => {
    addService('shop_agent', NODES, DATA, GLOBAL)
    addVolume('data', ...NODES)

    expect((await plan('--map-node beta=h1')).match(/from \w+ to \w+/g)).toEqual([
      'from alpha to h2',
      'from beta to h1',
    ])
  })

  test('without a task needs all sockets, and exactly one copy', async () => {
    addService('shop_db', [], DATA)
    addVolume('data', 'alpha')

    expect((await migrate('--plan', { nodes: 1 })).out).toContain(
      'BLOCKED: volume data cannot be read on beta',
    )
    expect(await plan()).toContain('volume data is copied from alpha')
    addVolume('data', 'beta')
    expect(await plan()).toContain('BLOCKED: volume data is on alpha, beta')
  })

  test('that replicas share gets one home, unless they only read it', async () => {
    addService('shop_web', ['beta', 'beta'], DATA)
    addService(
      'blog_web',
      ['beta', 'beta'],
      [MOUNTS, [{ Type: 'volume', Source: 'pages', Target: '/p', ReadOnly: true }]],
    )
    for (const name of ['data', 'pages']) addVolume(name, 'beta')

    expect((await plan('shop')).match(/data is copied|BLOCKED/g)).toEqual(['data is copied'])
    expect(await plan('shop --skip-volume data')).toContain('data is not copied, and starts empty')
    expect((await plan('blog')).match(/pages is copied/g)).toHaveLength(2)
  })

  test.each(['{{.Node.Hostname}}', '{{.Service.ID}}', '{{.Task.ID}}'])(
    'named after %s blocks',
    async (name) => {
      addService(
        'shop_db',
        ['beta'],
        [MOUNTS, [{ Type: 'volume', Source: `d${name}`, Target: '/d' }]],
      )

      expect(await plan()).toContain(`BLOCKED: volume d${name} has a name that depends`)
    },
  )

  test.each([
    [
      { Driver: 'local', Options: { type: 'nfs', device: ':/d', o: 'addr=nas' } },
      /warning: .* at :\/d/,
    ],
    [{ Driver: 'rexray' }, /BLOCKED: volume data needs the plugin rexray/],
  ])('that was created with %j keeps that', async (driver, pattern) => {
    addService('shop_db', ['beta'], DATA)
    add('beta/volumes', { Name: 'data', ...driver })

    expect(await plan()).toMatch(pattern)
  })

  test('that another container writes to, or that is anonymous, blocks', async () => {
    addService('shop_db', ['beta'], DATA)
    addVolume('data', 'beta')
    add('beta/containers/json', { Names: ['/backup'], Mounts: [{ Name: 'data', RW: true }] })
    add('beta/containers/json', {
      Labels: { 'com.docker.swarm.service.id': 'shop_db' },
      Mounts: [{ Name: 'a'.repeat(64), Destination: '/cache' }],
    })

    expect((await plan()).match(/BLOCKED.*/g)).toEqual([
      expect.stringContaining('also written by the container backup'),
      expect.stringContaining('deletes the anonymous volume shop_db:/cache'),
    ])
    expect(await plan('--skip-volume data --skip-volume shop_db:/cache')).not.toContain('BLOCKED')
  })

  test.each([
    ['stopped', ['data'], '', 'warning: volume data is deleted in tsswarm first'],
    ['stopped', [], '', 'BLOCKED: volume data exists in tsswarm'],
    ['starting', [], '', 'BLOCKED: volume data exists in tsswarm'],
    ['starting', [], '--replace-volume data', 'warning: volume data is deleted in tsswarm first'],
    ['starting', [], '--skip-volume data', "is not copied, and tsswarm's is used"],
  ] as const)(
    'in tsswarm is kept or replaced (%s, copying %j, %s)',
    async (phase, copying, words, text) => {
      await addStopped('shop_db', phase, { copying })
      addVolume('data', 'beta')
      swarm.reportVolumes('node2', ['data'])

      expect(await plan(words)).toContain(text)
    },
  )

  test('that came with another stack is not copied over', async () => {
    await addStopped('blog_db', 'moved')
    addService('shop_db', [], DATA)
    addVolume('data', 'beta')
    swarm.reportVolumes('node2', ['data'])

    expect(await plan('shop --replace-volume data')).toContain('data came with another stack')
  })
})

test('an image is pulled only by the digest that Docker has from the same repository', () => {
  const digest = `sha256:${'1'.repeat(64)}`

  expect(findPinned('nginx', [`a.example/nginx@${digest}`])).toBeUndefined()
  expect(findPinned('nginx', [`nginx@${digest}`])).toBe(`nginx:latest@${digest}`)
  expect(findPinned(`nginx:1@${digest}`, [])).toBe(`nginx:1@${digest}`)
})
