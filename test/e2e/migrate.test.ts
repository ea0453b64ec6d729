/**
 * Moves a real Docker swarm into tsswarm, and follows docs/move-from-docker-swarm.md word for word.
 * Between its sections, the tests write and read data, and interrupt moves.
 */
import { execFile, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { asJson, asList, type Cluster, openCluster } from './cluster.ts'
import { DockerSwarm, KEY, PASSWORD } from './docker-swarm.ts'
import { followSection } from './guide.ts'

const GUIDE = readFileSync(
  join(import.meta.dirname, '../../docs/move-from-docker-swarm.md'),
  'utf8',
)
const MIGRATE = 'migrate --from ssh://root@alpha --from ssh://root@beta'
const NODES = '--map-node alpha=h1 --map-node beta=h2'
const FILL = `cd /data; echo $HOSTNAME >mine; mkdir -p deep/empty; head -c 300000 /dev/urandom >deep/$(seq -s '' 70)
ln mine same; ln -s /nowhere link; chown -h 7:8 link; chown 3000000:70 mine deep .; chmod 2750 deep .; chmod 4711 mine
touch -h -d '2020-01-02 03:04:05' mine link deep deep/*`
const LIST = `cd /data; stat -c '%u %g %a' .; find * | sort | xargs stat -c '%N %F %u %g %a %h %Y'; find . -type f | sort | xargs md5sum`

const unread = GUIDE.split(/^## /m).slice(1)
let cluster: Cluster
let docker: DockerSwarm
let specs: string
/** Each task of these services has this content in its volume. */
const files = new Map<string, readonly string[]>()

beforeAll(async () => {
  vi.stubEnv('DOCKER_SERVICE_PREFER_OFFLINE_IMAGE', '1')
  cluster = await openCluster(61, { hosts: 2, managers: 1 })
  docker = await DockerSwarm.open(join(cluster.state.place.folder, 'reader'))
  await docker.deploy()
  await oldSql("create table orders (item text); insert into orders values ('tea')")
  await inOld('site_proxy', 'echo from the volume >/site/index.html')
  for (const service of ['queue_node', 'watch_agent']) {
    await inOld(service, FILL)
    files.set(service, await inOld(service, LIST))
  }
  specs = await readOldSpecs()
}, 480_000)

afterAll(async () => {
  await docker?.close()
  cluster?.close()
})

function envOf(): Readonly<Record<string, string>> {
  return {
    PATH: `${docker.folder}:${dirname(TSSWARM)}:${process.env['PATH']}`,
    TSSWARM_HOST: `unix://${cluster.host(1).socket}`,
    NO_COLOR: '1',
  }
}

/** Follows the next section in a terminal, and answers its question with yes. */
function follow(title: string): Promise<string> {
  const run = async (text: string): Promise<string> => {
    const argv = ['-qec', `stty cols 500; set -e\n${text}`, '/dev/null']
    const running = promisify(execFile)('script', argv, { cwd: docker.folder, env: envOf() })
    running.child.stdin?.write('y\n')
    const done = running.catch((error) => Promise.reject(new Error(`${error}${error.stdout}`)))
    return (await done).stdout.replaceAll('\r', '')
  }
  return followSection(unread, title, { folder: docker.folder, run })
}

/** Runs the command, and sends it a signal as soon as it prints the cue. */
async function migrate(
  words: string,
  stop?: { readonly cue: string; readonly signal: NodeJS.Signals },
): Promise<{ readonly code: unknown; readonly text: string }> {
  const child = spawn(TSSWARM, `${MIGRATE} ${words}`.split(' '), { env: envOf() })
  let text = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (data) => {
      text += data
      if (stop !== undefined && text.includes(stop.cue) && !child.killed) child.kill(stop.signal)
    })
  const [code] = await once(child, 'close')
  return { code, text }
}

async function inOld(service: string, script: string): Promise<readonly string[]> {
  const containers = await docker.listContainers(service)
  return Promise.all(
    containers.map(([node, name]) => docker.run(node, `exec ${name} sh -c`, script)),
  )
}

async function inNew(service: string, script: string): Promise<readonly string[]> {
  const tasks = await cluster.listTasks(cluster.host(1), service)
  return Promise.all(
    tasks
      .filter(({ state }) => state === 'running')
      .toSorted((a, b) => a.slot - b.slot)
      .map(async ({ id }) => (await tsswarm('task', 'exec', id, 'sh', '-c', script)).trim()),
  )
}

function tsswarm(...args: readonly string[]): Promise<string> {
  return mustTsswarm(cluster.host(1), ...args)
}

function oldSql(sql: string): Promise<readonly string[]> {
  return inOld('shop_db', `psql -U postgres -Atc "${sql}"`)
}

function newSql(sql: string): Promise<readonly string[]> {
  return inNew('shop_db', `psql -U postgres -Atc "${sql}"`)
}

/** The specs of Docker's services, and the tasks of its job. */
async function readOldSpecs(): Promise<string> {
  const names = (await docker.run('alpha', 'service ls --format {{.Name}}')).split('\n')
  const all = await docker.run('alpha', 'service inspect --format', '{{json .Spec}}', ...names)
  return `${all}\n${await docker.run('alpha', 'service ps -q shop_setup')}`
}

test('See the plan', async ({ task }) => {
  const plan = await follow(task.name)

  expect(plan.match(/^(?:stack|service) \w+$/gm)?.map((line) => line.split(' ')[1])).toEqual([
    ...['shop', 'api', 'queue', 'site', 'vault', 'watch'],
  ])
  expect(plan).toContain('h2 takes the place of beta, and gets the labels disk=ssd')
  expect(plan).toContain('network site_default is created with 10.77.0.0/24')
  expect(plan).toMatch(/volume shop_data is copied from beta to h\d/)
  expect(await readOldSpecs()).toBe(specs)
  expect(await cluster.call(cluster.host(1), 'GET', '/secrets')).toEqual([])
})

test('Move one stack', async ({ task }) => {
  expect(await follow(task.name)).toMatch(/will read the secrets.*shop_db\.1 .* Running/s)

  expect(await docker.listContainers('shop_db')).toEqual([])
  expect(await newSql("insert into orders values ('milk'); table orders")).toEqual([
    'INSERT 0 1\ntea\nmilk',
  ])
  expect(await tsswarm('service', 'ls', '--format', '{{.Name}}')).toBe('shop_db\n')
})

test('Go back', async ({ task }) => {
  // Docker now prefers the other node for a new task, and that node has no data.
  await docker.run(
    'alpha',
    'service create -d --no-resolve-image --name crowd --replicas 4 --constraint node.hostname==beta --stop-signal SIGKILL busybox:1.37 sleep 1d',
  )
  await follow(task.name)
  await docker.run('alpha', 'service rm crowd')

  expect(await oldSql("insert into orders values ('cake'); table orders")).toEqual([
    'INSERT 0 1\ntea\ncake',
  ])
  expect(await readOldSpecs()).toBe(specs)
  expect(await cluster.listAllContainers()).toEqual(new Map())
  expect(await migrate(`${NODES} --yes shop`)).toMatchObject({
    code: 1,
    text: expect.stringContaining('BLOCKED: volume shop_data exists in tsswarm'),
  })
})

test('after Ctrl-C, each slot runs in Docker again with its own volume', async () => {
  const stop = { cue: 'copying volume queue-2', signal: 'SIGINT' } as const
  const { code, text } = await migrate(`${NODES} --yes queue`, stop)

  expect(text).toContain('the move was interrupted\nstack queue runs in Docker again\n')
  expect(code).toBe(1)
  expect(await inOld('queue_node', LIST)).toEqual(files.get('queue_node'))
  expect(await readOldSpecs()).toBe(specs)
})

test('a service that fails in tsswarm shows its log, and runs in Docker again', async () => {
  const change = (words: string): Promise<string> =>
    docker.run('alpha', `service update --no-resolve-image ${words} vault`)
  await change('--env-add BAD=h1 --constraint-add node.hostname==alpha')
  const { code, text } = await migrate(`${NODES} --yes vault`)

  expect(text).toMatch(/vault \| on h1\nservice vault runs in Docker again\n$/)
  expect(code).toBe(1)
  expect(await docker.listContainers('vault')).toHaveLength(1)
  expect(await cluster.call(cluster.host(1), 'GET', '/services')).toEqual([])
  await change('--env-rm BAD')
})

test('Move the rest', async ({ task }) => {
  await migrate(`${NODES} --yes watch`, { cue: 'copying volume', signal: 'SIGKILL' })
  const text = await follow(task.name)

  expect(text).toContain('it is stopped in Docker, and its move goes on')
  expect(text.match(/^The \w+ \w+ runs in tsswarm/gm)).toHaveLength(6)
  const query = 'PGPASSWORD=$(cat /run/secrets/*) psql -h db -U postgres -Atc "table orders"'
  expect(await inNew('api_client', query)).toEqual(['tea\ncake'])
  const site = await fetch(`http://${cluster.host(2).address}:8080`)
  expect(await site.text()).toBe('from the volume\n')
  expect(await inNew('queue_node', LIST)).toEqual(files.get('queue_node'))
  expect((await inNew('watch_agent', LIST)).toSorted()).toEqual(
    files.get('watch_agent')?.toSorted(),
  )
  const hash = createHash('md5').update(KEY).digest('hex')
  expect(await inNew('vault', 'md5sum </run/secrets/key')).toEqual([`${hash}  -`])
}, 480_000)

test('Docker runs nothing, and neither side keeps a helper or a readable secret', async () => {
  for (const node of ['alpha', 'beta'] as const) {
    expect(await docker.run(node, 'ps -q')).toBe('')
    expect(await docker.run(node, 'ps -aq --filter name=tsswarm')).toBe('')
    expect(await docker.run(node, 'images -q tsswarm*')).toBe('')
  }
  const folders = [dirname(dirname(docker.socketOf('alpha'))), cluster.state.place.folder]
  const only = ['--include=*log', '--include=*.json', '--include=*.jsonl']
  // grep also fails if a file vanishes, so these files show that it has searched.
  const planted = folders.map((folder) => join(folder, 'planted.log'))
  for (const path of planted) writeFileSync(path, PASSWORD)
  const search = promisify(execFile)('grep', ['-rlsF', ...only, PASSWORD, ...folders])
  expect((await search.catch((error) => error)).stdout).toBe(`${planted.join('\n')}\n`)
  expect((await migrate('--yes')).text).toContain('Nothing is left to move.')
})

test('Deploy as usual', async ({ task }) => {
  await follow(task.name)

  expect(await newSql('table orders')).toEqual(['tea\ncake'])
  // The deployment is refused unless the network has the very settings of the file.
  await tsswarm('stack', 'deploy', '--detach', '-c', join(docker.folder, 'site.yaml'), 'site')
  await tsswarm('stack', 'rm', 'site')
  const stacks = asList(await cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/stacks'))
  expect(stacks.map((stack) => asJson(stack)['Name'])).toEqual(['api', 'queue', 'shop', 'watch'])
  expect(unread.join('')).not.toContain('```')
})

test('a global service goes back without tsswarm', async () => {
  await cluster.end(cluster.host(1), 'SIGTERM')

  expect((await migrate('--back --yes watch')).text).toContain('go back with --force')
  expect(await migrate('--back --force --yes watch')).toMatchObject({ code: 0 })
  expect(await inOld('watch_agent', LIST)).toEqual(files.get('watch_agent'))
})
