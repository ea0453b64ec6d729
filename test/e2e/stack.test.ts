/**
 * Tests `tsswarm stack deploy` with real containers on three hosts. Covers a development project
 * that also runs with `docker-compose up`, and the exit codes and messages that CI jobs rely on.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { existsSync, mkdirSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const REGISTRY_PORT = 5_000
const run = promisify(execFile)

/**
 * A Compose fragment that keeps the tests short: containers stop without a grace period, and
 * updates are monitored for only one second.
 */
const QUICK = `x-quick: &quick
  stop_grace_period: 0s
  deploy: &brief { update_config: { monitor: 1s }, rollback_config: { monitor: 1s } }`

/**
 * The files of a sample Compose project. Each run of the `migrate` service adds a row to `db`. The
 * `web` service shows these rows and its own settings.
 */
const PROJECT = {
  '.env': 'GREETING=hello\nPORT=8083\n',
  'password.txt': 'one',
  'docker-compose.yml': `${QUICK}
services:
  db:
    <<: *quick
    build: ./db
    volumes: [data:/data]
    healthcheck: { test: "wget -qO- 127.0.0.1/cgi-bin/sql", interval: 500ms, retries: 100 }
    deploy: { <<: *brief, placement: { constraints: [node.hostname==h2] } }
  migrate:
    build: ./app
    command: sh -c 'wget -qO- db/cgi-bin/sql?$$(cat /version) && ! grep broken /version'
    depends_on: { db: { condition: service_healthy } }
  web:
    <<: *quick
    build: ./app
    environment: { GREETING: "\${GREETING}" }
    secrets: [password]
    ports: ["127.0.0.1:\${PORT}:80"]
    depends_on: { migrate: { condition: service_completed_successfully } }
  debug: { image: "${IMAGE}", profiles: [debug] }
volumes: { data: }
secrets: { password: { file: ./password.txt } }
`,
  'db/Dockerfile': `FROM ${IMAGE}\nCOPY sql /www/cgi-bin/\nCMD sleep 1 && httpd -f -h /www\n`,
  'db/sql': '#!/bin/sh\necho; echo $QUERY_STRING >>/data/rows; echo $(cat /data/rows)\n',
  'app/Dockerfile': `FROM ${IMAGE}\nCOPY version start /\nCMD ["/start"]\n`,
  'app/version': 'v1',
  'app/start': `#!/bin/sh
rows=$(wget -qO- db/cgi-bin/sql)
echo "$GREETING $(cat /version), password $(cat /run/secrets/password), rows $rows" >/www/index.html
exec httpd -f -h /www
`,
}

let cluster: Cluster
let registry: ChildProcess | undefined

beforeAll(async () => {
  const flags = ['--insecure-registry', '198.18.0.0/15']
  cluster = await openCluster(66, { hosts: 3, managers: 3, flags })
})

afterAll(() => {
  registry?.kill('SIGKILL')
  cluster?.close()
})

/** Writes files into a project's directory and returns the directory. */
function write(project: string, files: Readonly<Record<string, string>>): string {
  const folder = join(cluster.state.place.folder, project)
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), text, { mode: 0o755 })
  }
  return folder
}

/** Runs `stack deploy` or `stack plan` for a project. Returns the exit code and all output. */
async function stack(
  command: 'deploy' | 'plan',
  project: string,
  host: Host = cluster.host(1),
): Promise<readonly [number, string]> {
  const file = join(cluster.state.place.folder, project, 'docker-compose.yml')
  const { exitCode, stdout, stderr } = await tsswarm(host, ['stack', command, '--file', file])
  return [exitCode, stdout + stderr]
}

const containing = (text: string): unknown => expect.stringContaining(text)

/**
 * Fetches a URL by running curl in the host's network namespace, as a local program would. Returns
 * an empty string if no server answers.
 */
async function fetchOn(host: Host, address: string): Promise<string> {
  const args = [
    `--net=/run/netns/${host.netns}`,
    'curl',
    '-s',
    '--noproxy',
    '*',
    '-m',
    '3',
    address,
  ]
  const { stdout } = await run('nsenter', args).catch(() => ({ stdout: '' }))
  return stdout.trim()
}

async function expectPage(hosts: readonly Host[], address: string, page: string): Promise<void> {
  for (const host of hosts) await expect.poll(() => fetchOn(host, address)).toBe(page)
}

