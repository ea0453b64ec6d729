/** Tests the decisions about a stack that follows a branch, with and without faults (`world.ts`). */
import { describe, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { describeBranch, toRestoredBranch } from '../../../manager/model/following/branches.ts'
import { listStackHistory } from '../../../manager/model/history/stack-history.ts'
import { findBranchProblems } from '../../../manager/problems/branches.ts'
import { emptyBranchChecked } from '../../../proto/gen/branches.ts'
import {
  emptyServiceUpdate,
  emptyStackDeploy,
  emptyStackRollback,
} from '../../../proto/gen/control.ts'
import { emptyJobSchedule } from '../../../proto/gen/schedules.ts'
import { BranchWorld, running, type Services, STACK, toSpecs } from './world.ts'

const SEEDS = Array.from({ length: 12 }, (_, seed) => seed)
const JOB = {
  mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } },
  task: { restart: { condition: 'none' } },
} as const
const ROLLBACK = {
  kind: 'stackRollback',
  stackRollback: { ...emptyStackRollback, name: STACK },
} as const

/** Returns a world in which the commit `a` is deployed. */
function start(seed = 1): BranchWorld {
  const world = new BranchWorld(seed)
  deploy(world, 'a', { web: running('web:a'), api: running('api:a') })
  return world
}

function deploy(world: BranchWorld, commit: string, services: Services): void {
  world.push(commit, services)
  world.run(MINUTE_MS + 30 * SECOND_MS)
}

function untilState(world: BranchWorld, state: string): void {
  world.run(MINUTE_MS, () => world.branch.commits[0]?.state === state)
  expect(world.branch.commits[0]?.state).toBe(state)
}

const resultsOf = ({ branch }: BranchWorld) =>
  branch.commits.map((run) => `${run.commit} ${run.state}`)
const problemsOf = ({ view, wallMs }: BranchWorld) =>
  findBranchProblems({ view, wallMs, suspects: [] })

test.each(SEEDS)(
  'seed %i: each commit is deployed at most once, in order, and fails only by its own fault',
  (seed) => {
    const world = start(seed)
    const pushed = ['a']
    world.watch = () => {
      for (const { version, reason } of world.branch.following.failed)
        if (version.startsWith('good'))
          throw new Error(`commit ${version} counts as failed: ${reason}`)
    }
    world.faultPercent = 15
    for (let number = 0; number < 15; number++) {
      const kind = ['good', 'good', 'broken', 'unbuilt'][world.random.integer(4)]
      const commit = `${kind}${number}`
      pushed.push(commit)
      const update = {
        failureAction: world.random.integer(2) ? 'rollback' : 'pause',
        monitorMs: 5_000,
      } as const
      const services = { web: running(commit, { update }), api: running(`api:${number}`) }
      world.push(commit, kind === 'unbuilt' ? undefined : services)
      world.run(world.random.integer(90) * SECOND_MS)
      if (world.random.integer(3) === 0) world.ask(world.random.integer(2) ? 'pause' : 'check')
      world.ask('resume')
    }
    world.faultPercent = 0
    world.run(6 * MINUTE_MS)
    const lastGood = world.deployed.findLast((commit) => !commit.startsWith('broken'))
    expect(world.images).toContain(lastGood === 'a' ? 'web:a' : lastGood)
    expect(world.images).toContain(`api:${lastGood?.replace('good', '')}`)

    deploy(world, 'good', { web: running('web:last'), api: running('api:last') })

    expect(world.deployed).toEqual(
      [...pushed, 'good'].filter((each) => world.deployed.includes(each)),
    )
    expect(world.deployed.length).toBeGreaterThan(3)
    expect(world.images).toEqual(['api:last', 'web:last'])
  },
)

