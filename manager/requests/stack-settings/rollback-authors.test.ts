/** Tests that revisions, routes and settings for Git keep the rights of the token that stored them. */
import { beforeEach, describe, expect, test } from 'vitest'
import { newPlanContext } from '../../../api/stacks/plan-context.ts'
import { readDeployment } from '../../../api/stacks/stack-deployment.ts'
import { emptyCommitRun } from '../../../proto/gen/branches.ts'
import { emptyCaller, emptyStackRollback, type WriteRequest } from '../../../proto/gen/control.ts'
import { member } from '../../../test/api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { handleWrite } from '../../handlers.ts'
import { MANAGERS } from '../../model/history/service-history.ts'
import type { Handled } from '../../store/handler.ts'

const PATH = 'POST /tsswarm/v1/stacks/shop'
const TOKEN = { Name: 'ci', Role: 'deploy', Stacks: ['shop'] }
const PLAIN = specOf('shop', 'web')
const MOUNT = specOf('shop', 'web', { Mounts: [{ Type: 'bind', Source: '/srv', Target: '/srv' }] })
let world: TokenWorld
let ci: Asker

async function deploy(ask: Asker, Spec: object, stack = 'shop'): Promise<number> {
  const reply = await ask(`POST /tsswarm/v1/stacks/${stack}`, { Services: [{ Spec }] })
  expect(reply.status).toBe(200)
  return Number(member(reply.body, 'Revision'))
}
const rollBack = (revision: number, plan = '') =>
  world.admin(`${PATH}/rollback${plan}?revision=${revision}`)
const removeToken = () => world.succeed('DELETE /tsswarm/v1/tokens/ci')
const routed = (stack: string, route: string): object => ({
  ...specOf(stack, 'web'),
  Labels: { ...inStack(stack, 'web').Labels, 'tsswarm.route': `${route}:80` },
})

function handle(body: WriteRequest['body'], author?: string): Handled {
  const view = world.backend.store.view()
  return handleWrite(view, { caller: emptyCaller, body }, { ...newPlanContext(view, 0), author })
}

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  ci = await world.asNew({ ...TOKEN, Grants: ['host-path', 'git-server'] })
})

describe("a token's revision", () => {
  test('returns while the token has its grant, and then stays its own', async () => {
    const first = await deploy(ci, MOUNT)
    await deploy(world.admin, PLAIN)
    const again = Number(member((await rollBack(first)).body, 'Revision'))
    await deploy(world.admin, PLAIN)
    await removeToken()

    for (const revision of [first, again])
      expect((await rollBack(revision)).text).toMatch(/from token ci.*host-path=.*stack deploy/)
    expect(member((await rollBack(first, '/plan')).body, 'Refusal')).toContain('from token ci')
    const root = await world.asNew({ Role: 'admin' })
    const reply = await world.update(root, '/services/shop_web', PLAIN, '&rollback=previous')
    expect(reply.text).toContain('from token ci')
  })

  test('is taken over by an administrator who deploys its settings', async () => {
    await deploy(ci, MOUNT)
    await deploy(world.admin, PLAIN)
    await removeToken()
    const own = await deploy(world.admin, MOUNT)
    await deploy(world.admin, PLAIN)

    expect((await rollBack(own)).status).toBe(200)
  })

  test('stays its own if an administrator only scales it outside of a deployment', async () => {
    await world.update(ci, '/services/shop_web', MOUNT)
    await world.update(world.admin, '/services/shop_web', {
      ...MOUNT,
      Mode: { Replicated: { Replicas: 2 } },
    })
    const newest = await deploy(world.admin, PLAIN)
    await removeToken()

    expect((await rollBack(newest - 1)).text).toContain('from token ci')
  })

  test("needs no grant if it only scales and routes an administrator's service", async () => {
    await deploy(world.admin, MOUNT)
    const Labels = member(routed('shop', 'shop.test'), 'Labels')
    const scaled = await deploy(ci, { ...MOUNT, Labels, Mode: { Replicated: { Replicas: 2 } } })
    await deploy(world.admin, PLAIN)
    await removeToken()

    expect((await rollBack(scaled)).status).toBe(200)
  })

  test('brings no route to a host that another stack has got since', async () => {
    const first = await deploy(ci, routed('shop', 'our.test/login'))
    await deploy(ci, PLAIN)
    await deploy(world.admin, routed('blog', 'our.test'), 'blog')

    expect((await rollBack(first)).text).toMatch(/from token ci.*may not add route/)
  })

  test('returns while its successor has not worked, and whenever the managers undo that', async () => {
    const revision = await deploy(ci, MOUNT)
    await removeToken()
    const Spec = JSON.parse(JSON.stringify(specOf('shop', 'web', { Image: 'web:2' })))
    const stackDeploy = readDeployment(world.backend.store.view(), 'shop', { Services: [{ Spec }] })
    world.backend.commit(handle({ kind: 'stackDeploy', stackDeploy }).changes)
    const stackRollback = { ...emptyStackRollback, name: 'shop', revision }
    expect(() => handle({ kind: 'stackRollback', stackRollback })).not.toThrow()

    world.backend.play()
    expect(() => handle({ kind: 'stackRollback', stackRollback })).toThrow('from token ci')
    expect(() => handle({ kind: 'stackRollback', stackRollback }, MANAGERS)).not.toThrow()
  })
})

test("a token's waiting route does not start on a host that another stack has got since", async () => {
  const wiki = await world.asNew({ Name: 'wiki', Role: 'deploy', Stacks: ['wiki'] })
  const RouteEdit = { Add: [{ Service: 'web', Route: 'our.test/login:80' }] }
  await wiki('POST /tsswarm/v1/stacks/wiki/routes', RouteEdit)
  await deploy(world.admin, routed('blog', 'our.test'), 'blog')
  const Services = [{ Spec: specOf('wiki', 'web') }]

  const refused = await world.admin('POST /tsswarm/v1/stacks/wiki', { Services })

  expect(refused.text).toMatch(/route our.test\/login from token wiki.*--route/)
  await world.succeed('POST /tsswarm/v1/stacks/wiki', { Services, RouteEdit })
})

test("a token's settings for Git keep its rights after an administrator resumes them", async () => {
  const settings = { Repository: 'https://git.test/shop.git', Branch: 'main' }
  const deployCommit = (): unknown => {
    for (const branch of world.backend.store.view().branches.list()) {
      const object = { ...branch, commits: [{ ...emptyCommitRun, id: 'run' }] }
      world.backend.commit([{ kind: 'update', table: 'branches', object }])
    }
    const body = { Services: [{ Spec: JSON.parse(JSON.stringify(MOUNT)) }] }
    const stackDeploy = {
      ...readDeployment(world.backend.store.view(), 'shop', body),
      commitRunId: 'run',
    }
    return handle({ kind: 'stackDeploy', stackDeploy })
  }
  expect((await ci(`${PATH}/follow`, settings)).status).toBe(204)
  await removeToken()
  await world.succeed(`${PATH}/follow/resume`)

  expect(deployCommit).toThrow(/settings for Git of stack shop are from token ci.*host-path/)
  await world.succeed(`${PATH}/follow`, settings)
  expect(deployCommit).not.toThrow()
})
