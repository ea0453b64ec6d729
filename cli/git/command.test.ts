/** Tests `tsswarm stack follow` and its Compose key against the real API. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { findBranch } from '../../manager/model/following/branches.ts'
import {
  type BranchChecked,
  type BranchReport,
  emptyBranchChecked,
  emptyCommitBuilt,
} from '../../proto/gen/branches.ts'
import { emptyFollowTrouble } from '../../proto/gen/following.ts'
import { runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const URL = 'https://git.example.com/shop.git'
const HEAD = 'abcdef0'.padEnd(40, '1')
const SERVICES = 'services: { web: { image: web } }\n'
let swarm: StackSwarm

beforeEach(async () => {
  swarm = await StackSwarm.start()
})
afterEach(() => swarm.close())

const getBranch = () => defined(findBranch(swarm.view(), 'shop'), 'shop follows a branch')
const follow = (...args: readonly string[]) => swarm.cli.run('stack', 'follow', ...args)

function report(body: BranchReport['body']): void {
  void swarm.cli.backend.write({ kind: 'branchReport', branchReport: { id: getBranch().id, body } })
}

/** Sets the following up, while a fake leader answers the check and refuses any commit. */
function followUntil(found: Partial<BranchChecked>) {
  const onSleep = (): void => {
    const { turn, following, commits } = getBranch()
    const { checksRequested } = following
    const checked = { ...emptyBranchChecked, turn, checksRequested, ...found }
    const runId = commits[0]?.id ?? ''
    const built = {
      ...emptyCommitBuilt,
      runId,
      error: 'exit code 2',
      isRefused: true,
      log: 'cc: oops\n',
    }
    report(runId === '' ? { kind: 'checked', checked } : { kind: 'built', built })
  }
  return runCli(swarm.cli.host, ['stack', 'follow', '--repository', URL, 'shop'], { onSleep })
}

test('a commit that does not build ends the command with its output and the next step', async () => {
  const { code, err } = await followUntil({ head: HEAD })

  expect(code).toBe(1)
  expect(err.split('\n')).toEqual([
    `checking ${URL}`,
    'building commit abcdef0',
    'cc: oops',
    'shop: commit abcdef0 is not tried again: exit code 2',
    'push a correction, or run "tsswarm stack follow resume --retry shop"',
    '',
  ])
  expect((await follow('--commits', 'shop')).out).toMatch(/Result: +refused.*cc: oops/s)
  await swarm.deploy(SERVICES)
  for (const args of [
    ['stack', 'ps', 'shop'],
    ['service', 'ps', 'shop_web'],
  ])
    expect((await swarm.cli.run(...args)).err).toContain('abcdef0 is not tried again')
})

test('a repository that cannot be reached is an error, and shows in the list', async () => {
  const { code, err } = await followUntil({
    trouble: { ...emptyFollowTrouble, message: 'no route' },
  })

  expect([code, err]).toEqual([1, expect.stringContaining('stack shop cannot follow: no route')])
  expect((await follow()).out).toMatch(/^shop +https:\S+\.git +- +failing +local +no route$/m)
})

test('a stack follows the default branch, unless it has followed main or only its URL changes', async () => {
  const followAt = async (url: string, ...args: readonly string[]): Promise<string> => {
    await follow('--detach', '--repository', url, ...args, 'shop')
    return getBranch().settings.branch
  }
  expect(await followAt(URL, '--branch', 'main')).toBe('main')
  // The repository may have no such branch, because no commit was found.
  expect(await followAt(URL)).toBe('HEAD')

  await followAt(URL, '--branch', 'main')
  const { turn, following } = getBranch()
  const { checksRequested } = following
  report({ kind: 'checked', checked: { ...emptyBranchChecked, turn, checksRequested, head: HEAD } })

  expect(await followAt(URL)).toBe('main')
  expect(await followAt(`${URL}.other`)).toBe('main')

  await followAt(URL, '--branch', 'next')
  expect(await followAt(`${URL}.other`)).toBe('next')
  await swarm.deploy(`${SERVICES}x-tsswarm: { follow: { repository: "${URL}" } }`)
  expect(getBranch().settings.branch).toBe('main')
})

test.each([
  [['--off'], 'needs the name of a stack'],
  [['--off', '--commits', 'shop'], 'exclude each other'],
  [['--prune', 'shop'], '--prune needs --repository'],
  [['--detach', 'shop'], '--detach needs --repository'],
  [['--repository', URL, '--env', 'A', 'shop'], '--env needs KEY=VALUE'],
])('%j is a usage error', async (args, message) => {
  expect(await follow(...args)).toMatchObject({ code: 125, err: expect.stringContaining(message) })
})

test('all settings survive an export and a deployment, which keeps a pause', async () => {
  await swarm.deploy(SERVICES)
  await runCli(swarm.cli.host, ['secret', 'create', 'key', '-'], { stdin: 'x' })
  const secrets = ['--credentials-secret', 'key', '--webhook-secret', 'key']
  const project = ['-f', 'a.yaml', '--profile', 'p', '--env-file', 'a.env', '-e', 'A=$b', '--prune']
  await follow(
    '-d',
    '--repository',
    URL,
    '--branch',
    'live',
    '--interval',
    '0',
    ...secrets,
    ...project,
    'shop',
  )
  const { settings } = getBranch()
  const { out: file } = await swarm.cli.run('stack', 'export', 'shop')
  await follow('--off', 'shop')

  expect((await swarm.deploy(file, '--plan')).err).toContain('would follow')
  expect(swarm.view().branches.size).toBe(0)
  await swarm.deploy(file)
  await follow('pause', 'shop')
  await swarm.deploy(file)
  await swarm.deploy(SERVICES)

  expect(settings).toMatchObject({ branch: 'live', everyMs: 0, prune: true, files: ['a.yaml'] })
  expect(getBranch()).toMatchObject({ settings, following: { pause: 'request' } })
})

test('a misspelt Compose key is refused with its line', async () => {
  const { err } = await swarm.deploy(
    `${SERVICES}x-tsswarm-follow: { repository: ${URL}, brunch: a }`,
  )

  expect(err).toMatch(/compose.yaml:2: .*did you mean "branch"/)
})