describe('a commit that fails', () => {
  test.each([
    ['a paused update', { web: running('broken') }, 'shop_web could not be updated: exit code 1'],
    [
      'a rollback of its own',
      { web: running('broken', { update: { failureAction: 'rollback', monitorMs: 5_000 } }) },
      'shop_web could not be updated: exit code 1',
    ],
    [
      'an update that goes on',
      { web: running('broken', { update: { failureAction: 'continue', monitorMs: 5_000 } }) },
      'shop_web has crashed after 1 s: exit code 1',
    ],
    [
      'a new service',
      { web: running('web:a'), more: running('broken') },
      'shop_more does not start: exit code 1',
    ],
    [
      'a job',
      { web: running('web:a'), job: running('broken', JOB) },
      'shop_job has failed: exit code 1; job shop_job has run, and its changes to the data stay',
    ],
  ] as const)('through %s is rolled back as a whole, and once', (_, services, reason) => {
    const world = start()

    deploy(world, 'b', { ...services, api: running('api:b') })
    world.run(5 * MINUTE_MS)

    expect(resultsOf(world)).toEqual(['b rolled-back', 'a deployed'])
    expect(world.images).toEqual(['api:a', 'web:a'])
    expect(world.built).toEqual(['a', 'b'])
    expect(problemsOf(world)).toMatchObject([{ cause: `service ${reason}` }])
    expect(world.messages).toEqual([
      'succeeded: stack shop was deployed',
      'failed: the deployment of stack shop has failed, and is rolled back',
    ])
    expect(world.branch.following).toMatchObject({ pause: 'none', deployed: 'a' })
  })

  test('because no node suits a new service is rolled back after ten minutes', () => {
    const world = start()
    const placement = { constraints: ['node.id==none'] }
    deploy(world, 'b', { more: running('more', { task: { placement } }) })
    expect(resultsOf(world)[0]).toBe('b deploying')

    world.run(10 * MINUTE_MS)

    expect(world.branch.commits[0]).toMatchObject({
      state: 'rolled-back',
      error: expect.stringContaining('no suitable node'),
    })
    expect(world.messages.slice(1)).toEqual([expect.stringContaining('failed: the deployment')])
  })

  test('through a crash loop with pauses is reported once', () => {
    const world = start()
    const task = { restart: { condition: 'any', delayMs: 40 * SECOND_MS } } as const

    deploy(world, 'b', { more: running('broken', { task }) })
    world.run(2 * MINUTE_MS)

    expect(resultsOf(world)[0]).toBe('b rolled-back')
    expect(world.messages.slice(1)).toEqual([
      'failed: the deployment of stack shop has failed, and is rolled back',
    ])
  })

  test('in a new stack leaves it there for the next commit', () => {
    const world = new BranchWorld()
    deploy(world, 'a', { web: running('broken') })
    deploy(world, 'b', { web: running('web:b') })

    expect(resultsOf(world)).toEqual(['b deployed', 'a failed'])
    expect(world.messages.filter((each) => each.startsWith('failed'))).toHaveLength(1)
  })

  test('to build is tried again only on request, even if the branch returns to it', () => {
    const world = start()
    deploy(world, 'b', undefined)
    expect(problemsOf(world)).toMatchObject([{ title: 'commit b of stack shop was refused' }])
    expect(world.messages.at(-1)).toBe('failed: commit b of stack shop was refused')
    deploy(world, 'c', { web: running('web:c') })
    deploy(world, 'b', { web: running('web:b') })
    expect(world.built).toEqual(['a', 'b', 'c'])
    expect(problemsOf(world)).toMatchObject([{ title: 'commit b of stack shop was refused' }])

    world.ask('retry')
    world.run(MINUTE_MS)

    expect(world.images).toContain('web:b')
    expect(problemsOf(world)).toEqual([])
  })
})

test('a commit can repair a scheduled job whose last run has failed', () => {
  const world = start()
  const scheduled = { ...JOB, schedule: { ...emptyJobSchedule, cron: '0 3 1 1 *' } }
  deploy(world, 'b', { job: running('broken', scheduled) })
  const [{ id } = world.getService('')] = world.view.services.by('name', 'shop_job')
  world.send({ kind: 'serviceRun', serviceRun: { id } })
  world.run(30 * SECOND_MS)
  expect(world.getService(id).scheduleStatus?.runs).toMatchObject([{ result: 'failed' }])

  deploy(world, 'c', { job: running('job:c', scheduled) })

  expect(resultsOf(world)).toEqual(['c deployed', 'b deployed', 'a deployed'])
})

test('a commit that is too large for a revision is refused, and not built again', () => {
  const world = start()
  const container = { image: 'web:b', env: [`A=${'a'.repeat(900_000)}`] }

  deploy(world, 'b', { web: { task: { container } } })

  expect(resultsOf(world)).toEqual(['b refused', 'a deployed'])
})

test('the history names the commits', () => {
  const world = start()
  deploy(world, 'b', { web: running('broken') })

  expect(listStackHistory(world, STACK).map(({ author, changes }) => [author, changes[0]])).toEqual(
    [
      ['', 'rollback to 1, because revision 2 failed'],
      ['ci', 'commit b'],
      ['ci', 'commit a'],
    ],
  )
})

test('a quiet branch and a server that stays down cause no writes', () => {
  const world = start()
  const quiet = world.view.index
  world.run(10 * MINUTE_MS)
  expect(world.view.index).toBe(quiet)

  Object.assign(world, { isServerDown: true, checks: 0 })
  world.run(HOUR_MS)
  expect(world.messages.slice(1)).toEqual(['failed: stack shop cannot follow branch HEAD'])
  expect(world.view.index - quiet, 'the trouble and its message').toBe(2)
  expect(world.checks).toBeLessThan(20)
  expect(describeBranch(world.branch).state).toBe('failing')

  world.isServerDown = false
  world.run(6 * MINUTE_MS)
  expect(problemsOf(world)).toEqual([])
})

