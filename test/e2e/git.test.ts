/**
 * Follows docs/deploy-from-git.md on one host, with a local Git server and a stack that builds its
 * image. Pushes a good commit, a broken one and a good one. The last has a submodule with a file in
 * Git LFS. Also reaches a repository over SSH.
 */
import { execFile } from 'node:child_process'
import { createHmac } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { checkOut, findHead } from '../../node/git/checkout.ts'
import { CommitFiles } from '../../node/git/commit-files.ts'
import { withGit } from '../../node/git/git.ts'
import { GIT_TOKEN, GitRepository, type GitServer, startGitServer } from '../git-server.ts'
import { newLocalPrograms } from '../local-programs.ts'
import { asJson, asList, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { Guide } from './guide.ts'
import { newKeyPair, startSshServer } from './ssh-server.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/deploy-from-git.md'), 'utf8')
const BUILD_MS = 180_000
const FILES = {
  'compose.yaml': `services:
  web:
    build: .
    env_file: .env
    stop_grace_period: 0s
    healthcheck: { test: grep good /version, interval: 300ms, retries: 1, start_period: 100ms }
    deploy: { update_config: { monitor: 1s }, restart_policy: { delay: 0s } }
`,
  Dockerfile: `FROM ${IMAGE}\nCOPY version /\nCMD cat /version && echo $WORD && sleep 1000\n`,
  version: 'good 1\n',
}

const root = mkdtempSync(join(tmpdir(), 'git-'))
const repository = new GitRepository(join(root, 'shop.git'))
const first = repository.commit('Open the shop', FILES)
const messages: Readonly<Record<string, unknown>>[] = []
const receiver = createServer(async (request, response) => {
  messages.push(asJson(await json(request)))
  response.end()
})
let cluster: Cluster
let server: GitServer
let guide: Guide

beforeAll(async () => {
  const flags = ['--api', 'tcp://0.0.0.0:2376']
  cluster = await openCluster(57, { hosts: 1, managers: 1, flags })
  const address = uplinkAddressOf(cluster.state.place.net)
  server = await startGitServer(root, address)
  await once(receiver.listen(0, address), 'listening')
  const url = `http://${address}:${asJson(receiver.address())['port']}/`
  await mustTsswarm(cluster.host(1), 'notify', 'add', 'test', url)
  await mustTsswarm(cluster.host(1), 'stack', 'env', 'update', 'shop', 'WORD=first')
  guide = new Guide(PAGE.replaceAll('https://git.example.com/acme/', server.url), cluster, {})
  writeFileSync(join(guide.folder, 'token.txt'), `${GIT_TOKEN}\n${server.authority}`)
})

afterAll(() => {
  receiver.close().closeAllConnections()
  server?.close()
  cluster?.close()
  rmSync(root, { recursive: true })
})

/** Sends GitHub's kind of webhook to the TCP listener, and returns the status. */
async function ring(secret: string, body = '{"ref": "refs/heads/main"}'): Promise<string> {
  const signature = createHmac('sha256', secret).update(body).digest('hex')
  const url = `https://${cluster.host(1).address}:2376/tsswarm/v1/stacks/shop/follow/webhook`
  const headers = ['Content-Type: application/json', `X-Hub-Signature-256: sha256=${signature}`]
  const { stdout } = await promisify(execFile)('curl', [
    ...['-sk', '--noproxy', '*', '-o', '/dev/null', '-w', '%{http_code}', '-d', body, url],
    ...headers.flatMap((header) => ['-H', header]),
  ])
  return stdout
}

