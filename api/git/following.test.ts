/** Tests the routes with which a stack follows a branch: settings, rights, webhooks and events. */
import { createHmac } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { findBranch, findBranchFault, withRun } from '../../manager/model/following/branches.ts'
import { emptyCommitRun } from '../../proto/gen/branches.ts'
import { inStack, TokenWorld } from '../../test/token-world.ts'
import { listBranchEvents } from '../events/branch-events.ts'

const PATH = '/tsswarm/v1/stacks/shop/follow'
const Repository = 'https://git.example.com/shop.git'
const CI = { Role: 'deploy', Stacks: ['shop'], Grants: ['git-server=git.example.com'] }
const world = await new TokenWorld().deploy()
const getBranch = () => defined(findBranch(world.backend.store.view(), 'shop'), 'shop follows')

describe('the settings', () => {
  test.each([
    'https://git.example.com:8443/a/b.git',
    'ssh://git@[::1]:2222/srv/shop',
    'git@github.com:acme/shop.git',
  ])('accept %s', async (address) => {
    await world.succeed(`POST ${PATH}`, { Repository: address, CredentialsSecret: 'shop_key' })

    expect(getBranch().settings.repository).toBe(address)
  })

  test.each([
    ...[
      '/srv/shop',
      'file:///srv/shop',
      'ext::sh -c id',
      'http://a/b',
      'git://a/b',
      '--upload-pack=id',
      'ssh://git@127.0.0.1/x@%5B127.0.0.2%5D%3A2222/r.git',
    ],
    ...['ssh://-oProxyCommand=id/a', 'git@-a:b', 'git@a:-b', 'https://a/b\n', 'https://a/b?c'],
  ])('refuse the address %j', async (address) => {
    const reply = await world.admin(`POST ${PATH}`, {
      Repository: address,
      CredentialsSecret: 'shop_key',
    })

    expect(reply.text).toContain('invalid address of the repository')
  })

  test.each([
    [{ Repository: 'https://ada:hunter2@a/b' }, /^(?!.*hunter2).*has a login in it/],
    [{ Repository: 'git@a:b' }, 'SSH needs a private key'],
    [{ Branch: 'a..b' }, 'not the name of a branch'],
    [{ Branch: 'a:refs/heads/b' }, 'not the name of a branch'],
    [{ Files: ['a/../../b'] }, 'not a file of the repository'],
    [{ EnvFiles: ['/etc/environment'] }, 'not a file of the repository'],
    [{ Env: { GIT_COMMIT: 'a' } }, 'cannot be the name of a variable'],
    [{ Interval: 1e6 }, 'from 1s to 24h'],
    [{ Interval: 0 }, 'add --webhook-secret'],
    [{ WebhookSecret: 'none' }, 'secret none was not found'],
    [{ Tag: 'v1' }, 'unknown field Tag'],
  ])('refuse %j', async (settings, message) => {
    const reply = await world.admin(`POST ${PATH}`, { Repository, ...settings })

    expect([reply.status, reply.text]).toEqual([400, expect.stringMatching(message)])
  })
})

describe('a token', () => {
  test.each([
    [{ Grants: [] }, {}, '--grant git-server=git.example.com'],
    [{}, { Repository: 'https://other.example.com/a' }, '--grant git-server=other.example.com'],
    [{}, { CredentialsSecret: 'blog_key' }, 'secret blog_key was not found'],
    [{}, { WebhookSecret: 'blog_key' }, 'secret blog_key was not found'],
    [{ Stacks: ['blog'] }, {}, 'may not change what stack shop follows'],
    [{ Stacks: [], Labels: inStack('shop', '').Labels }, {}, 'this needs --stack shop'],
    [{ Role: 'view', Grants: [] }, {}, 'lacks the permission stack:update'],
  ])('with %j cannot follow with %j', async (token, settings, message) => {
    const ask = await world.asNew({ ...CI, ...token })

    expect((await ask(`POST ${PATH}`, { Repository, ...settings })).text).toContain(message)
  })

  test('that resumes needs the rights of an owner, and becomes the owner', async () => {
    await world.succeed(`POST ${PATH}`, { Repository, CredentialsSecret: 'shop_key' })
    const weak = await world.asNew({ ...CI, Grants: [] })
    const ci = await world.asNew({ ...CI, Name: 'ci' })

    expect((await weak(`POST ${PATH}/pause`)).status).toBe(204)
    expect((await weak(`POST ${PATH}/resume`)).status).toBe(403)
    expect((await ci(`POST ${PATH}/resume`)).status).toBe(204)

    expect((await weak('GET /tsswarm/v1/branches')).body).toMatchObject([
      { Owner: 'ci', State: 'following' },
    ])
  })

  test('of an administrator owns the following too, which ends with the token', async () => {
    await (await world.asNew({ Name: 'ada', Role: 'admin' }))(`POST ${PATH}`, { Repository })
    await world.succeed('DELETE /tsswarm/v1/tokens/ada')

    const at = { view: world.backend.store.view(), wallMs: 0 }
    expect(findBranchFault(at, getBranch())).toBe('the token ada was removed')
  })

  test('of another stack can neither see nor change the following', async () => {
    await world.succeed(`POST ${PATH}`, { Repository })
    const other = await world.asNew({ ...CI, Stacks: ['blog'] })

    expect((await other('GET /tsswarm/v1/branches')).body).toEqual([])
    for (const call of [`DELETE ${PATH}`, `POST ${PATH}/pause`, `POST ${PATH}/check`])
      expect((await other(call)).status).toBe(403)
  })
})