test('a flood of webhooks causes few writes, and the last push is not missed', () => {
  const world = start()
  const { index } = world.view
  for (let count = 0; count < 100; count++) world.ask('check')
  expect(world.view.index).toBe(index + 2)
  const { checks } = world
  world.run(MINUTE_MS, () => world.checks > checks)

  world.push('b', { web: running('web:b') })
  world.ask('check')
  world.run(6 * SECOND_MS)

  expect(world.branch.head).toBe('b')
})

test.each(['building', 'deploying'])('a new leader finishes a commit that is %s', (state) => {
  const world = start()
  world.push('b', { web: running('web:b') })
  untilState(world, state)

  world.elect()
  world.run(MINUTE_MS)

  expect(resultsOf(world)).toEqual(['b deployed', 'a deployed'])
  expect(world.deployed).toEqual(['a', 'b'])
})

test('the late result of an old check does not bring an old commit back', () => {
  const world = start()
  const { id, turn } = world.branch
  deploy(world, 'b', { web: running('web:b') })
  const body = { kind: 'checked', checked: { ...emptyBranchChecked, turn, head: 'a' } } as const

  expect(() => world.send({ kind: 'branchReport', branchReport: { id, body } })).toThrow('meantime')
})

test('a pause ends a build, whose commit is deployed after the resume', () => {
  const world = start()
  world.push('b', { web: running('web:b') })
  untilState(world, 'building')

  world.ask('pause')
  world.run(MINUTE_MS)
  expect(world.deployed).toEqual(['a'])
  world.ask('resume')
  world.run(MINUTE_MS)

  expect(world.deployed).toEqual(['a', 'b'])
})

test.each(['stack', 'service'])(
  "a user's rollback of the %s pauses, and is not undone by a resume",
  (kind) => {
    const world = start()
    deploy(world, 'b', { web: running('web:b') })
    const [{ id, meta } = world.getService('')] = world.view.services.by('name', 'shop_web')
    const serviceUpdate = { ...emptyServiceUpdate, id, version: meta?.version ?? 0, rollback: true }

    world.send(kind === 'stack' ? ROLLBACK : { kind: 'serviceUpdate', serviceUpdate })
    expect(world.branch.following.pause).toBe('rollback')
    world.ask('resume')
    world.run(MINUTE_MS)

    expect(world.images).toContain('web:a')
    if (kind === 'stack') expect(world.branch.following.deployed).toBe('a')
    expect(problemsOf(world)).toEqual([])
    deploy(world, 'c', { web: running('web:c') })
    expect(world.deployed).toEqual(['a', 'b', 'c'])
  },
)

test("a user's deployment during the watch is not rolled back", () => {
  const world = start()
  world.push('b', { web: running('broken') })
  untilState(world, 'deploying')
  const services = toSpecs({ web: running('web:mine') })

  world.send({ kind: 'stackDeploy', stackDeploy: { ...emptyStackDeploy, name: STACK, services } })
  world.run(MINUTE_MS)

  expect(resultsOf(world)[0]).toBe('b replaced')
  expect(world.images).toContain('web:mine')
})

describe('a token that is removed', () => {
  const remove = (world: BranchWorld) =>
    world.write([{ kind: 'remove', table: 'tokens', id: 'ci' }])

  test('stops the checks, and its commit waits for a new owner', () => {
    const world = start()
    world.push('b', { web: running('web:b') })
    untilState(world, 'building')
    remove(world)
    world.checks = 0
    world.run(10 * MINUTE_MS)
    expect([world.checks, describeBranch(world.branch).state]).toEqual([0, 'denied'])

    world.ask('resume')
    world.run(MINUTE_MS)

    expect(resultsOf(world)).toEqual(['b deployed', 'a deployed'])
  })

  test('does not keep the managers from rolling its commit back', () => {
    const world = start()
    world.push('b', { web: running('broken') })
    untilState(world, 'deploying')

    remove(world)
    world.run(MINUTE_MS)

    expect(resultsOf(world)).toEqual(['b rolled-back', 'a deployed'])
    expect(world.images).toEqual(['api:a', 'web:a'])
  })
})

test('a restored swarm contacts nobody, and a removed stack stays removed', () => {
  const world = start()
  world.write([toRestoredBranch(world.branch)])
  world.checks = 0
  deploy(world, 'b', { web: running('web:b') })
  expect(world.checks).toBe(0)

  world.ask('resume')
  world.send({ kind: 'stackRemove', stackRemove: { name: STACK, expectedRevision: undefined } })
  world.run(MINUTE_MS)

  expect([world.view.services.size, world.view.branches.size]).toEqual([0, 0])
})
