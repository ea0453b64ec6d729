/** Tests the real git against a local HTTPS server, and the program that deploys a commit. */
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { checkGitServer, findBranch } from '../../manager/model/following/branches.ts'
import { emptyBranchChecked } from '../../proto/gen/branches.ts'
import { GIT_TOKEN, GitRepository, startGitServer } from '../../test/git-server.ts'
import { newLocalPrograms } from '../../test/local-programs.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { listSubmoduleAddresses } from './addresses.ts'
import { checkOut, findHead } from './checkout.ts'
import { CommitFiles } from './commit-files.ts'
import { parseHttpsCredentials } from './credentials.ts'
import { deployCommit } from './deploy-commit.ts'
import { type Git, withGit } from './git.ts'

const root = mkdtempSync(join(tmpdir(), 'git-'))
const server = await startGitServer(root)
const other = await startGitServer(root)
const host = { programs: newLocalPrograms(root), runDirectory: join(root, 'run') }
const { signal } = new AbortController()
const CREDENTIALS = `${GIT_TOKEN}\n${server.authority}`
const shop = new GitRepository(join(root, 'shop'))
const first = shop.commit('Open the shop', { 'a.txt': '$Id$', '.gitattributes': '* ident' })
const remoteOf = (name: string) => ({ repository: server.url + name, branch: 'main' })

