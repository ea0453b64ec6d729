/** Tests who reaches a stack's routes and variables, and how the editor and a branch use them. */
import { beforeEach, describe, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { findBranch, labelsOfStack, putBranch } from '../../../manager/model/following/branches.ts'
import { type CommitState, emptyCommitRun } from '../../../proto/gen/branches.ts'
import { emptyStackDeploy } from '../../../proto/gen/control.ts'
import { member } from '../../../test/api-client.ts'
import { service } from '../../../test/build.ts'
import { specOf, TokenWorld } from '../../../test/token-world.ts'

const STACKS = '/tsswarm/v1/stacks'
const PATH = `${STACKS}/shop`
const Values = { PASSWORD: 'hunter2' }
const routeTo = (Route: string) => ({ Add: [{ Service: 'web', Route }] })
const WRITES = [
  [`POST ${PATH}/routes`, routeTo('shop.test:80')],
  [`POST ${PATH}/env`, { Set: { A: '1' } }],
  [`POST ${PATH}/env/values`, undefined],
  [`POST ${PATH}/env/rollback`, undefined],
  [`POST ${PATH}/env/deploy`, undefined],
  [`DELETE ${PATH}/env`, undefined],
] as const
let world: TokenWorld

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  await world.succeed(`POST ${PATH}/env`, { Set: Values })
})

describe('a token', () => {
  test.each([
    [{ Role: 'deploy', Stacks: ['shop'] }, [200, 200, 200, 200, 200, 204], 1],
    [{ Role: 'deploy', Stacks: ['blog'] }, [403, 403, 403, 403, 403, 403], 0],
    [{ Role: 'deploy', Labels: { team: 'a' } }, [403, 403, 403, 403, 403, 403], 0],
    [
      { Role: 'deploy', Labels: { 'com.docker.stack.namespace': 'shop' } },
      [200, 403, 403, 403, 403, 403],
      0,
    ],
    [{ Role: 'view' }, [403, 403, 403, 403, 403, 403], 1],
  ])('with %j gets %j', async (token, statuses, names) => {
    const ask = await world.asNew(token)

    const shown = await ask(`GET ${PATH}/settings`)
    const replies = []
    for (const [call, body] of WRITES) replies.push(await ask(call, body))

    expect(member(shown.body, 'Variables')).toHaveLength(names)
    expect(replies.map(({ status }) => status)).toEqual(statuses)
    expect([shown, ...replies].filter(({ text }) => text.includes('hunter2'))).toEqual(
      statuses[2] === 200 ? [replies[2]] : [],
    )
    expect(JSON.stringify(world.audited)).toContain('/env/values')
    expect(JSON.stringify(world.audited)).not.toContain('hunter2')
  })

  test('that may not read services sees no option of a route', async () => {
    await world.succeed(`POST ${PATH}/routes`, routeTo('shop.test:80,response-header=Key:hunter2'))
    await world.succeed('POST /tsswarm/v1/roles', { Name: 'stacks', Permissions: ['stack:read'] })
    const ask = await world.asNew({ Role: 'stacks' })

    expect((await ask(`GET ${PATH}/settings`)).body).toMatchObject({
      Routes: [{ Route: 'shop.test' }],
    })
  })

  test('that cannot read the variables cannot deploy without them', async () => {
    const Labels = { 'com.docker.stack.namespace': 'shop' }
    const ask = await world.asNew({ Role: 'deploy', Labels })
    const File = 'services: { web: { image: web, environment: [PASSWORD] } }'

    expect((await ask(`POST ${PATH}/file/deploy`, { File })).text).toContain('made without them')
  })

  test('with labels cannot take a stack whose settings wait for it', async () => {
    await world.succeed(`POST ${STACKS}/new/routes`, routeTo('new.test:80'))
    const ask = await world.asNew({ Role: 'deploy', Labels: { team: 'a' } })

    expect((await ask(`DELETE ${STACKS}/new`)).text).toContain('which has routes or variables')
    expect((await ask(`POST ${STACKS}/free/routes`, routeTo('a.test:80'))).status).toBe(403)
  })

  test("cannot leave a route on another scope's host for an administrator to deploy", async () => {
    await world.succeed(`POST ${STACKS}/blog/routes`, routeTo('blog.test:80'))
    const ask = await world.asNew({ Role: 'deploy', Stacks: ['new'] })

    const reply = await ask(`POST ${STACKS}/new/routes`, routeTo('blog.test/login:80'))

    expect(reply.text).toContain('a service outside its scope uses that host')
  })
})

test.each([
  [{ File: '/etc/environment', Set: Values }, 'invalid name of the env file'],
  [{ Set: { 'A B': '1' } }, 'invalid name of a variable'],
  [{ Set: { A: '\0' } }, 'NUL character'],
  [{ Text: 'A="open' }, 'line 1: unterminated'],
  [{ Text: 'A=1\nPASSWORD' }, 'line 2: the variable has no value'],
  [{ Text: 'A=1\nPASSWORD', Raw: true }, 'line 2: the variable has no value'],
  [{ Text: 'COMPOSE_FILE=../bank/compose.yaml' }, 'COMPOSE_FILE cannot be stored'],
  [{ Remove: ['NONE'] }, 'has no variable NONE in .env'],
])('the change %j is refused', async (body, message) => {
  expect((await world.admin(`POST ${PATH}/env`, body)).text).toContain(message)
})

