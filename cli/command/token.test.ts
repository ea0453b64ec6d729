/** Tests the commands for tokens, roles and the audit log against the real API. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type CliOptions, type CliResult, runCli } from '../../test/cli-world.ts'
import { TokenWorld } from '../../test/token-world.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-token-'))
const path = join(folder, 'api.sock')
const world = new TokenWorld()

beforeAll(() => world.api.listen({ kind: 'unix', path }))

afterAll(async () => {
  await world.api.close()
  rmSync(folder, { recursive: true })
})

function cli(line: string, env: Readonly<Record<string, string>> = {}): Promise<CliResult> {
  return runCli(`unix://${path}`, line.split(' '), { env: { DOCKER_CONFIG: folder, ...env } })
}

test('a token with a custom role is created, used, listed and removed', async () => {
  expect((await cli('role create support --allow service:read,logs --allow node:read')).code).toBe(
    0,
  )
  const { out } = await cli('token create ci --role support --stack shop --expires 90d')
  const env = { TSSWARM_TOKEN: out }

  expect(out).toMatch(/^TSWTKN-1-\S+\n$/)
  expect((await cli('token whoami', env)).out).toContain('service:   read, logs')
  expect((await cli('secret ls', env)).err).toContain('lacks the permission secret:read')
  expect((await cli('role ls')).out).toMatch(/support +custom +service:read,logs node:read/)
  expect((await cli('token ls')).out).toMatch(/ci +support +stack shop/)
  expect((await cli('token ls --json')).out).not.toContain(out.trim().slice(-48))
  expect((await cli('token rm ci')).out).toBe('ci\n')
  expect((await cli('node ls', env)).err).toContain('the token is not valid')
})

test('a token that nobody can use over the network names the setting that is missing', async () => {
  const { err } = await cli('token create anna --role deploy --stack shop')

  expect(err).toContain('tsswarm route update --api-host HOST')
  await cli('token rm anna')
})

test('the steps of a login show the token only in a terminal, and are absent from JSON', async () => {
  const create = (name: string, options: CliOptions, ...flags: readonly string[]) =>
    runCli(`unix://${path}`, ['token', 'create', name, '--role', 'deploy', ...flags], options)
  const piped = await create('a', {}, '--stack', 'pr-*', '--previews-only')
  const seen = await create('b', { terminal: Object.create(null) })

  expect(piped.err).toContain('export TSSWARM_HOST=https://HOST\nexport TSSWARM_TOKEN=TOKEN\n')
  expect(piped.err).toContain('\ntsswarm stack deploy --expires 3d pr-1\n')
  expect(piped.err).not.toContain('TSWTKN')
  expect(seen.err).toContain(`export TSSWARM_TOKEN=${seen.out}tsswarm token whoami`)
  expect((await create('c', {}, '--json')).err).toBe('')
  await cli('token rm a b c')
})

test('a quota is set with flags, and shown in the list and to its holder', async () => {
  const flags = '--max-tasks 20 --max-cpu 2.5 --max-memory 8g'
  const env = { TSSWARM_TOKEN: (await cli(`token create q --role deploy ${flags}`)).out }
  const quota = '20 tasks, 2.5 CPUs, 8GiB of memory'

  expect((await cli('token whoami', env)).out).toContain(`Quota:   ${quota}\nUsage:   nothing`)
  expect((await cli('token ls')).out).toContain(quota)
  await cli('token rm q')
})

test('an update replaces only the given settings, and the token keeps its secret', async () => {
  const flags = '--role view --stack shop --grant api-socket --max-tasks 5 --max-cpu 2 --expires 1d'
  const env = { TSSWARM_TOKEN: (await cli(`token create ci ${flags}`)).out }
  const change = '--role deploy --stack blog --max-tasks 9 --clear grant'

  expect(await cli(`token update ci ${change}`)).toMatchObject({ code: 0, out: 'ci\n' })

  expect(JSON.parse((await cli('token whoami --json', env)).out)).toMatchObject({
    Role: 'deploy',
    Stacks: ['blog'],
    Grants: [],
    Quota: { Tasks: 9, NanoCPUs: 2e9 },
  })
  expect((await cli('token ls --json')).out).toContain('ExpiresAt')
  await cli('token update ci --clear expires --clear max-tasks --clear max-cpu')
  expect((await cli('token ls --json')).out).not.toMatch(/ExpiresAt|Quota/)
  expect((await cli('token update ci --role admin')).err).toContain('takes no stacks')
  expect((await cli('token update ci --role admin --clear stack', env)).err).toContain('role admin')
  expect((await cli('token ls')).out).toMatch(/ci +deploy +stack blog/)
  await cli('token rm ci')
})

test('a mistyped name does not change the token whose ID begins like it', async () => {
  await cli('token create guest --role view')
  const id = (await cli('token ls --format {{.ID}}')).out.trim()

  expect((await cli(`token update ${id.slice(0, 2)} --role admin`)).err).toContain('not found')
  expect(await cli(`token update ${id} --role deploy`)).toMatchObject({ code: 0 })
  await cli('token rm guest')
})

test.each([
  ['token update a', 125, 'nothing would change'],
  ['token update a --clear role', 125, '"--clear"'],
  ['token update a --stack shop --clear stack', 125, 'contradict each other'],
  ['token update a --role view', 1, 'not found'],
  ['token create a --role deploy --max-tasks 0', 125, '"--max-tasks": must be above 0'],
  ['token create a --role deploy --max-memory lots', 125, 'like 8g'],
  ['token create a', 125, '--role is required'],
  ['token create a --role view --expires 0', 125, 'must be a duration like 12h or 90d'],
  ['token create a --role view --docker-context default', 125, '"--docker-context"'],
  [
    'token create a --role view --docker-context shop',
    1,
    'does not accept tokens over the network',
  ],
  ['role create a --allow service:fly', 1, 'use service:read, service:create'],
  ['token ca --rotate', 1, 'add --force'],
])('%s fails and leaves nothing behind', async (line, code, message) => {
  expect(await cli(line)).toMatchObject({ code, err: expect.stringContaining(message) })

  expect((await cli('token ls -q')).out).toBe('')
  expect(existsSync(join(folder, 'contexts'))).toBe(false)
})

test('rotating the certificate authority invalidates all tokens', async () => {
  const env = { TSSWARM_TOKEN: (await cli('token create old --role view')).out }
  const before = (await cli('token ca')).out

  const { out } = await cli('token ca --rotate --force')

  expect(out).toContain('BEGIN CERTIFICATE')
  expect(out).not.toBe(before)
  expect((await cli('node ls', env)).code).toBe(1)
})

test('the audit log warns about a node that cannot be reached', async () => {
  expect(await cli('audit')).toMatchObject({
    out: expect.stringMatching(/^TIME +NODE +USER/),
    err: 'WARNING: the entries of node beta are missing: node node2 cannot be reached\n',
  })
})

test('a token is limited to domains, and freed again', async () => {
  await cli('token create site --role deploy --stack blog --domain a.test --domain *.b.test')
  expect((await cli('token ls')).out).toContain('stack blog, only a.test and *.b.test')

  await cli('token update site --domain c.test')
  expect((await cli('token ls')).out).toContain('stack blog, only c.test')
  await cli('token update site --clear domain')
  expect((await cli('token ls')).out).not.toContain('c.test')
})

test('a token is limited to previews, and freed again', async () => {
  expect((await cli('token create pr --role deploy --previews-only')).err).toContain('add --stack')
  await cli('token create pr --role deploy --stack pr-* --previews-only')

  expect((await cli('token ls')).out).toContain('only previews')
  expect(world.audited).toContainEqual(expect.objectContaining({ Quota: 'only previews' }))
  await cli('token update pr --clear previews-only')
  expect((await cli('token ls')).out).not.toContain('only previews')
})
