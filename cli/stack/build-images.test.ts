/** Tests when `stack deploy` builds images, and what it sends to the node's builder. */
import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { BuildRequest } from '../../engine/builds/local-builds.ts'
import { newDenial } from '../../engine/images/registry/refusal.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type CliResult, CliSwarm } from '../../test/cli-world.ts'
import { newNodeImage } from '../../test/images.ts'

const FILE = `services:
  web:
    build: { context: app, args: { A: "1" }, target: last, extra_hosts: ["db=10.0.0.1"] }
    pre_start: [{ command: migrate }]
  worker: { image: "shop-web:latest" }
`

let folder = ''
let swarm: CliSwarm
let requests: BuildRequest[] = []
/**
 * Controls the result of the next fake build. The value is one byte in hexadecimal, which is
 * repeated to form the image's digest. An empty string makes the build fail.
 */
let result = ''

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'stack-build-'))
  mkdirSync(join(folder, 'app'))
  write({ 'compose.yaml': FILE, 'app/Dockerfile': 'FROM x', 'app/.dockerignore': '*.log' })
  swarm = await CliSwarm.start()
  requests = []
  result = '01'
  swarm.backend.build = async (request, report) => {
    requests.push(request)
    const { context } = request
    // Like a real builder, this fake reads the whole build context before it answers.
    if (context !== undefined && Symbol.asyncIterator in context) await buffer(context)
    await report({ kind: 'text', text: 'compiling\n' })
    if (result === '') throw new SwarmError('unknown', 'syntax error')
    const digest = `sha256:${result.repeat(32)}`
    const found = { mediaType: '', digest, sizeBytes: 1, platforms: [] }
    swarm.backend.images.registry.set('shop-web', found)
    return digest
  }
})

afterEach(async () => {
  await swarm.close()
  rmSync(folder, { recursive: true })
})

function write(files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
}

function deploy(...more: readonly string[]): Promise<CliResult> {
  const file = join(folder, 'compose.yaml')
  return swarm.run('stack', 'deploy', '--detach', '--file', file, ...more, 'shop')
}

function listImages(): readonly string[] {
  const services = [...swarm.backend.store.view().services.list()]
  return services.map(({ spec }) => spec?.task?.container?.image ?? '')
}

test('all users of an image get its digest, and only changed files cause another build', async () => {
  expect(await deploy()).toMatchObject({ code: 0, out: expect.stringContaining('compiling') })
  expect(requests).toMatchObject([
    {
      names: ['docker.io/library/shop-web:latest'],
      args: new Map([['A', '1']]),
      target: 'last',
      buildKit: expect.anything(),
      hostConfig: { ExtraHosts: ['db:10.0.0.1'] },
    },
  ])
  expect(listImages()).toEqual(Array(3).fill(`shop-web:latest@sha256:${'01'.repeat(32)}`))

  write({ 'app/debug.log': 'ignored' })
  utimesSync(join(folder, 'app/Dockerfile'), 1, 1)
  expect((await deploy()).out).toBe('stack shop: nothing has changed, revision 1\n')

  write({ 'app/main.c': 'new' })
  const plan = await deploy('--plan')
  expect([plan.code, requests.length]).toEqual([2, 1])
  expect(plan.out).toContain(`+ image shop-web (builds ${join(folder, 'app')})\n`)
  expect(plan.out).toContain('-> "shop-web:latest (new build)"')

  result = '02'
  await deploy()
  expect(listImages()).toEqual(Array(3).fill(`shop-web:latest@sha256:${'02'.repeat(32)}`))
  await deploy('--rebuild')
  write({ 'app/main.c': 'newer' })
  await deploy('--no-build')
  expect(requests).toHaveLength(3)
})

test('a build that results in the same image restarts no task and repeats no job', async () => {
  await deploy()
  const listTasks = (): readonly string[] =>
    [...swarm.backend.store.view().tasks.list()].map(({ id }) => id)
  const before = listTasks()
  write({ 'app/notes.txt': 'not copied into the image' })
  await deploy()

  expect([requests.length, listTasks()]).toEqual([2, before])
})

