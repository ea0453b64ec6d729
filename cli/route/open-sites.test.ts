/** Tests that no command opens a site with a login, or closes it, without saying so. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { CliResult } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const STAFF = 'staff=login=auth_proxy:80/'
const PREVIEW = ['--expires', '30d', '--route', 'web=pr.test']

let swarm: StackSwarm

beforeEach(async () => {
  swarm = await StackSwarm.start()
  await run('network create --ingress ingress')
  await deploy('auth', `proxy: ${routed('auth.test:80')}`)
  await run(`route update --middleware-add ${STAFF}`)
})

afterEach(() => swarm.close())

function routed(route: string, more = ''): string {
  return `{ image: "web:1", x-tsswarm: { routes: ["${route}"] }, ${more} }`
}

function deploy(stack: string, services: string, ...flags: readonly string[]): Promise<CliResult> {
  swarm.write({ 'compose.yaml': `services: { ${services} }` })
  const usual = ['-d', '--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]
  return swarm.cli.run('stack', 'deploy', ...usual, ...flags, stack)
}

function run(command: string): Promise<CliResult> {
  return swarm.cli.run(...command.split(' '))
}

test('a manual rollback warns of the login that it drops', async () => {
  await deploy('shop', `web: ${routed('a.test:80')}`)
  await deploy('shop', `web: ${routed('a.test:80,use=staff')}`)

  const { err } = await run('stack rollback -d --revision 1 shop')

  expect(err).toMatch(/route a.test loses login, .* add that to the route again/)
})

test('a middleware keeps its login while a route depends on it', async () => {
  await deploy('shop', `web: ${routed('a.test:80,use=staff')}`)

  const refused = await run('route update --middleware-add staff=compress')

  expect([refused.code, refused.err]).toEqual([1, expect.stringContaining('a.test would lose')])
  expect((await run(`route update --middleware-add ${STAFF},compress`)).code).toBe(0)
  await deploy('shop', `web: ${routed('a.test:80')}`)
  expect((await run('route update --middleware-add staff=compress')).code).toBe(0)
})

test('a middleware that loses another guard gets a warning', async () => {
  await run('route update --middleware-add office=allow=192.0.2.0/24')

  const { code, err } = await run('route update --middleware-add office=compress')

  expect([code, err]).toEqual([0, expect.stringContaining('middleware office loses allow')])
})

const RULE = 'traefik.enable=true, "traefik.http.routers.w.rule=Host(`w.test`)"'
const USE = 'traefik.http.routers.w.middlewares'

test("--traefik refuses middlewares that only the container's labels ask for", async () => {
  const web = (labels: string) =>
    `web: { image: "web:1", labels: [${USE}=staff], deploy: { labels: [${labels}] } }`

  expect((await deploy('shop', web(RULE), '--traefik')).err).toContain(`label ${USE} on its`)
  expect((await deploy('shop', web(`${RULE}, ${USE}=staff`), '--traefik')).code).toBe(0)
})

test('the refusal of a forwardauth of another service has the command that defines it', async () => {
  const define = 'traefik.http.middlewares.sso.forwardauth'
  const gate = `gate: { image: "web:1", deploy: { labels: [traefik.enable=true, "${define}.address=http://gate:81/ask?a&b", ${define}.authResponseHeaders=X-User] } }`
  const web = `web: { image: "web:1", deploy: { labels: [${RULE}, ${USE}=sso] } }`
  const advice = (stack: string) =>
    `--middleware-add 'sso=login=${stack}_gate:81/ask?a&b,login-header=X-User'`

  expect((await deploy('shop', `${gate}, ${web}`, '--traefik')).err).toContain(advice('shop'))
  await deploy('tiny', gate)
  expect((await deploy('shop', web, '--traefik')).err).toContain(advice('tiny'))
})

test.each(['stack keep pr-1', 'service update -d --label-rm com.docker.stack.namespace pr-1_web'])(
  '"%s" warns that the login of previews ends',
  async (command) => {
    await run('route update --preview-login auth_proxy:80/')
    await deploy('pr-1', `web: ${routed('a.test:80')}`, ...PREVIEW)

    expect((await run(command)).err).toContain('route pr.test loses login')
  },
)

test("a preview says that its stored route lacks the new login of the file's route", async () => {
  const web = `web: ${routed('a.test:80,use=staff')}`
  await deploy('shop', web)
  await deploy('pr-1', `web: ${routed('a.test:80')}`, ...PREVIEW)

  expect((await deploy('pr-1', web)).err).toMatch(/pr.test of pr-1_web opens.*--preview-login/)
  await run('route update --preview-login auth_proxy:80/')
  expect((await deploy('pr-1', web)).err).not.toContain('opens')
})

test.each(['stack rm auth', 'service rm auth_proxy'])(
  '"%s" names the sites that lose their login service',
  async (command) => {
    await deploy('shop', `web: ${routed('a.test:80,use=staff')}`)

    expect((await run(command)).err).toContain('the visitors of a.test get 503')
  },
)

test.each([
  'route update --preview-login proxy:80/',
  'route update --middleware-add other=login=proxy:80/',
  'service create -d --no-resolve-image --name wiki --route a.test:80,login=proxy:80/ web:1',
])('"%s" suggests the full name, and so does route ls', async (command) => {
  expect((await run(command)).err).toContain('did you mean auth_proxy?')
  expect((await run('route ls')).err).toContain('did you mean auth_proxy?')
})

test('a published port beside a login gets a warning', async () => {
  const web = (ports: string) => `web: ${routed('a.test:80,use=staff', `ports: ["${ports}"]`)}`

  expect((await deploy('shop', web('8080:80'))).err).toContain('also publishes its port 80')
  expect((await deploy('shop', web('8080:81'))).err).not.toContain('also publishes')
})

test('the table of protection marks a site with a login', async () => {
  const services = `web: ${routed('a.test:80,use=staff')}, blog: ${routed('b.test:80')}`

  const { out } = await deploy('shop', services, '--json')

  expect(out).toContain('"Open":["a.test (login)"]')
  expect(out).toContain('"Open":["b.test"]')
})