test("removing a stack without services ends its following, but only within the token's scope", async () => {
  const path = '/tsswarm/v1/stacks/empty'
  await world.succeed(`POST ${path}/follow`, { Repository })
  const stranger = await world.asNew({ Role: 'deploy', Labels: { team: 'other' } })
  const isFollowed = () => findBranch(world.backend.store.view(), 'empty') !== undefined

  expect([(await stranger(`DELETE ${path}`)).status, isFollowed()]).toEqual([404, true])
  expect([(await world.admin(`DELETE ${path}`)).status, isFollowed()]).toEqual([200, false])
})

describe('a webhook', async () => {
  const key = Buffer.alloc(32, 7)
  const secret = `whsec_${key.toString('base64')}`
  const body = '{ "ref": "refs/heads/main" }'
  const hex = createHmac('sha256', secret).update(body).digest('hex')
  const signed = `v1,${createHmac('sha256', key).update(`id.17.${body}`).digest('base64')}`
  const ofGitLab = {
    'webhook-id': 'id',
    'webhook-timestamp': '17',
    'webhook-signature': `v1,old ${signed}`,
  }
  await world.succeed('POST /secrets/create', { Name: 'hook', Data: btoa(`${secret}\n`) })

  async function ring(given: Record<string, string>, settings: object = { WebhookSecret: 'hook' }) {
    await world.admin(`DELETE ${PATH}`)
    await world.succeed(`POST ${PATH}`, { Repository, ...settings })
    const before = getBranch().following.checksRequested
    const headers = { 'content-type': 'application/json', ...given }
    const reply = await world.api.inject({ method: 'POST', url: `${PATH}/webhook`, headers, body })
    return [reply.statusCode, getBranch().following.checksRequested - before]
  }

  test.each([
    { 'x-hub-signature-256': `sha256=${hex}` },
    { 'x-hub-signature': `sha256=${hex}` },
    { 'x-gitea-signature': hex },
    { 'x-gitlab-token': secret },
    ofGitLab,
  ])('with %j asks for a check', async (headers) => {
    expect(await ring(headers)).toEqual([202, 1])
  })

  test.each([
    {},
    { 'x-hub-signature-256': `sha256=${createHmac('sha256', secret).digest('hex')}` },
    { 'x-gitlab-token': 'whsec_' },
    { ...ofGitLab, 'webhook-id': 'other' },
  ])('with %j is refused', async (headers) => {
    expect(await ring(headers)).toEqual([401, 0])
  })

  test('accepts a secret in UTF-16', async () => {
    const Data = Buffer.from('\uFEFFword\r\n', 'utf16le').toString('base64')
    await world.succeed('POST /secrets/create', { Name: 'wide', Data })

    expect(await ring({ 'x-gitlab-token': 'word' }, { WebhookSecret: 'wide' })).toEqual([202, 1])
  })

  test('is refused if the stack has no secret for it', async () => {
    expect(await ring({ 'x-gitlab-token': '' }, {})).toEqual([401, 0])
  })
})

test('events tell of changes of the state and of each step of a commit, but of no check', async () => {
  await world.succeed(`POST ${PATH}`, { Repository })
  const idle = getBranch()
  const building = {
    ...idle,
    head: 'abc',
    commits: [{ ...emptyCommitRun, id: 'r', commit: 'abc' }],
  }
  const refused = withRun(building, { state: 'refused', error: 'no' })
  const steps = [undefined, idle, { ...idle, turn: 99 }, building, refused, undefined]

  const events = steps.flatMap((each, at) => listBranchEvents(steps[at - 1], each))

  expect(events).toMatchObject([
    { action: 'follow', attributes: { name: 'shop', state: 'following', owner: 'local' } },
    { action: 'commit: building', attributes: { commit: 'abc' } },
    { action: 'commit: refused', attributes: { error: 'no' } },
    { action: 'follow', attributes: { state: 'off' } },
  ])
})