test('ten revisions of the largest size fit beside the largest routes', async () => {
  const Add = Array.from({ length: 100 }, (_, at) => ({
    Service: 'w'.repeat(55),
    Route: `h${at}.test:80,response-header=A:${'x'.repeat(620)}`,
  }))
  await world.succeed(`POST ${STACKS}/new/routes`, { Add })
  for (let round = 0; round < 10; round++) {
    const entries = Array.from({ length: 500 }, (_, at) => [`V${at}`, `${round}`.repeat(123)])
    await world.succeed(`POST ${STACKS}/new/env`, { Set: Object.fromEntries(entries) })
  }

  expect(member(await world.succeed(`GET ${STACKS}/new/settings`), 'History')).toHaveLength(10)
})

test('a deployment with outdated variables is refused, and one without any gets a warning', async () => {
  const Services = [{ Spec: specOf('shop', 'web') }]
  await world.succeed(`POST ${PATH}/env`, { Set: { A: '1' } })

  expect((await world.admin(`POST ${PATH}`, { Services, EnvRevision: 1 })).text).toContain(
    'have changed',
  )
  expect((await world.admin(`POST ${PATH}`, { Services })).text).toContain('has not used them')
})

test('the editor uses the variables and keeps the routes, also after the variables have changed', async () => {
  const File = `services: { web: { image: web, env_file: .env, secrets: [db] } }
secrets: { db: { environment: PASSWORD } }`
  await world.succeed(`POST ${PATH}/routes`, routeTo('shop.test:80'))
  await world.succeed(`POST ${PATH}/file/deploy`, { File })
  const changed = await world.succeed(`POST ${PATH}/env`, { Text: '\uFEFFPASSWORD=other\r\n' })

  expect(changed).toMatchObject({ Revision: 2, Effect: 'later' })
  expect(await world.succeed(`GET ${PATH}/original`)).toMatchObject({ Obstacle: '' })
  expect(await world.succeed(`POST ${PATH}/env/deploy`)).toMatchObject({ Effect: 'deployed' })
  expect(
    member(await world.succeed('GET /services/shop_web'), 'Spec.TaskTemplate.ContainerSpec.Env'),
  ).toEqual(['PASSWORD=other'])
  expect(await world.succeed(`GET ${PATH}/settings`)).toMatchObject({
    DeployedRevision: 2,
    Routes: [{ Service: 'web', Name: 'shop.test', Active: true }],
  })
})

describe('a followed branch', () => {
  const getBranch = () => defined(findBranch(world.backend.store.view(), 'shop'), 'shop follows')
  beforeEach(() => world.succeed(`POST ${PATH}/follow`, { Repository: 'https://git.test/a.git' }))

  test.each<[CommitState, string, readonly CommitState[]]>([
    ['building', 'branch', []],
    ['deploying', 'branch', ['replaced']],
    ['deployed', 'branch', ['deployed']],
    ['refused', 'branch', ['refused']],
    ['reverted', 'later', ['reverted']],
  ])('whose commit is %s gets the effect %s', async (state, Effect, states) => {
    const { following, ...branch } = getBranch()
    const hasFailed = state === 'refused' || state === 'reverted'
    const failed = hasFailed ? [{ version: 'abc', reason: '', wallMs: 0 }] : []
    const object = {
      ...branch,
      head: 'abc',
      commits: [{ ...emptyCommitRun, commit: 'abc', state }],
      following: { ...following, deployed: hasFailed ? '' : 'abc', failed },
    }
    world.backend.commit([{ kind: 'update', table: 'branches', object }])

    expect(await world.succeed(`POST ${PATH}/env`, { Set: { A: '1' } })).toMatchObject({ Effect })
    expect(getBranch().commits.map((run) => run.state)).toEqual(states)
    expect(getBranch().following.checksRequested).toBe(following.checksRequested + 1)
  })

  test('keeps its variables until it is paused', async () => {
    expect((await world.admin(`DELETE ${PATH}/env`)).text).toContain('stack follow pause shop')
    await world.succeed(`POST ${PATH}/follow/pause`)

    expect((await world.admin(`DELETE ${PATH}/env`)).status).toBe(204)
  })

  test('judges the services of a commit whose deployment new variables have cut short', async () => {
    const deploy = (id: string, workerImage: string) => {
      const branch = getBranch()
      const commits = [{ ...emptyCommitRun, id, commit: 'abc' }, ...branch.commits]
      world.backend.commit([putBranch({ ...branch, commits })])
      const services = Object.entries({ web: 'broken', worker: workerImage }).flatMap(
        ([name, image]) => {
          const annotations = { name: `shop_${name}`, labels: labelsOfStack('shop') }
          return service({ spec: { annotations, task: { container: { image } } } }).spec ?? []
        },
      )
      const stackDeploy = { ...emptyStackDeploy, name: 'shop', commitRunId: id, services }
      return world.backend.write({ kind: 'stackDeploy', stackDeploy })
    }
    await deploy('first', 'worker:1')
    const { formerRevision, specVersions } = defined(getBranch().commits[0], 'a run')

    await world.succeed(`POST ${PATH}/env`, { Set: { A: '1' } })
    await deploy('second', 'worker:2')

    const [run] = getBranch().commits
    expect([...specVersions.keys()]).toHaveLength(2)
    expect([...(run?.specVersions.keys() ?? [])]).toEqual([...specVersions.keys()])
    expect(run).toMatchObject({ state: 'deploying', formerRevision })
  })

  test('never deploys the variables of a token with the rights of another', async () => {
    const token = { Role: 'deploy', Stacks: ['shop'] }
    const weak = await world.asNew(token)
    const ci = await world.asNew({ ...token, Name: 'ci', Grants: ['git-server=git.test'] })

    expect((await weak(`POST ${PATH}/env`, { Set: { A: '1' } })).status).toBe(403)
    expect((await ci(`POST ${PATH}/env`, { Set: { A: '1' } })).text).toContain('rights of ci')
    await world.succeed(`POST ${PATH}/env`, { Set: { A: '2' } })
    expect(getBranch().following.owner?.name).toBe('ci')
  })
})
