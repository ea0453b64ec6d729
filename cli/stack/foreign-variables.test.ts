/** Tests that a token's stored variable takes nothing from the computer of whoever deploys next. */
import { buffer } from 'node:stream/consumers'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { BuildRequest } from '../../engine/builds/local-builds.ts'
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { newFacts } from '../../manager/problems/facts.ts'
import { findProblems } from '../../manager/problems/sources.ts'
import { type CliResult, runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const FILES = {
  private: 'KEY=value',
  'keys/Dockerfile': 'FROM x',
  'other.yaml': 'services: { web: { image: other } }',
  '.env': 'DERIVED=./$V',
}
const withWeb = (keys: string, rest = ''): string =>
  `services: { web: { image: x, ${keys} } }\n${rest}`

let swarm: StackSwarm
let token: string
let builds: BuildRequest[]

beforeEach(async () => {
  swarm = await StackSwarm.start({ files: FILES })
  const flags = ['--role', 'deploy', '--stack', 'shop']
  token = (await swarm.cli.run('token', 'create', 'anna', ...flags)).out.trim()
  builds = []
  const { backend } = swarm.cli
  backend.build = async (request) => {
    builds.push(request)
    const { context } = request
    if (context !== undefined && Symbol.asyncIterator in context) await buffer(context)
    const found = { mediaType: '', digest: `sha256:${'1'.repeat(64)}`, sizeBytes: 1, platforms: [] }
    for (const name of request.names)
      backend.images.registry.set(
        formatFamiliar(parseReference(name)).replace(':latest', ''),
        found,
      )
    return found.digest
  }
})
afterEach(() => swarm.close())

async function store(TSSWARM_TOKEN: string, variable: string): Promise<void> {
  const args = ['stack', 'env', 'update', 'shop', variable]
  expect(await runCli(swarm.cli.host, args, { env: { TSSWARM_TOKEN } })).toMatchObject({ code: 0 })
}

function deploy(file: string, env: Readonly<Record<string, string>> = {}): Promise<CliResult> {
  swarm.write({ 'compose.yaml': file })
  const flags = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]
  return runCli(swarm.cli.host, ['stack', 'deploy', ...flags, 'shop'], { env })
}

test.each([
  ['./private', withWeb('volumes: ["$V:/a:ro"]')],
  ['~/.ssh', withWeb('volumes: ["$V:/a:ro"]')],
  ['private', withWeb('volumes: [{ type: bind, source: $V, target: /a, read_only: true }]')],
  ['private', withWeb('volumes: ["$DERIVED:/a:ro"]')],
  ['private', withWeb('volumes: ["$PWD/$V:/a:ro"]')],
  ['private', withWeb('env_file: $V')],
  ['private', withWeb('label_file: $V')],
  ['private', withWeb('security_opt: ["seccomp=$V"]')],
  ['PASSWORD', withWeb('environment: [$V]')],
  ['private', withWeb('secrets: [s]', 'secrets: { s: { file: $V } }')],
  ['PASSWORD', withWeb('configs: [c]', 'configs: { c: { environment: $V } }')],
  ['dev', withWeb('profiles: [$V]')],
  ['', withWeb('volumes: ["$DERIVED:/a:ro"]')],
  ['keys', withWeb('build: $V')],
  ['host', withWeb('build: { context: keys, network: $V }')],
  ['other.yaml', withWeb('extends: { file: $V, service: web }')],
  ['other.yaml', withWeb('init: true', 'include: [$V]')],
  ['https://git.test/a', withWeb('init: true', 'x-tsswarm: { follow: { repository: $V } }')],
])("a token's value %s is refused to an administrator in %s", async (value, file) => {
  await store(token, `V=${value}`)

  const { code, err } = await deploy(file, { PASSWORD: 'secret', HOME: swarm.pathOf('keys') })

  expect([code, err]).toEqual([1, expect.stringMatching(/variable V from token anna.*V=VALUE/)])
  expect([swarm.view().services.size, builds]).toEqual([0, []])
})

test('the author, the environment and an administrator who takes the value over may choose a file', async () => {
  const file = withWeb('volumes: ["$V:/a:ro"]')
  await store(token, 'V=./private')

  expect(await deploy(file, { TSSWARM_TOKEN: token })).toMatchObject({ code: 0 })
  expect(await deploy(file, { V: './private' })).toMatchObject({ code: 0 })
  await store('', 'V=./private')
  expect(await deploy(file)).toMatchObject({ code: 0 })
})

