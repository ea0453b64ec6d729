/** Restores a swarm with tokens, and tests what their holders and the administrator see. */
import { expect, onTestFinished, test } from 'vitest'
import { node } from '../../test/build.ts'
import { CliSwarm, runCli } from '../../test/cli-world.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'
import { newFacts } from '../problems/facts.ts'
import { findProblems } from '../problems/sources.ts'
import { forecastRestore } from './forecast.ts'
import { sortOldNodes } from './old-nodes.ts'
import { listRestoreChanges } from './restored-state.ts'

function restore({ backend }: TokenWorld) {
  const [view, host, wallMs] = [backend.store.view(), node({ id: 'new' }), Date.now()]
  const old = sortOldNodes(view, host, ['*'])
  const forecast = forecastRestore(view, { host, old, wallMs, missingImages: [] })
  backend.commit(listRestoreChanges(view, host, old, wallMs))
  return forecast
}

test('tokens wait after a restore, until an administrator resumes them', async () => {
  const world = new TokenWorld()
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'own', Permissions: ['service:read'] })
  const ci = await world.asNew({ Name: 'ci', Role: 'own', Stacks: ['shop'], Grants: ['network=n'] })
  const stolen = await world.asNew({ Name: 'stolen', Role: 'admin' })
  const cli = await CliSwarm.start(world.backend)
  onTestFinished(() => cli.close())
  const run = (line: string) => runCli(cli.host, line.split(' '))
  const listProblems = () =>
    findProblems(newFacts(world.backend.store.view(), 0)).filter(({ key }) => key === 'tokens')

  expect(restore(world).tokens.map(({ name, text }) => `${name}: ${text}`)).toEqual([
    'ci: is paused, and has the role own (service:read), stack shop, grant network=n',
    'stolen: is paused, and has the role admin',
  ])
  expect(await stolen('POST /tsswarm/v1/tokens/stolen/resume')).toMatchObject({
    status: 401,
    text: expect.stringMatching(/was restored.*tsswarm token resume stolen/),
  })
  expect(world.audited.at(-1)?.Reason).toContain('token stolen is paused')
  expect((await run('token ls')).out).toMatch(/^ci .* paused$/m)
  expect(listProblems()).toMatchObject([{ title: expect.stringContaining('ci, stolen') }])

  await run('token update ci --max-tasks 5')
  expect((await ci('GET /services')).status).toBe(401)
  expect((await run('token resume')).code).toBe(125)
  expect((await run('token resume ci')).out).toBe('ci\n')
  expect([(await ci('GET /services')).status, (await stolen('GET /info')).status]).toEqual([
    200, 401,
  ])
  expect((await run('token resume --all')).out).toBe('stolen\n')
  expect(listProblems()).toEqual([])
})

test("an administrator can deploy a stack that has a paused token's variables", async () => {
  const world = new TokenWorld()
  const ci = await world.asNew({ Name: 'ci', Role: 'deploy', Grants: ['host-path=/srv'] })
  await ci('POST /tsswarm/v1/stacks/shop/env', { Text: 'A=b\n' })
  restore(world)
  const deploy = (container: object) =>
    world.admin('POST /tsswarm/v1/stacks/shop', {
      Services: [{ Spec: specOf('shop', 'web', container) }],
      EnvRevision: 1,
    })

  expect((await deploy({})).status).toBe(200)
  expect(await deploy({ Mounts: [{ Type: 'bind', Source: '/srv', Target: '/d' }] })).toMatchObject({
    status: 403,
    text: expect.stringContaining('tsswarm token resume ci'),
  })
})
