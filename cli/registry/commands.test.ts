/** Tests `tsswarm registry`, and the logins of Compose files, against the real API. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { ApiClient } from '../../test/api-client.ts'
import { WALL_MS } from '../../test/backend.ts'
import { type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { TokenWorld } from '../../test/token-world.ts'

const IMAGE = 'r.example/app:1'
const DIGEST = `sha256:${'0a'.repeat(32)}`
const WITH_SECRET = '{ username: ci, password_secret: key }'

let swarm: CliSwarm
let folder: string

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'logins-'))
  swarm = await CliSwarm.start(new TokenWorld().backend)
  const { images } = swarm.backend
  images.registry.set(IMAGE, { mediaType: '', digest: DIGEST, sizeBytes: 1, platforms: [] })
  images.isRefused = ({ registryAuth }) => registryAuth === ''
})

afterEach(async () => {
  await swarm.close()
  rmSync(folder, { recursive: true })
})

function run(line: string, stdin = 'hunter2\n'): Promise<CliResult> {
  return runCli(swarm.host, line.split(' '), { stdin, env: { KEY: stdin, DOCKER_CONFIG: folder } })
}

function newFile(entry: string, secret = '{ environment: KEY }'): string {
  return `x-tsswarm-registries:
  r.example: ${entry}
secrets: { key: ${secret} }
services: { web: { image: '${IMAGE}' } }
`
}

function deploy(file: string, password?: string, verb = 'deploy --detach'): Promise<CliResult> {
  writeFileSync(join(folder, 'compose.yaml'), file)
  return run(`stack ${verb} -c ${join(folder, 'compose.yaml')} shop`, password)
}

function listStored(): readonly string[] {
  return [...swarm.backend.store.view().logins.list()].map(
    ({ spec, credentials }) => `${spec?.registry} ${spec?.stack} ${credentials?.password}`,
  )
}

test('a login is stored, used, explained and removed', async () => {
  const login = await run('registry login -u ci --password-stdin https://r.example/v2/')
  expect(login).toEqual({ code: 0, out: 'the swarm is logged in to r.example\n', err: '' })
  expect(listStored()).toEqual(['r.example  hunter2'])
  await run('registry login --helper gcr --renew-interval 30m --stack shop')
  await run(`service create -d --name web ${IMAGE}`)

  expect((await run('registry ls')).out.split('\n')).toEqual([
    expect.stringMatching(/^REGISTRY +STACK +USER +SOURCE +CHANGED +SERVICES +ERROR$/),
    expect.stringMatching(/^docker.io +shop +gcr +gcr every 30m0s +\w.* ago\s*$/),
    expect.stringMatching(/^r.example +\(all\) +ci +password +\w.* ago +web\s*$/),
    '',
  ])
  const { out } = await run('service inspect --pretty web')
  expect(out).toContain(DIGEST)
  expect(out).toMatch(/Registry Login:\n Registry: +r.example\n Username: +ci\n/)
  expect((await run('registry logout --stack shop')).out).toBe(
    'stack shop is logged out of docker.io\n',
  )
  expect(await run('registry logout --stack shop r.example')).toMatchObject({
    code: 1,
    err: expect.stringContaining('there is no login to r.example for stack shop'),
  })
  const events = await run(`events --since 1 --until ${WALL_MS / 1_000} --filter type=registry`)
  expect(events.out.match(/registry \w+/g)?.join()).toBe(
    'registry create,registry create,registry remove',
  )
})

test.each([
  ['--helper gcr -u ci', '--helper and --username cannot be used together'],
  ['-u ci --password-stdin --renew-interval 1m', '--renew-interval needs --helper'],
  ['--password-secret key', '--password-secret needs --username'],
  ['-u ci --password-secret key --password-stdin', 'cannot be used together'],
  ['-u ci --password-stdin --stack=', '--stack is empty'],
])('registry login %s is refused', async (flags, reason) => {
  expect((await run(`registry login ${flags}`)).err).toContain(reason)
  expect(listStored()).toEqual([])
})

test('the first deployment logs in and pins its image, and a new password changes no service', async () => {
  await deploy(newFile(WITH_SECRET), 'first', 'plan')
  expect(listStored()).toEqual([])

  expect(await deploy(newFile(WITH_SECRET))).toMatchObject({
    code: 0,
    err: expect.stringMatching(/^\nSERVICE +SURVIVES/),
  })
  const { services, secrets } = swarm.backend.store.view()
  expect([...services.list()][0]?.spec?.task?.container?.image).toBe(`${IMAGE}@${DIGEST}`)
  expect([listStored(), secrets.size]).toEqual([['r.example shop hunter2'], 0])

  expect((await deploy(newFile(WITH_SECRET), 'next')).out).toContain('nothing has changed')
  expect(listStored()).toEqual(['r.example shop next'])
  expect((await run('stack export shop')).out).not.toContain('registries')
})

test('a refused password stops a deployment, and a registry that is down does not', async () => {
  expect(await deploy(newFile(WITH_SECRET), 'wrong')).toMatchObject({
    code: 1,
    err: expect.stringMatching(/compose.yaml:2: .*r.example refused the credentials/),
  })
  expect(swarm.backend.store.view().services.size).toBe(0)

  swarm.backend.images.login = () => Promise.reject(new SwarmError('unavailable', 'no route'))
  expect(await deploy(newFile(WITH_SECRET))).toMatchObject({
    code: 0,
    err: expect.stringContaining('warning: the login to r.example was not stored'),
  })
})

test.each([
  [WITH_SECRET, 'hunter2'],
  ['{ helper: gcr, renew_interval: 1h }', 'token'],
])('%s is exported, and the dashboard’s route deploys that file', async (entry, password) => {
  await run('secret create key -')
  await deploy(newFile(entry, '{ external: true }'))
  const before = await swarm.json('registry', 'ls')
  const { out: File } = await run('stack export shop')
  await run('registry logout --stack shop r.example')
  const client = new ApiClient(swarm.backend)

  await client.ask('POST /tsswarm/v1/stacks/shop/file/plan', { File })
  expect(listStored()).toEqual([])
  await client.ask('POST /tsswarm/v1/stacks/shop/file/deploy', { File })

  expect(listStored()).toEqual([`r.example shop ${password}`])
  const withoutIds = (json: unknown): string =>
    JSON.stringify(json).replace(/"(?:ID|ChangedAt)":"[^"]*"/g, '')
  expect(withoutIds(await swarm.json('registry', 'ls'))).toBe(withoutIds(before))
})

test.each([
  [newFile('{ username: ci, password: hunter2 }'), 'unknown key "password"'],
  [newFile('{ username: ci }'), 'write either username and password_secret'],
  [newFile('{ helper: gcr, username: ci, password_secret: key }'), 'write either'],
  [newFile('{ username: ci, password_secret: none }'), '"none" is not defined in secrets'],
  [newFile(WITH_SECRET).replace('r.example:', 'example:'), 'not a valid registry address'],
])('a bad entry is refused with its line: %#', async (file, reason) => {
  const { err } = await deploy(file)

  expect(err).toMatch(/compose.yaml:\d: x-tsswarm/)
  expect(err).toContain(reason)
})
