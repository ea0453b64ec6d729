/** Tests `network_mode: service:NAME` from the Compose file to the managers. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm
beforeEach(async () => {
  swarm = await StackSwarm.start()
  await swarm.cli.run('network', 'create', '--driver', 'overlay', '--ingress', 'ingress')
})
afterEach(() => swarm.close())

const fileOf = (vpn = '', app = ''): string => `services:
  vpn: { image: x, ${vpn} }
  app: { image: x, network_mode: "service:vpn", ${app} }
  more: { image: x, network_mode: "service:app" }`
const targetOf = (key: string) => swarm.getService(key).spec?.task?.networks[0]?.target

test('the services run on one node, and an export gives the same stack', async () => {
  expect(await swarm.deploy(fileOf('', 'depends_on: [vpn]'))).toMatchObject({ code: 0 })
  swarm.cli.backend.play()

  expect(['app', 'more'].map(targetOf)).toEqual(['service:shop_vpn', 'service:shop_vpn'])
  expect(swarm.getService('app').spec?.dependencies).toMatchObject([{ restart: true }])
  expect([...swarm.view().volumes.list()].map(({ users }) => users.length)).toEqual([3])
  const { out } = await swarm.cli.run('stack', 'export', 'shop')
  expect((await swarm.deploy(out)).out).toContain('nothing has changed')
})

test('the end of the sharing loses no data', async () => {
  await swarm.deploy(fileOf())
  swarm.cli.backend.play()

  const file = 'services: { vpn: { image: x }, app: { image: x }, more: { image: x } }'

  expect(await swarm.deploy(file)).toMatchObject({ code: 0 })
})

test("a borrower of the host's network is on the host's network", async () => {
  await swarm.deploy(fileOf('network_mode: host'))

  expect(targetOf('app')).toBe('host')
})

test.each([
  ['deploy: { replicas: 2 }', '', 'give both one replica'],
  ['', 'ports: ["80:80"]', 'give them to that service'],
  ['', 'x-tsswarm: { routes: ["a.test:80"] }', 'give the route to that service'],
])('%s %s is refused', async (vpn, app, text) => {
  expect((await swarm.deploy(fileOf(vpn, app))).err).toContain(text)
})

test("a token needs the grants for the lender's networks", async () => {
  await swarm.cli.run('network', 'create', '--driver', 'overlay', 'staff')
  await swarm.deploy(
    'services: { vpn: { image: x, networks: [staff] } }\nnetworks: { staff: { external: true } }',
  )
  const token = await swarm.cli.run('token', 'create', 'ci', '--role', 'deploy', '--stack', 'shop')
  const create = (lender: string) =>
    runCli(
      swarm.cli.host,
      `service create -d --no-resolve-image --name shop_spy --label com.docker.stack.namespace=shop --network service:${lender} x`.split(
        ' ',
      ),
      { env: { TSSWARM_TOKEN: token.out } },
    )

  expect((await create('shop_vpn')).err).toContain('--grant network=staff')
  expect((await create('blog_vpn')).err).toContain('only a service of the same stack')
})
