/** Tests that the files of a commit reach nothing else on the manager that deploys them. */
import { mkdirSync, symlinkSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { isBytes } from '../../api/body.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { CommitOrder } from '../../rules/commit-order.ts'
import { applyTo, login } from '../../test/build.ts'
import { newNodeImage } from '../../test/images.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'
import { Client } from '../client.ts'
import { Connector } from '../client-connector.ts'
import { parseEndpoint } from '../client-endpoint.ts'
import { readAll } from '../read-all.ts'
import { deployCommit } from './deploy-commit.ts'
import { findNeeds } from './missing-files.ts'
import { newQuietWorld } from './quiet-world.ts'

const OUTSIDE = {
  'compose.yaml': 'services: { outside: { image: web } }',
  'host/compose.yml': 'services: { web: { image: web } }',
  'host/key': 'KEY=of-the-manager',
  'host/Dockerfile': 'FROM scratch',
  'repo-2/key': 'KEY=of-the-manager',
}

async function setUp(files: Readonly<Record<string, string>>) {
  const swarm = await StackSwarm.start({ files: OUTSIDE, nodes: 1 })
  onTestFinished(() => swarm.close())
  for (const [name, text] of Object.entries({ 'sub/key': 'KEY=of-the-commit', ...files }))
    swarm.write({ [`repo/${name}`]: text.replaceAll('HOST', swarm.pathOf('host')) })
  const output: string[] = []
  const world = newQuietWorld({}, (data) => output.push(String(data)))
  const endpoints = [parseEndpoint(swarm.cli.host, 'the test')]
  const client = new Client(new Connector({ endpoints, tls: undefined, token: undefined }, world))
  const root = swarm.pathOf('repo')
  const order = { socket: '', root, stack: 'shop', prune: false }
  const lists = { files: [], profiles: [], variableFiles: [], variables: [], missing: [] }
  const deploy = (more: Partial<CommitOrder> = {}) =>
    deployCommit({ world, client }, { ...order, ...lists, ...more })
  return { swarm, root, deploy, output }
}

const withWeb = (keys: string, rest = ''): string =>
  `services: { web: { image: web, ${keys} } }\n${rest}`

test.each([
  withWeb('env_file: HOST/key'),
  withWeb('env_file: ../host/key'),
  withWeb('env_file: ../repo-2/key'),
  withWeb('env_file: "$PWD/sub/../../host/key"'),
  withWeb('env_file: [{ path: HOST/none, required: false }]'),
  withWeb('label_file: HOST/key'),
  withWeb('secrets: [a]', 'secrets: { a: { file: HOST/key } }'),
  withWeb('configs: [a]', 'configs: { a: { file: ../host/key } }'),
  withWeb('init: true', 'include: [HOST/compose.yml]'),
  withWeb('init: true', 'include: [{ path: other.yaml, env_file: HOST/key }]'),
  withWeb('init: true', 'include: [{ path: other.yaml, project_directory: HOST }]'),
  withWeb('extends: { file: ../host/compose.yml, service: web }'),
  withWeb('security_opt: ["seccomp=HOST/key"]'),
  withWeb('volumes: ["../host:/data:ro"]'),
  withWeb('volumes: ["$PWD/../host/key:/key:ro"]'),
  withWeb('volumes: ["~/key:/key:ro"]'),
  withWeb('build: HOST'),
  withWeb('build: ../host'),
  withWeb('build: { context: ., dockerfile: ../host/Dockerfile }'),
  withWeb('build: { context: ., secrets: [a] }', 'secrets: { a: { file: HOST/key } }'),
])('a commit is refused for %s', async (file) => {
  const other = 'services: { other: { image: web, env_file: key } }'
  const { swarm, deploy } = await setUp({
    'compose.yaml': file,
    'other.yaml': other,
    Dockerfile: 'FROM scratch',
  })

  await expect(deploy()).rejects.toThrow('outside of the repository')
  expect(swarm.view().services.size).toBe(0)
})

test('the search for a Compose file ends at the root, and .env cannot redirect it', async () => {
  const { swarm, deploy } = await setUp({})
  await expect(deploy()).rejects.toThrow('no Compose file found')

  swarm.write({ 'repo/.env': 'COMPOSE_FILE=../host/key' })

  await expect(deploy()).rejects.toThrow('outside of the repository')
})

const MISSING = ['theme/', 'web/logo.png', 'tools/python'].map((name) => ({
  path: name.replace(/\/$/, ''),
  isFolder: name.endsWith('/'),
  isTried: name === 'tools/python',
}))
const ALL = 'theme web/logo.png tools/python'
const OPTIONAL = 'optional theme web/logo.png'

test.each([
  ['init: true', '', '', 'nothing'],
  ['env_file: theme/a.env', '', '', 'theme'],
  ['env_file: [{ path: sub/link/a.env, required: false }]', '', '', 'theme'],
  ['env_file: tools/python', '', '', 'tools/python'],
  ['extends: { file: theme/a.yaml, service: a }', '', '', 'theme'],
  ['volumes: ["./web:/web:ro"]', '', '', 'web/logo.png'],
  ['volumes: ["./sub:/sub:ro"]', '', '', 'theme'],
  ['build: theme/app', '', '', 'theme'],
  ['build: { dockerfile: tools/python }', '', '', 'tools/python'],
  ['build: { context: web, dockerfile: ../Dockerfile }', 'COPY . /', '', 'web/logo.png'],
  ['build: .', 'COPY . /', '', ALL],
  ['build: .', 'COPY $DIR /', '', ALL],
  ['build: .', 'RUN --mount=target=/src make', '', ALL],
  ['build: .', 'FROM hugo:onbuild', '', ALL],
  ['build: .', 'COPY . /', 'theme/*\ntools', 'web/logo.png'],
  ['build: .', 'COPY . /', '*\n!theme/a.css', 'theme'],
  ['build: .', 'COPY ["t*e/a.css", "/"]', '', 'theme'],
  ['build: .', 'COPY sub/link /', '', 'theme'],
  ['build: .', 'ADD web/*.png /', '', 'web/logo.png'],
  ['build: .', 'COPY package*.json web/*.html /', '', OPTIONAL],
  ['build: ., configs: [a]', 'COPY package*.json /', '', 'theme'],
  ['build: .', 'COPY --from=other . /\nRUN --mount=type=cache,target=/c make', '', OPTIONAL],
])(
  'a service with %s, %j and the ignore rules %j asks for %s',
  async (keys, steps, rules, asked) => {
    const { root, deploy } = await setUp({
      'compose.yaml': withWeb(keys, 'configs: { a: { file: theme/a.conf } }'),
      Dockerfile: `FROM scratch\n${steps}`,
      '.dockerignore': rules,
      'web/logo.png': 'a pointer',
    })
    mkdirSync(`${root}/theme`)
    symlinkSync('../theme', `${root}/sub/link`)

    const needs = await deploy({ missing: MISSING }).catch(
      (error: unknown) => findNeeds(error) ?? Promise.reject(error),
    )

    const paths = needs ? needs.indexes.map((index) => MISSING[index]?.path) : ['nothing']
    expect([...(needs?.isOptional ? ['optional'] : []), ...paths].join(' ')).toBe(asked)
  },
)

test('files and links within the repository work, also above the Compose file', async () => {
  const file = withWeb('env_file: link, volumes: ["../sub:/sub:ro"], environment: [A, HOME]')
  const { swarm, root, deploy } = await setUp({ 'deploy/app.yaml': file })
  symlinkSync('../sub/key', `${root}/deploy/link`)

  await deploy({ files: ['deploy/app.yaml'], variables: [['A', 'b']] })

  expect(swarm.getService('web').spec?.task?.container).toMatchObject({
    env: ['A=b', 'HOME', 'KEY=of-the-commit'],
    configs: [{ target: '/sub/key' }],
  })
  expect([...swarm.view().stacks.list()]).toMatchObject([
    { files: [{ name: 'app.yaml', text: file }] },
  ])
})

test('a folder for data is not mounted from the checkout, although the swarm has one node', async () => {
  const { swarm, deploy } = await setUp({
    'compose.yaml': withWeb('volumes: ["./data:/data"]'),
    'data/.gitkeep': '',
  })

  await deploy()

  expect(swarm.getService('web').spec?.task?.container?.mounts).toMatchObject([
    { type: 'volume', source: 'shop_dir.data' },
  ])
})

test('a commit can neither run a credential helper nor change what is followed', async () => {
  const keys = `x-tsswarm-registries: { registry.example.com: { helper: cloud } }
x-tsswarm-follow: { repository: "https://git.example.com/other.git" }`
  const { swarm, deploy, output } = await setUp({ 'compose.yaml': withWeb('init: true', keys) })

  await deploy()

  expect([swarm.view().logins.size, swarm.view().branches.size]).toEqual([0, 0])
  expect(output.filter((line) => line.includes('has no effect in a commit'))).toHaveLength(2)
})

test("lookups, base images and pushes use the stack's login", async () => {
  const { swarm, deploy } = await setUp({
    'compose.yaml': `services: { web: { image: r.example/web, build: . }, db: { image: r.example/db } }`,
    Dockerfile: 'FROM r.example/base',
  })
  const { backend } = swarm.cli
  const logins = [login('r.example'), login('r.example', { stack: 'shop' })]
  applyTo(
    backend.store,
    logins.map((object) => ({ kind: 'create', table: 'logins', object })),
  )
  const used: string[] = []
  backend.build = async ({ context, findAuth }) => {
    if (isBytes(context)) await readAll(context)
    used.push(await findAuth('r.example/base'))
    return `sha256:${'a'.repeat(64)}`
  }
  backend.images.isRefused = ({ image, registryAuth }) => {
    if (image === 'r.example/db') used.push(registryAuth)
    return false
  }
  const digest = `sha256:${'a'.repeat(64)}`
  backend.images.known = [newNodeImage('a', ['r.example/web:latest'])]
  backend.images.pushEvents = [{ kind: 'done', digest, sizeBytes: 1 }]

  await deploy()

  used.push(...backend.images.pushes.map(({ registryAuth }) => registryAuth))
  expect(used.map((auth) => parseRegistryAuth(auth)?.username)).toEqual(['shop', 'shop', 'shop'])
})

test("a commit gets the stack's stored variables, and its errors do not quote them", async () => {
  const file = withWeb('env_file: .env, user: $A, stop_grace_period: $WAIT')
  const { swarm, deploy } = await setUp({ 'compose.yaml': file })
  await swarm.cli.run('stack', 'env', 'update', 'shop', 'A=stored', 'WAIT=hunter2')
  await expect(deploy()).rejects.toThrow(/stop_grace_period.*…/)
  await swarm.cli.run('stack', 'env', 'update', 'shop', 'WAIT=1s')

  await deploy({ variables: [['A', 'flag']] })

  expect(swarm.getService('web').spec?.task?.container).toMatchObject({
    env: ['A=stored', 'WAIT=1s'],
    user: 'flag',
  })
})

test('only --prune removes a service', async () => {
  const { swarm, deploy } = await setUp({ 'compose.yaml': withWeb('init: true') })
  await swarm.deploy()

  await deploy()
  expect(swarm.view().services.size).toBe(2)
  await deploy({ prune: true })
  expect(swarm.view().services.size).toBe(1)
})

test('a registry that does not answer stops the deployment for now', async () => {
  const { swarm, deploy } = await setUp({ 'compose.yaml': withWeb('init: true') })
  swarm.cli.backend.images.registry.set('web', new SwarmError('unavailable', 'no route'))

  await expect(deploy()).rejects.toMatchObject({ code: 'unavailable' })
})

test.each([
  ['unavailable', 'unavailable'],
  ['deadline-exceeded', 'unavailable'],
  ['resource-exhausted', 'unavailable'],
  ['not-found', 'invalid-argument'],
] as const)('a build that ends with %s makes the deployment end with %s', async (cause, code) => {
  const { swarm, deploy } = await setUp({
    'compose.yaml': withWeb('build: .'),
    Dockerfile: 'FROM base',
  })
  swarm.cli.backend.build = async ({ context }, report) => {
    if (isBytes(context)) await readAll(context)
    await report({ kind: 'text', text: 'pulling\n' })
    throw new SwarmError(cause, 'the base image cannot be pulled')
  }

  await expect(deploy()).rejects.toMatchObject({ code, message: expect.stringContaining('pulled') })
})
