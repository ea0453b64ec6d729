/** Deploys files with many faults, and checks that one error lists them all and nothing else. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm

beforeEach(async () => {
  swarm = await StackSwarm.start()
  const route = ['--route', 'taken.example.com:80']
  const other = ['--detach', '--no-resolve-image', '--name', 'hidden', ...route]
  await swarm.cli.run('network', 'create', '--driver', 'overlay', '--ingress', 'ingress')
  const created = await swarm.cli.run(
    'service',
    'create',
    ...other,
    '-p',
    '81:1',
    '-p',
    '82:2',
    'a',
  )
  expect(created).toMatchObject({ code: 0 })
})

afterEach(() => swarm.close())

const FAULTY = `services:
  web:
    image: web
    ports: ["81:80", "82:81"]
    networks: [edge, lan, bad]
    secrets: [key]
    x-tsswarm: { routes: ["taken.example.com:80"] }
  db:
    image: db
    stop_signal: SIGNOPE
    cap_add: [FLY]
    configs: [conf]
    networks: [bad]
    deploy: { placement: { constraints: [nonsense] } }
  job:
    image: job
    working_dir: here
networks:
  edge: { external: true }
  lan: { external: true }
  bad: { ipam: { config: [{ subnet: 10.9.0.0/24, gateway: 10.8.0.1 }] } }
secrets: { key: { external: true } }
configs: { conf: { external: true } }`

const FAULTS = [
  /network shop_bad: .*10\.8\.0\.1/,
  /secret not found: key/,
  /config not found: conf/,
  /:2: services.web: port '81' is already in use/,
  /:2: services.web: port '82' is already in use/,
  /:2: services.web: network edge not found/,
  /:2: services.web: network lan not found/,
  /:8: services.db: .*SIGNOPE/,
  /:8: services.db: .*FLY/,
  /:8: services.db: .*nonsense/,
  /:15: services.job: .*"here"/,
  /route taken.example.com.* of service shop_web/,
]

async function listFaults(command: string, file: string, token = ''): Promise<readonly string[]> {
  swarm.write({ 'compose.yaml': file })
  const { index } = swarm.view()
  const args = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml'), 'shop']
  const env = token === '' ? {} : { TSSWARM_TOKEN: token }
  const { code, out, err } = await runCli(
    swarm.cli.host,
    ['stack', ...command.split(' '), ...args],
    { env },
  )
  expect([code, out, swarm.view().index]).toEqual([1, '', index])
  return err.split('\n').filter((line) => line !== '' && !line.startsWith('note: '))
}

function expectFaults(lines: readonly string[], faults: readonly RegExp[]): void {
  const counts = faults.map((fault) => lines.filter((line) => fault.test(line)).length)
  expect([counts, lines.length], lines.join('\n')).toEqual([faults.map(() => 1), faults.length])
}

test.each(['deploy', 'plan'])('stack %s lists all refusals of the managers', async (command) => {
  expectFaults(await listFaults(command, FAULTY), FAULTS)
})

test.each(['deploy', 'plan'])(
  'stack %s also lists the grants and the quota of a token, and no hidden name',
  async (command) => {
    const limits = ['--role', 'deploy', '--stack', 'shop', '--max-tasks', '2']
    const token = await swarm.cli.run('token', 'create', 'ci', ...limits)
    expect(token).toMatchObject({ code: 0 })
    const file = FAULTY.replace('image: web', 'image: web\n    volumes: ["/etc:/e"]')
      .replace('    secrets: [key]\n', '')
      .replace('working_dir: here', 'working_dir: here\n    cap_add: [NET_ADMIN]')
    const lines = await listFaults(command, file, token.out.trim())

    expectFaults(lines, [
      ...FAULTS.toSpliced(1, 1),
      /deploy service shop_web: .*--grant/,
      /deploy service shop_db: .*--grant/,
      /deploy service shop_job: .*--grant/,
      /has a quota of/,
    ])
    expect(lines.join()).not.toContain('hidden')
  },
)

test('a long list ends with the number of the other faults', async () => {
  const services = Array.from({ length: 80 }, (_, at) => `  s${at}: { image: a, working_dir: x }`)
  const lines = await listFaults('deploy', `services:\n${services.join('\n')}`)

  expect([lines.length, lines.at(-1)]).toEqual([51, 'and 30 more'])
})

test('a port or a route that is taken is one fault of each later service', async () => {
  const file = `services:
  a: &a { image: a, ports: ["90:1"], x-tsswarm: { routes: ["a.example.com:80"] } }
  b: *a
  c: { image: c, ports: ["90:1"] }`

  expectFaults(await listFaults('deploy', file), [
    /\.b: port '90'/,
    /\.c: port '90'/,
    /route a.example.com/,
  ])
})

const MIXED = `services:
  web:
    image: web
    ports: ["81:80"]
    colour: red
    environment: ["A=\${UNSET:?}"]
    configs: [page]
    networks: [edge, odd]
    volumes: ["data:/data"]
  db:
    image: db
    deploy: { mode: sideways }
    secrets: [key]
networks: { edge: { external: true }, odd: { drivr: x } }
volumes: { data: { nme: x } }
secrets: { key: { external: true } }
configs: { page: { file: missing.html } }`

const MIXED_FAULTS = [
  /unknown key "colour"/,
  /required variable UNSET/,
  /"sideways" is not a mode/,
  /unknown key "drivr"/,
  /unknown key "nme"/,
  /configs.page/,
  /:2: services.web: port '81' is already in use/,
  /:2: services.web: network edge not found/,
]

test.each(['deploy', 'plan'])('stack %s lists the faults of all stages', async (command) => {
  const more =
    '    env_file: a.env\n  app:\n    build: nowhere\n    volumes: ["./a.conf:/a.conf:ro"]\n'

  expectFaults(await listFaults(command, MIXED.replace('  db:\n', `${more}  db:\n`)), [
    ...MIXED_FAULTS,
    /there is no file .*a\.env/,
    /there is no folder .*nowhere/,
    /a\.conf.* does not exist/,
  ])
})

test.each(['deploy', 'plan'])("the editor's %s lists the faults of all stages", async (action) => {
  const reply = await swarm.postAsDocker(`/tsswarm/v1/stacks/shop/file/${action}`, { File: MIXED })

  expectFaults(String(Object(reply).message).split('\n'), MIXED_FAULTS)
})

test('a stack that the managers refuse is not built', async () => {
  swarm.write({ 'app/Dockerfile': 'FROM scratch' })
  const file = 'services:\n  app: { build: app, ports: ["81:1"], working_dir: x }'

  expectFaults(await listFaults('deploy', file), [/port '81'/, /working directory/])
})

test('a service that is refused as a whole hides no later fault of the others', async () => {
  const file = `services:
  web: { image: web, depends_on: [db], ports: ["81:80"], volumes: ["./none.conf:/a.conf:ro"] }
  db: { imgae: db }`

  expectFaults(await listFaults('deploy', file), [
    /services.db: unknown key "imgae"/,
    /services.db: the service needs an image/,
    /none.conf/,
    /port '81' is already in use/,
  ])
})

const ROUTES = '--route wbe=a.example.com --route bd=b.example.com --route web=taken.example.com:80'
const ROUTE_FAULTS = [/has no service wbe/, /has no service bd/, /route taken.example.com/]

test.each([
  ['', []],
  ['working_dir: here', [/working directory/]],
  ['colour: red', [/unknown key "colour"/]],
])('the faults of --route are listed with those of a file with "%s"', async (key, faults) => {
  const file = `services:\n  web: { image: web }\n  db: { image: db, ${key} }`

  expectFaults(await listFaults(`deploy ${ROUTES}`, file), [...ROUTE_FAULTS, ...faults])
})

test('a route that the managers cannot read is listed with the other faults', async () => {
  const file = 'services:\n  web: { image: web, working_dir: here }'

  expectFaults(await listFaults('deploy --route web=a.example.com:80,colour=red', file), [
    /colour/,
    /working directory/,
  ])
})

test('the route of a service that is refused as a whole is no fault', async () => {
  const file = 'services:\n  web: 5\n  db: { image: db }'

  expectFaults(await listFaults('deploy --route web=a.example.com:80', file), [/services.web/])
})