test('a failed build shows its output even in quiet mode, and changes nothing', async () => {
  result = ''
  const { code, err } = await deploy('--quiet')

  expect([code, listImages()]).toEqual([1, []])
  expect(err).toMatch(/^compiling\n.*compose\.yaml:3: .*could not be built: syntax error\n$/)
})

async function readSecret(id: string): Promise<string | undefined> {
  const data = await requests.at(-1)?.buildKit?.findSecret(id)
  return data && Buffer.from(data).toString()
}

test('a build gets its secrets, and the swarm stores only those that a service uses', async () => {
  const file = `services:
  web:
    build: { context: app, secrets: [both, { source: token, target: npm, uid: "1" }] }
    secrets: [both]
secrets: { both: { file: both }, token: { environment: TOKEN } }`
  write({ 'compose.yaml': file, both: 'b'.repeat(100_000), '.env': 'TOKEN=t' })

  expect(await deploy()).toMatchObject({
    code: 0,
    err: expect.stringContaining('set it in RUN --mount'),
  })
  expect([await readSecret('both'), await readSecret('npm')]).toEqual(['b'.repeat(100_000), 't'])
  expect([...swarm.backend.store.view().secrets.list()]).toHaveLength(1)
  write({ '.env': 'TOKEN=new' })
  expect((await deploy()).out).toContain('nothing has changed')
  write({ '.env': '' })
  expect(await deploy('--no-build')).toMatchObject({ code: 0 })
  expect((await deploy('--rebuild')).err).toContain('TOKEN')
})

test('tsswarm build sends secrets too, and keeps no container that had them', async () => {
  write({ key: 'k\r\n', large: 'x'.repeat(512_001) })
  const build = (secret: string) => swarm.run('build', '--secret', secret, join(folder, 'app'))

  expect(await build(`id=a,src=${join(folder, 'key')}`)).toMatchObject({ code: 0 })
  expect([await readSecret('a'), await readSecret('b')]).toEqual(['k\r\n', undefined])
  expect(requests[0]?.removal).toBe('always')
  expect((await build(`id=a,src=${join(folder, 'large')}`)).err).toContain('larger than 512000')
})

test.each([
  [
    'secrets: [a]\nsecrets: { a: { external: true } }',
    ':4: services.web.build.secrets: a is external',
  ],
  ['context: none', ':4: services.web.build.context: there is no folder'],
  ['context: https://example.com/a.git', ':4: services.web.build.context: only a folder'],
  ['dockerfile: none', ':4: services.web.build.dockerfile: there is no file'],
  [
    'ssh: [default]',
    ':4: services.web.build.ssh: this setting is not supported when building during a deployment',
  ],
  ['platforms: [linux/amd64, linux/arm64]', ':4: services.web.build.platforms: a node builds'],
  ['context: app\n  b: { image: shop-web, build: . }', ':3: services.web.build: service b builds'],
])('%s is refused with its line', async (key, message) => {
  write({ 'compose.yaml': `services:\n  web:\n    build:\n      ${key}\n` })

  expect(await deploy()).toMatchObject({ code: 1, err: expect.stringContaining(message) })
})

test('a caller that may not build is told the other way', async () => {
  swarm.backend.build = () => Promise.reject(new SwarmError('permission-denied', 'no'))

  expect((await deploy()).err).toContain('add --no-build')
})

test("a deployment with a build can pass the user's logins on", async () => {
  expect(await deploy('--with-registry-auth')).toMatchObject({ code: 0 })
})

const PUBLISHED = 'services:\n  web: { build: app, image: registry.example.com/team/web }'

test('a published image is pulled if the folder has no Dockerfile', async () => {
  write({ 'compose.yaml': PUBLISHED })
  rmSync(join(folder, 'app/Dockerfile'))

  expect(await deploy()).toMatchObject({ code: 0, err: expect.stringContaining('is pulled') })
  expect([requests, listImages()]).toEqual([[], ['registry.example.com/team/web']])
})

function denyPushes(): void {
  write({ 'compose.yaml': PUBLISHED })
  const { images } = swarm.backend
  const built = { mediaType: '', digest: `sha256:${'01'.repeat(32)}`, sizeBytes: 1, platforms: [] }
  images.registry.set('registry.example.com/team/web', built)
  images.known = [newNodeImage('a', ['registry.example.com/team/web'])]
  images.push = () => {
    const reference = parseReference('registry.example.com/team/web')
    throw newDenial({ reference, credentials: undefined, push: {} })
  }
}

