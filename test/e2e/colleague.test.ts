/**
 * Two colleagues with tokens for their own stacks deploy the same file, which has builds, a large
 * folder and a data folder (docs/builds.md#builds-with-a-token). Each logs in with the commands that
 * `token create` prints: one at a TCP listener, and one at the API's host. The tests build on each other.
 */
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm, TSSWARM, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const WAIT = { timeout: 90_000, interval: 500 }
const REST = `command: sleep 1d, stop_grace_period: 0s,
    deploy: { update_config: { monitor: 1s }, resources: { limits: { memory: 32m, cpus: "0.1" } }`
const FILE = `services:
  base: { build: base, image: common, ${REST}, replicas: 0 } }
  web: { build: web, image: "${IMAGE}-web", volumes: ["./site:/www:ro", "./data:/data"], ${REST},
    placement: { constraints: [node.role == worker] } } }`
const WEB = `FROM common
RUN --mount=type=cache,target=/cache cat /who >>/cache/all && cp /cache/all /seen`

let cluster: Cluster
const logins = new Map<string, string>()

const admin = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))
const folderOf = (who: string): string => join(cluster.state.place.folder, 'people', who)

function write(who: string, files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folderOf(who), name)), { recursive: true })
    writeFileSync(join(folderOf(who), name), text)
  }
}

/** Runs a script after the colleague's login, and returns its output. It knows no other way to the swarm. */
function run(who: string, script: string): Promise<string> {
  const env = { PATH: `${dirname(TSSWARM)}:${process.env['PATH']}`, HOME: folderOf(who) }
  const text = `exec </dev/null 2>&1; mount --bind hosts /etc/hosts\n${logins.get(who)}\n${script}`
  const argv = [
    `--net=/run/netns/${cluster.host(2).netns}`,
    'unshare',
    '--mount',
    'sh',
    '-ec',
    text,
  ]
  return promisify(execFile)('nsenter', argv, { cwd: folderOf(who), env }).then(
    ({ stdout }) => stdout,
    (error) => Promise.reject(new Error(error.stdout)),
  )
}

/** Creates a token and a project. Returns the printed command that deploys it. */
async function hire(who: string, flags: string): Promise<string> {
  const args = `token create ${who} --role deploy ${flags}`.split(' ')
  const { stdout, stderr } = await tsswarm(cluster.host(1), args)
  const [, login = '', , deploy = ''] = stderr.split('\n\n')
  logins.set(who, login.replace(/TOKEN$/m, stdout.trim()))
  write(who, {
    ...Object.fromEntries(Array.from({ length: 150 }, (_, at) => [`site/${at}`, `${who}\n`])),
    hosts: `${cluster.host(1).address} api.example.test\n`,
    'compose.yaml': FILE,
    'base/Dockerfile': `FROM ${IMAGE}\nCOPY who /who`,
    'base/who': `${who}\n`,
    'web/Dockerfile': WEB,
    'data/rows': `rows of ${who}\n`,
  })
  return deploy
}

async function look(service: string, script: string): Promise<string> {
  const [task] = await cluster.untilRunning(cluster.host(1), service, 1)
  return (
    await mustTsswarm(cluster.host(1), 'task', 'exec', task?.id ?? '', 'sh', '-c', script)
  ).trim()
}

/** Returns the output of a deployment that builds this Dockerfile and must fail. */
function fail(dockerfile: string): Promise<string> {
  write('anna', { 'web/Dockerfile': dockerfile })
  return run('anna', '! tsswarm stack deploy shop')
}

beforeAll(async () => {
  cluster = await openCluster(32, { hosts: 2, managers: 1, flags: ['--api', 'tcp://0.0.0.0:2376'] })
  execFileSync('ip', ['link', 'delete', `${cluster.state.place.net.prefix}-up`])
  await admin('swarm update --production --yes')
})

afterAll(() => cluster?.close())

test('a token for one stack logs in over TCP, and deploys builds and folders', async () => {
  const deploy = await hire('anna', '--stack shop --max-memory 200m --max-cpu 1')
  const before = await admin(`image inspect ${IMAGE}`)

  expect(await run('anna', deploy)).toContain('Name:    anna')

  expect(await look('shop_web', 'cat /seen /www/149 /data/rows')).toBe('anna\nanna\nrows of anna')
  expect(await run('anna', deploy)).toContain('nothing has changed')
  expect(await admin(`image inspect ${IMAGE}`)).toBe(before)
  expect(await admin('image ls')).not.toMatch(/^(?:common|hello +1-web)/m)
  expect(await admin('audit')).toMatch(/anna .* ok +POST \S*\/stacks\/:name\/build +shop/)
})

test("a token for previews logs in at the API's host, and shares no image and no cache", async () => {
  await admin('route update --api-host api.example.test')
  await vi.waitFor(() => admin('cert ca'), WAIT)
  const deploy = await hire('ben', '--stack shop-pr-* --previews-only')
  await vi.waitFor(() => run('ben', ''), WAIT)

  expect(await run('ben', deploy)).not.toContain('Using cache')
  write('anna', { 'web/Dockerfile': `${WEB} && true` })
  await run('anna', 'tsswarm stack deploy shop')

  expect(logins.get('ben')).toContain('TSSWARM_HOST=https://api.example.test')
  expect(await look('shop-pr-1_web', 'cat /seen /www/149')).toBe('ben\nben')
  expect(await look('shop_web', 'cat /seen')).toBe('anna\nanna')
})

test("a build reads neither another stack's images nor those of an administrator", async () => {
  write('admin', { Dockerfile: `FROM ${IMAGE}\nRUN touch /private` })
  const id = (await admin(`build -q -t private ${folderOf('admin')}`)).trim()
  const other = 'tsswarm.common:tsswarm-stack.shop-pr-1'
  await admin(`image inspect ${other}`)

  expect(await fail(`FROM ${other}`)).toContain('is no build of stack shop')
  expect(await fail(`FROM common\nCOPY --from=${other} /who /`)).toContain('is no build of stack')
  expect(await fail('FROM private')).toContain("may not read this node's image private")
  expect(await fail(`FROM ${id}`)).toContain('is an ID')
  expect(await run('anna', '! tsswarm stack deploy shop-pr-1')).toContain('may not change')
})

test("a command has the token's quota, and no network of the host", async () => {
  const eat = 'FROM common\nRUN dd if=/dev/zero of=/dev/null bs=300M count=1'

  expect(await fail(eat)).toContain('non-zero code: 137')
  expect(await fail('FROM common\nRUN --network=host true')).toContain('--grant host-network')
})

test("the end of a preview removes its tags, and leaves the other stack's", async () => {
  await run('ben', 'tsswarm stack rm shop-pr-1')

  await expect.poll(() => admin('image ls'), WAIT).not.toContain('tsswarm-stack.shop-pr-1')
  expect((await admin('image ls')).match(/tsswarm-stack\.shop[\s.]/g)).toHaveLength(3)
})
