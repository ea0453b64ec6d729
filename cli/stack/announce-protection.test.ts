/** Tests the table with which `stack deploy` and `doctor` end, and the wait before it. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { at, listAt, parseJson } from '../../lib/json/json.ts'
import type { ProtectionJson } from '../../rules/api/protection.ts'
import { TestBackend } from '../../test/backend.ts'
import { service } from '../../test/build.ts'
import { CliSwarm, runCli, ScriptedDaemon, type Told } from '../../test/cli-world.ts'
import {
  host,
  IN_PRODUCTION,
  PLAIN,
  SAFE,
  type Shop,
  shopWorld,
} from '../../test/survival-world.ts'

const FILE = `services:
  web: { image: nginx, ports: ["8080:80"], depends_on: [a-database-with-a-very-long-name] }
  a-database-with-a-very-long-name:
    { image: postgres, ports: ["81:81"], volumes: [data:/d], x-tsswarm: { routes: ["a.test:81"] } }
volumes: { data: }
`

function toDeploy(...flags: readonly string[]): readonly string[] {
  const folder = mkdtempSync(join(tmpdir(), 'protection-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'compose.yaml')
  writeFileSync(file, FILE)
  return ['stack', 'deploy', '--resolve-image', 'never', '-f', file, ...flags, 'app']
}

async function start(shop: Shop = {}): Promise<CliSwarm> {
  const { services = [], ...world } = shopWorld(shop)
  const other = service({
    id: 'blog',
    spec: { mode: { kind: 'replicated', replicated: { replicas: 0 } } },
  })
  const swarm = await CliSwarm.start(new TestBackend({ ...world, services: [...services, other] }))
  onTestFinished(() => swarm.close())
  return swarm
}

test('a deployment ends with the table of its stack, on stderr and within 100 columns', async () => {
  const swarm = await start()

  const { code, out, err } = await runCli(swarm.host, toDeploy())

  const lines = err.slice(err.indexOf('SERVICE')).split('\n')
  expect([code, out.includes('SERVICE'), err.includes('shop_db')]).toEqual([0, false, false])
  expect(err).toMatch(/^app_web +no: needs/m)
  expect(err).toContain('\n      tsswarm volume update app_data --mirrors 1\n')
  expect(err).toContain('and in the Compose file, services.a-database')
  expect(lines.filter((line) => line.length > 100)).toEqual([])
  expect((await runCli(swarm.host, toDeploy('--quiet'))).err).not.toContain('SERVICE')
})

test('with --json, a deployment prints one object, which has the table', async () => {
  const swarm = await start()

  const reply = parseJson((await swarm.run(...toDeploy('--json'))).out)

  expect([at(reply, 'Revision'), listAt(reply, 'Protection', 'Services').length]).toEqual([1, 2])
})

const ROW = { ID: 'a', Name: 'app_a', Stack: 'app', Loss: '', Backups: '', Open: [] }
const WAITING: ProtectionJson = {
  Production: true,
  Services: [{ ...ROW, Survives: 'pending', Survival: 'being set up', Loses: 'all' }],
  Omitted: 0,
  Weaknesses: [],
  Pending: ['the mirror of volume d'],
  Notes: [],
}
const SETTLED: ProtectionJson = {
  ...WAITING,
  Services: [{ ...ROW, Survives: 'yes', Survival: 'yes, mirror takes over', Loses: 'nothing' }],
  Pending: [],
}

test.each<[string, (asked: number) => Told, readonly string[], number, RegExp]>([
  [
    'until it is settled',
    (n) => ({ body: n < 4 ? WAITING : SETTLED }),
    [],
    4,
    /^waiting.*takes over/s,
  ],
  [
    'two minutes at most',
    () => ({ body: WAITING }),
    [],
    121,
    /Being set up: the mirror of volume d/,
  ],
  ['no longer than --timeout', () => ({ body: WAITING }), ['--timeout', '5s'], 6, /Being set up/],
  ['not with --detach', () => ({ body: WAITING }), ['--detach'], 1, /^\nSERVICE/],
  ['without mirrors too', () => ({ body: { ...WAITING, Production: false } }), [], 121, /^waiting/],
  ['not without the right', () => ({ status: 403 }), [], 1, /^$/],
])('a deployment waits for its protection: %s', async (_, answer, flags, reads, ending) => {
  let asked = 0
  const daemon = await ScriptedDaemon.start(({ call }) =>
    call.includes('/protection')
      ? answer(++asked)
      : call === 'POST /tsswarm/v1/stacks/app'
        ? { body: { Name: 'app', Revision: 1, Changes: [] } }
        : { status: call.endsWith('/settings') ? 403 : 404 },
  )
  onTestFinished(() => daemon.close())

  const { code, err } = await daemon.run(toDeploy(...flags))

  expect([code, asked]).toEqual([0, reads])
  expect(err).toMatch(ending)
})

test.each<[string, Shop, number, RegExp]>([
  ['without production settings', { volume: PLAIN }, 0, /no problem, but .*2 risks\n$/],
  ['with them', { volume: PLAIN, cluster: IN_PRODUCTION }, 1, /2 risks \(2 serious\)\n$/],
  ['with them and protected data', { volume: SAFE, cluster: IN_PRODUCTION }, 0, /no problem\n$/],
])('doctor shows the table %s', async (_, shop, exitCode, end) => {
  const swarm = await start(shop)
  // The simulated nodes answer no examination, which would be a problem by itself.
  const healthy = Buffer.from('{"Nodes":[{"ID":"h1","Name":"h1","Role":"manager"}]}\n')
  const [report] = listAt(await swarm.json('doctor'))
  const volumes = await swarm.json('volume', 'status')
  const daemon = await ScriptedDaemon.start(({ call }) => {
    if (call.includes('/examine')) return { body: healthy }
    return { body: call.includes('/volumes') ? volumes : at(report, 'Protection') }
  })
  onTestFinished(() => daemon.close())

  const { code, out } = await daemon.run(['doctor'])

  expect(out).toMatch(end)
  expect(code, out).toBe(exitCode)
  expect(out).toMatch(/^SERVICE .*^shop_db /ms)
  expect(out).not.toContain('If the home dies')
  expect(listAt(report, 'Protection', 'Services')).toHaveLength(2)
})

test('doctor prints the worst of many services', async () => {
  const others = Array.from({ length: 50 }, (_, at) => ({ key: `a${at}` }))
  const swarm = await start({ volume: PLAIN, others })

  expect((await swarm.run('doctor')).out).toMatch(/^SERVICE.*\nshop_db (?:.*\n)+32 more services/m)
})

test('a token for one stack sees only its services, and nothing of the backups of the swarm', async () => {
  const swarm = await start({ volume: SAFE })
  const token = await swarm.run('token', 'create', 'ci', '--role', 'view', '--stack', 'shop')

  const { out } = await runCli(swarm.host, ['doctor'], { env: { TSSWARM_TOKEN: token.out } })

  expect(out).toMatch(/^shop_db +yes, mirror takes over/m)
  expect(out).toContain('which you may not read')
  expect(out).not.toContain('blog')
})

test.each<[string, Shop]>([
  [
    'a volume that lacks its mirror',
    { volume: { ...PLAIN, settings: SAFE.settings, hindrance: 'no node suits' } },
  ],
  [
    'no other active node',
    { nodes: [host(1), ...[2, 3].map((at) => host(at, { spec: { availability: 'drain' } }))] },
  ],
])('a pinned service with %s is not told to add a host', async (_, shop) => {
  const spec = { task: { placement: { constraints: ['node.id==h1'] } } }
  const swarm = await start({ ...shop, spec })

  const { out } = await swarm.run('doctor')

  expect(out).toContain('--constraint-rm node.id==h1 shop_db')
  expect(out).not.toContain('machine add HOST')
})