describe('a development project', () => {
  const ADDRESS = '127.0.0.1:8083'
  const PAGE = 'hello v1, password one, rows v1'

  test('runs with docker-compose on one host', async () => {
    const host = cluster.host(1)
    const DOCKER_HOST = `unix://${host.socket}`
    const env = { ...process.env, DOCKER_HOST, COMPOSE_DOCKER_CLI_BUILD: '0' }
    const options = { cwd: write('shop', PROJECT), env }
    await run('docker-compose', ['-p', 'laptop', 'up', '-d'], options)
    await expectPage([host], ADDRESS, PAGE)
    await run('docker-compose', ['-p', 'laptop', 'down', '-v', '-t', '0'], options)
  })

  test('runs as a stack on three hosts, and its port is closed to other hosts', async () => {
    const [first, second] = [cluster.host(1), cluster.host(2)]
    expect(await stack('plan', 'shop')).toEqual([2, containing('+ image shop-web (builds ')])
    expect(await stack('deploy', 'shop')).toEqual([0, containing('stack shop: revision 1')])

    await expectPage(cluster.hosts, ADDRESS, PAGE)
    expect(await fetchOn(second, `${first.address}:8083`)).toBe('')
    expect(await mustTsswarm(first, 'stack', 'services', 'shop')).not.toContain('debug')
  })

  test('is not changed by a new checkout, on a manager without a build cache', async () => {
    utimesSync(join(cluster.state.place.folder, 'shop/app/version'), 1, 1)
    const result = await stack('deploy', 'shop', cluster.host(2))

    expect(result).toEqual([0, containing('nothing has changed')])
  })

  test('gets a new image after its migration, and a new secret', async () => {
    write('shop', { 'app/version': 'v2', 'password.txt': 'two' })
    expect(await stack('plan', 'shop')).toEqual([2, containing('shop_web (restarts 1 task)')])
    expect(await stack('deploy', 'shop')).toEqual([0, containing('migrate: 1 out of 1 complete')])

    await expectPage([cluster.host(1)], ADDRESS, 'hello v2, password two, rows v1 v2')
  })

  test('is rolled back if a migration fails, and returns to its first image and secret', async () => {
    const host = cluster.host(1)
    write('shop', { 'app/version': 'broken' })
    const [exitCode, output] = await stack('deploy', 'shop')
    expect([exitCode, output]).toEqual([1, containing('shop_migrate | v1 v2 broken')])
    expect(output).toContain('revision 2 was restored')
    await expectPage([host], ADDRESS, 'hello v2, password two, rows v1 v2')

    await mustTsswarm(host, 'stack', 'rollback', '--revision', '1', 'shop')
    await expectPage([host], ADDRESS, 'hello v1, password one, rows v1 v2 broken')
    await mustTsswarm(host, 'stack', 'rm', 'shop')
  })
})

test('a deployment replaces configs and secrets, creates folders, and accepts one-off services', async () => {
  const first = cluster.host(1)
  const missing = join(cluster.state.place.folder, 'not-yet')
  const cwd = write('files', {
    'page.txt': 'one',
    'key.txt': 'one',
    'docker-compose.yml': `${QUICK}
include: [once.yml]
services:
  web:
    <<: *quick
    image: ${IMAGE}
    ports: ["8084:80"]
    tmpfs: /scratch:uid=1009,gid=7
    container_name: front.shop
    shm_size: 5m
    configs: [{ source: page, target: /www/about.html }]
    secrets: [key]
    volumes: [{ type: bind, source: ${missing}, target: /d, bind: { create_host_path: true } }]
  sealed: { <<: *quick, image: ${IMAGE}, network_mode: none }
  setup: { <<: *quick, image: ${IMAGE}, command: "true" }
configs: { page: { file: ./page.txt } }
secrets: { key: { file: ./key.txt, name: key } }
`,
    'once.yml': `${QUICK}\nservices: { once: { <<: *quick, image: "${IMAGE}", command: "true", restart: "no" } }`,
  })
  await mustTsswarm(first, 'secret', 'create', 'key', join(cwd, 'key.txt'))
  const other = ['--name', 'other', '--secret', 'key', '--stop-grace-period', '0s']
  await mustTsswarm(
    first,
    'service',
    'create',
    '--detach',
    '--update-monitor',
    '1s',
    ...other,
    IMAGE,
  )
  expect(await stack('deploy', 'files')).toEqual([0, containing('files_once: converged')])
  const inside = (task: string, script: string): Promise<string> =>
    mustTsswarm(first, 'task', 'exec', task, 'sh', '-c', script)
  expect(await inside('files_web.1', 'cat /proc/mounts')).toMatch(/\/scratch tmpfs.*uid=1009,gid=7/)
  await expect.poll(() => inside('files_web.1', 'wget -qO- front.shop/about.html')).toBe('one')
  expect(await inside('files_web.1', 'grep /dev/shm /proc/mounts')).toContain('size=5120k')
  expect(existsSync(missing)).toBe(true)
  expect(await inside('files_sealed.1', 'grep -o "eth.*:\\|lo:" /proc/net/dev')).toBe('lo:\n')

  write('files', { 'page.txt': 'two', 'key.txt': 'two' })
  expect(await stack('deploy', 'files')).toEqual([0, containing('service other: updated')])
  await expectPage([first], `${first.address}:8084/about.html`, 'two')
  for (const task of ['files_web.1', 'other.1'])
    expect(await inside(task, 'cat /run/secrets/key')).toBe('two')
  const runs = await mustTsswarm(first, 'service', 'ps', '--quiet', 'files_setup')
  expect(runs.trim().split('\n')).toHaveLength(1)
})

