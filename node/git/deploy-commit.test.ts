/** Tests the real git against a local HTTPS server, and the program that deploys a commit. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { findBranch } from '../../manager/model/following/branches.ts'
import { emptyBranchChecked } from '../../proto/gen/branches.ts'
import { GIT_TOKEN, GitRepository, startGitServer } from '../../test/git-server.ts'
import { newLocalPrograms } from '../../test/local-programs.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { checkOut, findHead } from './checkout.ts'
import { parseHttpsCredentials } from './credentials.ts'
import { deployCommit } from './deploy-commit.ts'
import { type Git, withGit } from './git.ts'

const root = mkdtempSync(join(tmpdir(), 'git-'))
const server = await startGitServer(root)
const host = { programs: newLocalPrograms(root), runDirectory: join(root, 'run') }
const { signal } = new AbortController()
const CREDENTIALS = `${GIT_TOKEN}\n${server.authority}`
const shop = new GitRepository(join(root, 'shop'))
const first = shop.commit('Open the shop', { 'a.txt': '$Id$', '.gitattributes': '* ident' })
const remoteOf = (name: string) => ({ repository: server.url + name, branch: 'main' })

afterAll(() => {
  server.close()
  rmSync(root, { recursive: true })
})

function withRemote<T>(name: string, use: (git: Git) => Promise<T>, secret = CREDENTIALS) {
  const remote = { ...remoteOf(name), credentials: Buffer.from(secret) }
  return withGit(host, remote, 60_000, signal, use)
}

function checkOutOf(name: string, commit: string) {
  const folder = mkdtempSync(join(root, 'checkout-'))
  return withRemote(name, (git) => checkOut(git, { ...remoteOf(name), commit }, folder))
}

describe('a check', () => {
  test('finds the commit of exactly this branch, and leaves no file', async () => {
    const other = shop.git(['commit-tree', '-m', 'other', 'HEAD^{tree}'])
    shop.git(['branch', 'a/refs/heads/main', other])

    expect(await withRemote('shop', (git) => findHead(git, remoteOf('shop')))).toBe(first)
    expect(readdirSync(host.runDirectory)).toEqual([])
  })

  test.each([
    ['a wrong token', 'shop', `wrong\n${server.authority}`, 'store a valid token'],
    ['no token', 'shop', server.authority, 'store a valid token'],
    ['an unknown CA', 'shop', GIT_TOKEN, "add the certificate of the server's CA"],
    ['a redirect', 'moved', CREDENTIALS, 'redirects are not followed'],
    ['a missing repository', 'none', CREDENTIALS, 'not found'],
  ])('explains %s', async (_, name, secret, message) => {
    const found = withRemote(name, (git) => findHead(git, remoteOf(name)), secret)

    await expect(found).rejects.toThrow(message)
  })

  test('names a missing branch', async () => {
    const found = withRemote('shop', (git) => findHead(git, { ...remoteOf('shop'), branch: 'x' }))

    await expect(found).rejects.toThrow('the repository has no branch x')
  })

  test('uses no other transport than that of the address', async () => {
    const local = { repository: shop.folder, branch: 'main' }

    await expect(withRemote('shop', (git) => findHead(git, local))).rejects.toThrow('not allowed')
  })

  test('ends at its time limit', async () => {
    const remote = { ...remoteOf('shop'), credentials: undefined }
    const found = withGit(host, remote, 50, signal, (git) => git(['-c', 'alias.w=!sleep 99', 'w']))

    await expect(found).rejects.toThrow('git did not finish within 0.05 s')
  })
})

describe('a checkout', () => {
  test('has the files as they were committed, and no .git', async () => {
    const checkout = defined(await checkOutOf('shop', first), 'the branch has not moved')

    expect(checkout.subject).toBe('Open the shop')
    expect(readdirSync(checkout.root)).toEqual(['.gitattributes', 'a.txt'])
    expect(readFileSync(join(checkout.root, 'a.txt'), 'utf8')).toBe('$Id$')
  })

  test('is not made if the branch has moved on', async () => {
    expect(await checkOutOf('shop', 'a'.repeat(40))).toBeUndefined()
  })

  test('leaves a submodule empty, and asks nobody for it', async () => {
    const outer = new GitRepository(join(root, 'outer'))
    outer.commit('one', {
      '.gitmodules': `[submodule "in"]\npath = in\nurl = ${server.url}inner\n`,
    })
    outer.git(['update-index', '--add', '--cacheinfo', `160000,${first},in`])
    outer.git(['commit', '-m', 'two'])

    const checkout = await checkOutOf('outer', outer.git(['rev-parse', 'HEAD']))

    expect(checkout?.submodules).toEqual(['in'])
    expect(server.asked.filter((path) => path.includes('inner'))).toEqual([])
  })

  test('is refused if a file exceeds the limit that git runs with', async () => {
    const write = ['-c', 'alias.w=!truncate -s 257M file', 'w']

    await expect(withRemote('shop', (git) => git(write))).rejects.toThrow('may have 256 MiB')
  })

  test('is refused if a small download would fill the disk', async () => {
    const large = new GitRepository(join(root, 'large'))
    const blob = large.git(['hash-object', '-w', '--stdin'], 'x'.repeat(2 ** 20))
    const entries = Array.from({ length: 1_025 }, (_, at) => `100644 blob ${blob}\t${at}\n`)
    const commit = large.git([
      'commit-tree',
      '-m',
      'large',
      large.git(['mktree'], entries.join('')),
    ])
    large.git(['update-ref', 'refs/heads/main', commit])

    await expect(checkOutOf('large', commit)).rejects.toMatchObject({ code: 'resource-exhausted' })
  })
})

test.each([
  ['abc\n', { user: 'x-access-token', token: 'abc' }],
  ['\uFEFFada:a:b\r\n', { user: 'ada', token: 'a:b' }],
])('the credentials %j are a login', (text, login) => {
  expect(parseHttpsCredentials(Buffer.from(text)).login).toEqual(login)
})

test('credentials with two lines are refused without being quoted', () => {
  expect(() => parseHttpsCredentials(Buffer.from('abc\nhost=other'))).toThrow(/one line[^=]*$/)
})

test("the program deploys a commit with the owner's present rights", async () => {
  const world = await new TokenWorld().deploy()
  const repository = new GitRepository(join(root, 'app'))
  const ci = await world.asNew({
    Name: 'ci',
    Role: 'deploy',
    Stacks: ['app'],
    Grants: ['git-server'],
  })
  await ci('POST /tsswarm/v1/stacks/app/follow', { Repository: `${server.url}app` })
  const getBranch = () => defined(findBranch(world.backend.store.view(), 'app'), 'it is followed')
  const directory = join(root, 'commits')
  mkdirSync(directory)
  const push = async (subject: string, service: string) => {
    const head = repository.commit(subject, { 'compose.yaml': `services: { web: { ${service} } }` })
    const checked = { ...emptyBranchChecked, turn: getBranch().turn, head }
    const branchReport = { id: getBranch().id, body: { kind: 'checked', checked } } as const
    await world.backend.write({ kind: 'branchReport', branchReport })
    const branch = getBranch()
    const [run, owner] = [
      defined(branch.commits[0], 'a run'),
      defined(branch.following.owner, 'ci'),
    ]
    const job = { branch, run, owner, credentials: Buffer.from(CREDENTIALS) }
    return deployCommit(
      { ...host, directory, serveDelegated: world.api.serveDelegated },
      job,
      signal,
    )
  }

  const refused = await push('Take the host', 'image: web:1, privileged: true')
  await ci('POST /tsswarm/v1/stacks/app/follow/resume')
  const deployed = await push('Say hello', 'image: web:1, command: [echo, "$GIT_COMMIT", "$PATH."]')

  expect(refused).toMatchObject({
    isRefused: true,
    error: expect.stringContaining('--grant privileged'),
  })
  expect(deployed).toMatchObject({ error: '', log: expect.stringContaining('PATH is not set') })
  const { head } = getBranch()
  expect(await world.succeed('GET /services/app_web')).toMatchObject({
    Spec: { TaskTemplate: { ContainerSpec: { Args: ['echo', head, '.'] } } },
  })
  expect(await world.succeed('GET /tsswarm/v1/stacks/app/history')).toMatchObject([
    { Author: 'ci', Changes: [`commit ${head.slice(0, 7)} (Say hello)`, 'web: created'] },
  ])
  expect(world.audited.filter(({ From }) => From === 'swarm')).toMatchObject([
    { User: 'ci', Object: 'app', Result: 'denied' },
    { User: 'ci', Object: 'app', Result: 'ok' },
  ])
  expect([directory, host.runDirectory].flatMap((each) => readdirSync(each))).toEqual([])
})

test('a token for Bitbucket gets the user name that it needs', () => {
  expect(
    parseHttpsCredentials(Buffer.from('abc'), 'https://bitbucket.org/a/b.git').login?.user,
  ).toBe('x-token-auth')
})