test("a token's variable can choose what the managers check", async () => {
  await store(token, 'V=data')
  const keys = 'environment: [A=$V, V], volumes: ["$V:/a"], build: keys'

  expect(await deploy(withWeb(keys, 'volumes: { data: {} }'))).toMatchObject({ code: 0 })
  expect(builds.map(({ confinement }) => confinement)).toEqual([undefined])
})

test.each([
  'image: $V, build: keys',
  'build: { context: keys, tags: [$V] }',
  'build: { context: keys, args: { BASE: $V } }',
  'build: { context: keys, args: [V] }',
])("an administrator's build is confined if a token's variable is in %s", async (keys) => {
  await store(token, 'V=blog-web')

  const { code, err } = await deploy(`services: { web: { ${keys} } }`)

  expect([code, err]).toEqual([0, expect.stringMatching(/confined.*variable V from token anna/)])
  expect(builds).toMatchObject([{ confinement: { stack: 'shop', hasHostNetwork: false } }])
})

test("a token's image gets a large folder only in a confined build", async () => {
  await store(token, 'V=theirs')
  const pages = Array.from({ length: 101 }, (_, at) => [`site/${at}.html`, 'page'])
  swarm.write(Object.fromEntries(pages))

  await deploy('services: { web: { image: $V, volumes: ["./site:/site:ro"] } }')

  expect(builds).toMatchObject([{ confinement: { hasHostNetwork: false } }])
})

test.each([
  ['network: host', /cannot use the host's network/],
  ['secrets: [s]', /cannot get your secrets/],
])("a build with a token's variable is refused with %s", async (keys, message) => {
  await store(token, 'V=theirs')
  const build = `build: { context: keys, args: [V], ${keys} }`

  const { err } = await deploy(withWeb(build, 'secrets: { s: { file: private } }'))

  expect([err, builds]).toEqual([expect.stringMatching(message), []])
})

test.each(['COMPOSE_PROFILES=*', 'COMPOSE_DISABLE_ENV_FILE=true'])(
  "a token's %s is refused to an administrator",
  async (variable) => {
    await store(token, variable)

    expect((await deploy(withWeb('init: true'))).err).toMatch(/COMPOSE_\w+ from token anna/)
  },
)

test.each(['./$V', '$DERIVED'])(
  'a variable that a token has removed is refused in %s',
  async (source) => {
    await store('', 'V=keys')
    const removal = ['stack', 'env', 'rm', 'shop', 'V']
    await runCli(swarm.cli.host, removal, { env: { TSSWARM_TOKEN: token } })
    const file = withWeb(`volumes: ["${source}:/a:ro"]`)

    expect((await deploy(file)).err).toContain('the removed variable V from token anna')
    expect(await deploy(file, { V: 'keys' })).toMatchObject({ code: 0 })
  },
)

test('the list of variables and doctor name the tokens whose rights apply', async () => {
  await deploy(withWeb('init: true'))
  await store('', 'A=1')
  await store(token, 'V=1')

  const { out } = await swarm.cli.run('stack', 'env', 'ls', 'shop')
  const causes = findProblems(newFacts(swarm.view(), 0)).map(({ cause }) => cause)

  expect(out).toMatch(/^NAME +FILE +RIGHTS OF\nA +\.env *\nV +\.env +anna\n$/)
  expect(causes).toContainEqual(expect.stringContaining('keep the rights of token anna'))
})

test.each([
  ['$V', 'private.test/team/app', true],
  ['$V/team/app', 'private.test', true],
  ['private.$V/team/app', 'test', true],
  ['$V', 'public.test/team/app', false],
  ['private.test/team/app:$V', '2', false],
  ['$HOST/team/app:$V', '2', false],
])(
  "an administrator's login for image %s with a token's %s is kept back: %s",
  async (image, value, isKept) => {
    await store(token, `V=${value}`)
    const auths = { 'private.test': { auth: btoa('admin:password') } }
    swarm.write({
      'docker/config.json': JSON.stringify({ auths }),
      'compose.yaml': `services: { web: { image: "${image}" } }`,
    })
    const flags = ['--resolve-image', 'never', '-d', '--file', swarm.pathOf('compose.yaml')]
    const env = { DOCKER_CONFIG: swarm.pathOf('docker'), HOST: 'private.test' }

    const { code, err } = await runCli(
      swarm.cli.host,
      ['stack', 'deploy', '--with-registry-auth', ...flags, 'shop'],
      { env },
    )

    expect([code, /variable V from token anna.*private.test/.test(err)]).toEqual([
      Number(isKept),
      isKept,
    ])
  },
)