test('mounted files of the project reach another node, and a built VOLUME is kept', async () => {
  write('sent', {
    'site/run': '#!/bin/sh\necho ran\n',
    'site/sub/empty': '',
    'app.conf': 'one',
    'docker-compose.yml': `${QUICK}
services:
  web:
    <<: *quick
    build: { context: ., dockerfile_inline: "FROM ${IMAGE}\\nCOPY app.conf /site/old\\nVOLUME /kept" }
    volumes: ["./site:/site:ro", ./app.conf:/etc/app.conf, state:/site/state]
    deploy: { <<: *brief, placement: { constraints: [node.hostname==h2] } }
volumes: { state: }
`,
  })
  const [exitCode, output] = await stack('deploy', 'sent')
  const script = '/site/run; cat /etc/app.conf /site/sub/empty; echo; ls /site; touch /site/state/a'

  expect(exitCode).toBe(0)
  expect(output).toContain('note: volume sent_state lives on h2')
  expect(
    await mustTsswarm(cluster.host(1), 'task', 'exec', 'sent_web.1', 'sh', '-ec', script),
  ).toBe('ran\none\nrun\nstate\nsub\n')
  await mustTsswarm(cluster.host(1), 'task', 'exec', 'sent_web.1', 'touch', '/kept/row')
  await mustTsswarm(cluster.host(1), 'service', 'update', '--force', 'sent_web')
  expect(await mustTsswarm(cluster.host(1), 'task', 'exec', 'sent_web.1', 'ls', '/kept')).toBe(
    'row\n',
  )
})

test('an image with a registry is pushed, and a rollback of its update fails the deployment', async () => {
  const first = cluster.host(1)
  const address = `${first.address}:${REGISTRY_PORT}`
  const fileOf = (check: string): Readonly<Record<string, string>> => ({
    'docker-compose.yml': `services:
  web:
    image: ${address}/web:1
    build: { context: ., dockerfile_inline: "FROM ${IMAGE}\\nVOLUME /v\\nCMD echo starting; sleep 1000" }
    stop_grace_period: 0s
    healthcheck: { test: "${check}", interval: 500ms, retries: 2, start_period: 100ms }
    deploy:
      placement: { constraints: [node.hostname==h3] }
      update_config: { order: start-first, failure_action: rollback, monitor: 1s }
      rollback_config: { monitor: 1s }
`,
  })
  const storage = join(cluster.state.place.folder, 'registry')
  const config = `{ version: 0.1, storage: { filesystem: { rootdirectory: ${storage} } }, http: { addr: "${address}" } }`
  const serve = ['docker-registry', 'serve', join(write('registry', { config }), 'config')]
  registry = spawn('nsenter', [`--net=/run/netns/${first.netns}`, ...serve], { stdio: 'ignore' })
  await waitFor(
    'the registry',
    WAIT_MS,
    async () => (await fetchOn(first, `${address}/v2/`)) || undefined,
  )

  await mustTsswarm(first, 'registry', 'login', '-u', 'ci', '-p', 'any', address)
  write('pushed', fileOf('true'))
  expect(await stack('deploy', 'pushed')).toEqual([0, containing('pushing')])
  expect(await fetchOn(first, `${address}/v2/web/tags/list`)).toContain('"tags":["1"]')
  // This manager has neither built nor pulled the image, so it must ask the registry.
  const plan = await tsswarm(cluster.host(2), [
    'service',
    'create',
    '--plan',
    '--replicas=2',
    `${address}/web:1`,
  ])
  expect(plan.stderr).toContain('loses /v, a VOLUME of its image')

  write('pushed', fileOf('echo no database; false'))
  const [exitCode, output] = await stack('deploy', 'pushed')
  expect([exitCode, output]).toEqual([1, containing('unhealthy container: no database')])
  expect(output).toContain('pushed_web | starting')
})