test('an image that others have published is pulled, as under Docker Compose', async () => {
  denyPushes()

  expect(await deploy()).toMatchObject({ code: 0, err: expect.stringContaining('so it is pulled') })
  expect(requests).toEqual([])
})

test('an image that is built without a login to its registry stays in the swarm', async () => {
  denyPushes()

  const err = expect.stringContaining('is not pushed')
  expect(await deploy('--rebuild')).toMatchObject({ code: 0, err })
  expect(listImages()).toEqual([expect.stringContaining('team/web:latest@sha256:0101')])
  rmSync(join(folder, 'app/Dockerfile'))
  expect((await deploy()).err).toContain('there is no file')
})

test("a push that is denied to the swarm's login stops the deployment", async () => {
  denyPushes()
  await swarm.run('registry', 'login', '-u', 'ci', '-p', 'secret', 'registry.example.com')

  expect(await deploy()).toMatchObject({ code: 1, err: expect.stringContaining('access denied') })
})

/** Returns the tags and the context of each build of the preview `shop-pr-42`. */
async function buildPreview(services: string) {
  const builds: { readonly names: string; readonly files: string }[] = []
  swarm.backend.build = async ({ names, context }) => {
    const files = context && Symbol.asyncIterator in context ? String(await buffer(context)) : ''
    const short = names.map((name) => name.replace('docker.io/library/', ''))
    builds.push({ names: short.join(), files })
    const found = {
      mediaType: '',
      digest: `sha256:${'02'.repeat(32)}`,
      sizeBytes: 1,
      platforms: [],
    }
    for (const name of short) swarm.backend.images.registry.set(name, found)
    return found.digest
  }
  write({ 'compose.yaml': `services: { ${services} }` })
  const flags = ['--detach', '--expires', '1h', '--file', join(folder, 'compose.yaml')]
  const { code, err } = await swarm.run('stack', 'deploy', ...flags, 'shop-pr-42')
  expect(code, err).toBe(0)
  return builds
}

test.each([
  ['shop:pr-42', 'shop:pr-42'],
  ['shop-pr-42-web:1', 'shop-pr-42-web:1'],
  ['shop:pr-421', 'shop:tsswarm-preview.shop-pr-42.pr-421'],
  ['shop:42', 'shop:tsswarm-preview.shop-pr-42.42'],
  ['shop:1', 'shop:tsswarm-preview.shop-pr-42.1'],
  ['shop-web', 'shop-web:tsswarm-preview.shop-pr-42'],
  ['', 'shop-pr-42-web:tsswarm-preview.shop-pr-42'],
])('a preview builds "%s" as %s', async (image, names) => {
  await deploy()
  const web = `web: { build: app, ${image && `image: "${image}"`} }`

  expect(await buildPreview(web)).toMatchObject([{ names }])
})

const OWN_BASE = 'base:tsswarm-preview.shop-pr-42'

test.each([
  ['FROM base AS a', `FROM ${OWN_BASE} AS a`],
  ['FROM --platform=linux/amd64 \\\n base:latest', `\n ${OWN_BASE}`],
  ['ARG A=base\nARG TAG=1\nFROM $A:$TAG', `FROM ${OWN_BASE}`],
  ['FROM x\nCOPY --from=base /a /a', `--from=${OWN_BASE} /a`],
  ['FROM x\nRUN --mount=from=base,target=/a ls', `from=${OWN_BASE},target`],
  ['FROM x AS base\nFROM base', undefined],
  ['FROM x\nRUN python <<END\nfrom base import a\nEND', undefined],
])("%j builds on the preview's own image", async (dockerfile, expected) => {
  write({ 'app/second': dockerfile })
  const second = 'b: { build: { context: app, dockerfile: second, args: { TAG: latest } } }'

  const [, build] = await buildPreview(`a: { build: app, image: base }, ${second}`)

  if (expected === undefined) expect(build?.files).not.toContain(OWN_BASE)
  else expect(build?.files).toContain(expected)
})