async function untilResult(commit: string, state: string): Promise<void> {
  const findNewest = async (): Promise<unknown> => {
    const [branch] = asList(await cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/branches'))
    return asList(branch?.['Commits'])[0]
  }
  await expect
    .poll(findNewest, { timeout: BUILD_MS, interval: 250 })
    .toMatchObject({ Commit: commit, State: state })
}

async function expectRunning(version: string): Promise<void> {
  const [task] = await cluster.untilRunning(cluster.host(1), 'shop_web', 1)
  const path = `/tasks/${task?.id}/logs?stdout=1`
  await expect.poll(() => cluster.call(cluster.host(1), 'GET', path)).toContain(version)
}

test('the guide deploys the first commit, and shows, pauses and resumes the following', async () => {
  const short = first.slice(0, 7)

  expect(await guide.follow('Follow a branch')).toContain(`shop: commit ${short} is deployed`)
  await expectRunning('good 1')
  const shown = await guide.follow('See what is deployed')
  await guide.follow('Pause, resume and check')
  await guide.follow('Deploy at once with a webhook')

  expect(shown).toMatch(new RegExp(`shop +\\S+shop.git +${short} +following +local`))
  expect(shown).toContain('COPY version /')
  expect(shown).toContain(`commit ${short} (Open the shop)`)
})

test('a webhook brings a broken commit, which is rolled back and reported once', async () => {
  await expect.poll(() => messages).toMatchObject([{ Status: 'succeeded' }])
  const broken = repository.commit('Break it', { version: 'broken\n' })

  expect(await ring('wrong')).toBe('401')
  writeFileSync(join(root, 'huge'), 'x'.repeat(27e6))
  expect(await ring('wrong', `@${root}/huge`)).toBe('413')
  expect(await ring(readFileSync(join(guide.folder, 'hook.txt'), 'utf8').trim())).toBe('202')

  await untilResult(broken, 'rolled-back')
  await expectRunning('good 1')
})

test('polling brings the next good commit, and not the broken one again', async () => {
  const Settings = {
    Repository: `${server.url}shop.git`,
    CredentialsSecret: 'shop-git',
    Interval: 1e9,
  }
  await cluster.call(cluster.host(1), 'POST', '/tsswarm/v1/stacks/shop/follow', Settings)
  const asked = server.asked.length
  await expect.poll(() => server.asked.length).toBeGreaterThan(asked + 4)

  const theme = new GitRepository(join(root, 'theme.git'))
  repository.pin(
    'theme',
    '../theme.git',
    theme.commit('one', { next: theme.storeLarge('good 2\n') }),
  )
  repository.pin('unused', '../gone.git', first)
  symlinkSync('/usr/bin/python3', join(repository.folder, 'python'))
  const Dockerfile = FILES.Dockerfile.replace('COPY version /', 'COPY theme/next /version')

  await untilResult(repository.commit('Mend it', { Dockerfile }), 'deployed')

  await expectRunning('good 2')
  await expect
    .poll(() => messages.map(({ Kind, Status }) => `${Kind} ${Status}`))
    .toEqual(['deployment succeeded', 'deployment failed', 'deployment succeeded'])
  expect(await cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/branches')).toMatchObject([
    { Commits: [{ State: 'deployed' }, { State: 'rolled-back' }, { State: 'deployed' }] },
  ])
  expect(cluster.readLog(cluster.host(1))).not.toContain(GIT_TOKEN)
})

test('a change of the stored variables deploys the commit again', async () => {
  await expectRunning('first')

  await mustTsswarm(cluster.host(1), 'stack', 'env', 'update', 'shop', 'WORD=second')
  await mustTsswarm(cluster.host(1), 'stack', 'follow', 'run', 'shop')

  await expectRunning('second')
})

test('git logs in over SSH with the key, and only to the server that the secret names', async () => {
  const ssh = await startSshServer(root, ['DisableForwarding=yes'])
  onTestFinished(ssh.stop)
  const host = { programs: newLocalPrograms(root), runDirectory: join(root, 'agents') }
  const branch = {
    repository: `ssh://root@127.0.0.1:${ssh.port}${repository.folder}`,
    branch: 'main',
  }
  const fetchWith = (hostKey: string) => {
    const remote = { ...branch, credentials: Buffer.from(ssh.privateKey + hostKey) }
    return withGit(host, remote, 120_000, new AbortController().signal, async (git) =>
      checkOut(git, { ...branch, commit: await findHead(git, branch) }, join(root, 'checkout')),
    )
  }

  await expect(fetchWith(newKeyPair(join(root, 'other')).publicKey)).rejects.toThrow('ssh-keyscan')
  expect(ssh.countLogins()).toBe(0)
  expect(await fetchWith(ssh.hostKey)).toMatchObject({ subject: expect.stringMatching(/\w/) })
})

test('a submodule at an old commit and its LFS file come over SSH', async () => {
  const folder = join(root, 'sshd')
  mkdirSync(folder)
  const [outer, inner] = [new GitRepository(`${root}/outer`), new GitRepository(`${root}/inner`)]
  outer.pin('in', '../inner', inner.commit('old', { 'a.png': inner.storeLarge('old') }))
  inner.commit('new', { 'a.png': inner.storeLarge('new') })
  const header = { Authorization: `Basic ${btoa(`lfs:${GIT_TOKEN}`)}` }
  const reply = JSON.stringify({ href: `${server.url}inner/info/lfs`, header })
  const script = `#!/bin/sh\n[ "$*" = '${inner.folder} download' ] && echo '${reply}'\n`
  writeFileSync(join(folder, 'git-lfs-authenticate'), script, { mode: 0o755 })
  // This server does not accept GIT_PROTOCOL, so git speaks its older protocol.
  const ssh = await startSshServer(folder, [`SetEnv=PATH=${folder}:/usr/bin:/bin`])
  onTestFinished(ssh.stop)
  const source = {
    repository: `ssh://root@127.0.0.1:${ssh.port}${outer.folder}`,
    branch: 'main',
    commit: outer.commit('one'),
    credentials: Buffer.from(`${ssh.privateKey}${ssh.hostKey}${server.authority}`),
    checkHost: () => undefined,
  }
  const host = { programs: newLocalPrograms(root), runDirectory: join(root, 'agents') }
  const files = new CommitFiles(host, source, join(root, 'files'), new AbortController().signal)
  const needs = { indexes: [0], isOptional: false }

  await files.open()

  expect([await files.fetch(needs), await files.fetch(needs)]).toEqual([undefined, undefined])
  expect(readFileSync(join(files.root, 'in/a.png'), 'utf8')).toBe('old')
})