afterAll(() => {
  server.close()
  other.close()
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

function checkHost(name: string): void {
  checkGitServer({ ...ADMIN, isAdmin: false, grants: ['git-server=127.0.0.1'] }, name)
}

let repositories = 0

function newRepository(prefix = 'r'): GitRepository & { readonly name: string } {
  const name = `${prefix}${++repositories}`
  return Object.assign(new GitRepository(join(root, name)), { name })
}

/** Commits the files, and fetches all that is missing in that commit. */
async function fetchAll(
  repository: ReturnType<typeof newRepository>,
  added: Readonly<Record<string, string>> = {},
  isOptional = false,
) {
  const commit = repository.commit('one', added)
  const credentials = Buffer.from(CREDENTIALS + other.authority)
  const source = { ...remoteOf(repository.name), commit, credentials, checkHost }
  const files = new CommitFiles(host, source, mkdtempSync(join(root, 'files-')), signal)
  await files.open()
  const read = (name: string): string => readFileSync(join(files.root, name), 'utf8')
  for (;;) {
    const indexes = files.listMissing().flatMap(({ isTried }, at) => (isTried ? [] : at))
    const failure = await files.fetch({ indexes, isOptional })
    if (failure !== undefined || indexes.length === 0) return { files, failure, read }
  }
}

describe('a submodule', () => {
  test('has the files of its pinned commit, with its own submodules and LFS files', async () => {
    const [outer, theme, font] = [newRepository(), newRepository(), newRepository('public')]
    const pointer = font.storeLarge('the font')
    theme.pin('font', other.url + font.name, font.commit('one', { 'a.woff': pointer }))
    symlinkSync('../../top', join(theme.folder, 'inside'))
    symlinkSync('../../../top', join(theme.folder, 'outside'))
    outer.pin('web/theme', `../${theme.name}`, theme.commit('old', { 'a.css': 'old' }))
    theme.commit('new', { 'a.css': 'new' })

    const { files, failure, read } = await fetchAll(outer, { top: 'top' })

    expect(failure).toBeUndefined()
    expect(['a.css', 'font/a.woff', 'inside'].map((name) => read(`web/theme/${name}`))).toEqual([
      'old',
      'the font',
      'top',
    ])
    expect(statSync(join(files.root, 'web/theme')).mode & 0o777).toBe(0o755)
    expect(files.listMissing()).toMatchObject([{ path: 'web/theme/outside', isTried: true }])
    expect(other.authorized).toEqual([])
  })

  test.each([
    ['../none', 'check the address'],
    [`${other.url}shop`, "only the followed repository's server gets the credentials"],
    [`${server.url.replace('127.0.0.1', 'localhost')}shop`, '--grant git-server=localhost'],
  ])('at %s refuses the commit', async (url, message) => {
    const outer = newRepository()
    outer.pin('in', url, first)

    const { failure } = await fetchAll(outer)

    expect(failure).toEqual({ isRefused: true, error: expect.stringContaining(message) })
    expect(failure?.error).toContain('the stack needs the submodule in: ')
    expect(other.authorized).toEqual([])
  })

  test('whose commit was not pushed refuses the commit, unless it is optional', async () => {
    const outer = newRepository()
    outer.pin('in', '../shop', 'a'.repeat(40))

    const [needed, optional] = [await fetchAll(outer), await fetchAll(outer, {}, true)]

    expect(needed.failure).toEqual({ isRefused: true, error: expect.stringContaining('push that') })
    expect(optional.failure).toBeUndefined()
    expect(optional.files.formatNotes()).toContain('goes on without the submodule in: ')
  })

  test('whose server is down is tried again', async () => {
    const [outer, down] = [newRepository(), await startGitServer(root)]
    down.close()
    outer.pin('in', `${down.url}shop`, first)

    expect((await fetchAll(outer)).failure).toMatchObject({ isRefused: false })
  })

  test.each(['file:///a', '/a', 'ext::true', 'git://h/a', 'http://h/a', '../../../a', ''])(
    'at %j is not fetched',
    (url) => {
      const followed = 'https://h/x/a'

      expect(() => listSubmoduleAddresses(url, { parent: followed, followed })).toThrow('address')
    },
  )

  test.each([
    ['../b.git', 'https://h/x/a.git', ['https://h/x/b.git']],
    ['./b', 'https://h/x/a/', ['https://h/x/a/b']],
    ['../../y/b', 'git@h:x/a.git', ['git@h:y/b']],
    ['../b', 'ssh://git@h:22/x/a', ['ssh://git@h:22/x/b']],
    ['https://ada@h/x/b', 'https://h/x/a', ['https://h/x/b']],
    ['git@h:x/b.git', 'https://h:8443/x/a', ['https://h:8443/x/b.git']],
    ['https://h/x/b', 'git@h:x/a', ['git@h:x/b', 'https://h/x/b']],
    ['git@other:x/b', 'git@h:x/a', ['https://other/x/b']],
  ])('at %s in %s is fetched from %j', (url, followed, addresses) => {
    expect(listSubmoduleAddresses(url, { parent: followed, followed })).toEqual(addresses)
  })
})

describe('a file in Git LFS', () => {
  test('replaces its pointer, also if there are more than one request can name', async () => {
    const repository = newRepository()
    const names = Array.from({ length: 101 }, (_, at) => `${at}.png`)
    const pointers = names.map((name) => [name, repository.storeLarge(`data of ${name}`)])

    const { files, read } = await fetchAll(repository, Object.fromEntries(pointers))

    expect(names.map(read)).toEqual(names.map((name) => `data of ${name}`))
    expect(statSync(join(files.root, '0.png')).mode & 0o777).toBe(0o644)
  })

  test.each<[string, (store: GitRepository['storeLarge']) => string]>([
    ['git lfs push', (store) => store('a').replace(/sha256:.{8}/, 'sha256:00000000')],
    ['other data', (store) => store('a', 'b')],
    ['other data', (store) => store('a', 'a'.repeat(100_000))],
    ['may have 256 MiB', (store) => store('a').replace('size 1', 'size 300000000')],
  ])('that cannot be had refuses the commit with "%s"', async (message, newPointer) => {
    const repository = newRepository()
    const pointer = newPointer(repository.storeLarge.bind(repository))

    const { failure } = await fetchAll(repository, { 'a.png': pointer })

    expect(failure).toEqual({ isRefused: true, error: expect.stringContaining(message) })
    expect(failure?.error).toContain('the stack needs the LFS file a.png: ')
  })

  test('counts for the size of the commit', async () => {
    const repository = newRepository()
    const pointer = repository.storeLarge('a').replace('size 1', 'size 250000000')
    const added = Object.fromEntries([...'abcde'].map((name) => [name, pointer]))

    expect((await fetchAll(repository, added)).failure?.error).toContain('with 1024 MiB')
  })

  test.each([
    [other.url.replace('https://', `${server.url}away/`), 'status 401'],
    [other.url.replace('https://127.0.0.1', `${server.url}away/localhost`), '--grant git-server'],
    [other.url.replace('https', 'http'), 'only with HTTPS'],
    [`${server.url}shop/archive?`, 'status 401'],
  ])(
    'gets neither the token nor a way past the grant from .lfsconfig: %s',
    async (url, message) => {
      const repository = newRepository()
      const { failure } = await fetchAll(repository, {
        '.lfsconfig': `[lfs]\nurl = ${url}${repository.name}/info/lfs`,
        'a.png': repository.storeLarge('a'),
      })

      expect(failure).toEqual({ isRefused: true, error: expect.stringContaining(message) })
      expect(other.authorized).toEqual([])
    },
  )
})

test('the links that could lead out of the repository are removed', async () => {
  const repository = newRepository()
  const outwards = ['/', '../../host', 'up/../host', './.././../host']
  mkdirSync(join(repository.folder, 'sub'))
  symlinkSync('..', join(repository.folder, 'sub/up'))
  for (const [at, target] of outwards.entries())
    symlinkSync(target, join(repository.folder, `sub/${at}`))
  // A name that is not UTF-8 looks like this one after it is decoded.
  symlinkSync('sub', `${repository.folder}/\uFFFD`)
  symlinkSync('../host', Buffer.concat([Buffer.from(`${repository.folder}/`), Buffer.of(0xff)]))

  const { files } = await fetchAll(repository)

  expect(readdirSync(files.root)).toEqual(['sub', '\uFFFD'])
  expect(readdirSync(join(files.root, 'sub'))).toEqual(['up'])
  expect(files.listMissing()).toHaveLength(outwards.length + 1)
})

describe('a check', () => {
  test('finds the commit of exactly this branch, and leaves no file', async () => {
    const decoy = shop.git(['commit-tree', '-m', 'other', 'HEAD^{tree}'])
    shop.git(['branch', 'a/refs/heads/main', decoy])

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

  test('names a missing branch, and the default one', async () => {
    const found = withRemote('shop', (git) => findHead(git, { ...remoteOf('shop'), branch: 'x' }))

    await expect(found).rejects.toThrow(/has no branch or tag x: .* its default branch main$/)
  })

  test('prefers main to the default branch of the repository', async () => {
    const repository = newRepository()
    const main = repository.commit('old', { a: 'old' })
    repository.git(['checkout', '--quiet', '-b', 'develop'])
    repository.commit('new', { a: 'new' })
    const remote = { ...remoteOf(repository.name), branch: 'HEAD' }

    expect(await withRemote(repository.name, (git) => findHead(git, remote))).toBe(main)
  })

  test('says that a repository has no commit yet', async () => {
    const { name } = newRepository()
    const found = withRemote(name, (git) => findHead(git, { ...remoteOf(name), branch: 'HEAD' }))

    await expect(found).rejects.toThrow('the repository has no default branch')
  })

  test.each([
    ['the default branch', 'HEAD', 'new'],
    ['a tag', 'plain', 'old'],
    ['a tag with a message', 'signed', 'old'],
    ['a branch before a tag of its name', 'master', 'new'],
    ['a tag by its full name', 'refs/tags/master', 'old'],
  ])('finds %s, and its checkout has that commit', async (_, branch, subject) => {
    const repository = newRepository()
    repository.commit('old', { a: 'old' })
    for (const tag of [['plain'], ['-m', 'a release', 'signed'], ['master']])
      repository.git(['tag', ...tag])
    repository.commit('new', { a: 'new' })
    repository.git(['branch', '--move', 'master'])
    const remote = { ...remoteOf(repository.name), branch }

    const checkout = await withRemote(repository.name, async (git) => {
      const commit = await findHead(git, remote)
      return checkOut(git, { ...remote, commit }, mkdtempSync(join(root, 'checkout-')))
    })

    expect(checkout?.subject).toBe(subject)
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

/** Lets a token follow a new repository with the stack `app`. */
async function followAsToken() {
  const world = await new TokenWorld().deploy()
  const repository = newRepository()
  const ci = await world.asNew({
    Name: 'ci',
    Role: 'deploy',
    Stacks: ['app'],
    Grants: ['git-server'],
  })
  await ci('POST /tsswarm/v1/stacks/app/follow', { Repository: `${server.url}${repository.name}` })
  const getBranch = () => defined(findBranch(world.backend.store.view(), 'app'), 'it is followed')
  const directory = mkdtempSync(join(root, 'commits-'))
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
    const job = { branch, run, owner, credentials: Buffer.from(CREDENTIALS), checkHost }
    return deployCommit(
      { ...host, directory, serveDelegated: world.api.serveDelegated },
      job,
      signal,
    )
  }
  return { world, repository, ci, getBranch, directory, push }
}

test("the builds of a token's repository keep its rights after an administrator resumes it", async () => {
  const { world, push } = await followAsToken()
  const resume = () => world.succeed('POST /tsswarm/v1/stacks/app/follow/resume')
  const service = 'build: { dockerfile_inline: FROM scratch, network: host }'

  await resume()
  const refused = await push('Build on the host', service)
  await world.succeed('DELETE /tsswarm/v1/tokens/ci')
  await resume()
  const orphaned = await push('Build again', `${service}, init: true`)

  expect(refused.error).toContain('--grant host-network')
  expect(orphaned.error).toMatch(/no longer valid.*tsswarm stack follow app/)
})

test("the program deploys a commit with the owner's present rights", async () => {
  const { world, repository, ci, getBranch, directory, push } = await followAsToken()

  const refused = await push('Take the host', 'image: web:1, privileged: true')
  await ci('POST /tsswarm/v1/stacks/app/follow/resume')
  repository.pin('theme', '../shop', first)
  repository.pin('unused', '../none', first)
  symlinkSync('/usr/bin/python3', join(repository.folder, 'python'))
  const linked = await push('Read a link', 'image: web:1, env_file: python')
  await ci('POST /tsswarm/v1/stacks/app/follow/resume')
  const deployed = await push(
    'Say hello',
    'image: web:1, command: [echo, "$GIT_COMMIT", "$PATH."], volumes: ["./theme/a.txt:/a:ro"]',
  )

  expect(refused).toMatchObject({
    isRefused: true,
    error: expect.stringContaining('--grant privileged'),
  })
  expect(linked).toMatchObject({
    isRefused: true,
    error: expect.stringContaining('the stack needs the link python: it may lead out'),
  })
  expect(deployed).toMatchObject({ error: '', log: expect.stringContaining('PATH is not set') })
  const { head } = getBranch()
  expect(await world.succeed('GET /services/app_web')).toMatchObject({
    Spec: {
      TaskTemplate: {
        ContainerSpec: { Args: ['echo', head, '.'], Configs: [{ File: { Name: '/a' } }] },
      },
    },
  })
  expect(await world.succeed('GET /tsswarm/v1/stacks/app/history')).toMatchObject([
    {
      Author: 'ci',
      Changes: expect.arrayContaining([`commit ${head.slice(0, 7)} (Say hello)`, 'web: created']),
    },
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
