/** Tests on two hosts that logs outlive their tasks, and who can find them. */
import { execFile, execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type Cluster, IMAGE, openCluster, serviceSpec } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const LIMIT_BYTES = 2 ** 20
const SLEEP = 'trap exit TERM; sleep 1d & wait'

let cluster: Cluster
let manager: Host
let worker: Host

beforeAll(async () => {
  const flags = ['--kept-logs-max-size', '1m']
  cluster = await openCluster(30, { hosts: 2, managers: 1, flags })
  manager = cluster.host(1)
  worker = cluster.host(2)
  await run('swarm', 'update', '--task-history-limit', '1')
})

afterAll(() => cluster?.close())

function run(...args: readonly string[]): Promise<string> {
  return mustTsswarm(manager, ...args)
}

function until(what: string, holds: () => Promise<boolean>): Promise<unknown> {
  return waitFor(what, WAIT_MS, async () => ((await holds()) ? true : undefined))
}

function untilFound(service: string, text: string): Promise<unknown> {
  const args = ['service', 'logs', '--raw', '--grep', text, service]
  return until(text, async () => (await tsswarm(manager, args)).stdout.includes(text))
}

/** Waits until the worker has no task, and has moved all their logs. */
function untilAllKept(): Promise<unknown> {
  return until(
    'the removal',
    async () => readdirSync(join(worker.stateDirectory, 'logs')).length === 0,
  )
}

async function create(name: string, stack: string, script: string): Promise<void> {
  const command = ['sh', '-c', `${script}; ${SLEEP}`]
  const spec = serviceSpec({ name, command, constraints: ['node.role==worker'] })
  await cluster.call(manager, 'POST', '/services/create', {
    ...spec,
    Labels: { [STACK_LABEL]: stack },
  })
}

test('a line is found after ten deployments, a scale to 0, the removal and a restart', async () => {
  const file = join(cluster.state.place.folder, 'shop.json')
  for (let release = 0; release <= 10; release++) {
    const web = {
      image: IMAGE,
      command: ['sh', '-c', `echo other; echo release ${release}.; ${SLEEP}`],
      deploy: {
        placement: { constraints: ['node.role==worker'] },
        update_config: { monitor: '1ms' },
      },
    }
    writeFileSync(file, JSON.stringify({ services: { web } }))
    await run('stack', 'deploy', '--detach', '-c', file, 'shop')
    await untilFound('shop_web', `release ${release}.`)
  }
  const all = Array.from({ length: 11 }, (_, at) => `release ${at}.\n`).join('')
  // The deployments can overlap, and old tasks are only removed when the last update has ended.
  await until(
    'the removal of old tasks',
    async () => (await cluster.listTasks(manager, 'shop_web')).length < 5,
  )
  expect(await run('service', 'logs', '--raw', '--grep', 'release', 'shop_web')).toBe(all)
  // Docker's client inspects each line's task, and fails if the managers have just deleted that one.
  const args = ['-H', `unix://${manager.socket}`, 'service', 'logs', 'shop_web']
  const docker = await vi.waitFor(() => promisify(execFile)('docker', args))
  expect(docker).toMatchObject({ stdout: expect.stringMatching(/release 10\.\n$/), stderr: '' })
  expect(docker.stdout).not.toContain('release 0.')

  await run('service', 'scale', '--detach', 'shop_web=0')
  await until(
    'no task',
    async () =>
      !(await cluster.listTasks(manager, 'shop_web')).some(({ state }) => state === 'running'),
  )
  await untilFound('shop_web', 'release 10.')
  await run('stack', 'rm', 'shop')
  await untilAllKept()
  await cluster.end(worker, 'SIGKILL')
  expect(await tsswarm(manager, ['stack', 'logs', '--grep', 'release', 'shop'])).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining(`node ${worker.name} is not available`),
  })
  await cluster.start(worker)

  await untilFound('shop_web', 'release 0.')
  expect(await run('stack', 'logs', '--grep', 'release 0', 'shop')).toBe(
    `shop_web.1@${worker.name} | release 0.\n`,
  )
  expect(await run('service', 'logs', '--raw', '--grep', 'release', 'shop_web')).toBe(all)
  expect(await run('service', 'logs', '--raw', '--tail', '3', 'shop_web')).toBe(
    'release 9.\nother\nrelease 10.\n',
  )
  expect(await run('service', 'logs', '--grep', 'absent', 'shop_web')).toBe('')
})

test('another stack’s token cannot read the line, even by reusing the service’s name', async () => {
  await create('api', 'shop', 'echo word of shop')
  await untilFound('api', 'word of shop')
  await run('service', 'rm', 'api')
  await untilAllKept()
  await create('api', 'blog', 'echo word of blog')
  await untilFound('api', 'word of blog')
  const tokenOf = async (stack: string) => ({
    TSSWARM_TOKEN: (await run('token', 'create', stack, '--role', 'view', '--stack', stack)).trim(),
  })
  const [blog, shop] = [await tokenOf('blog'), await tokenOf('shop')]
  const read = ['service', 'logs', '--raw', 'api']

  expect(await run(...read)).toBe('word of shop\nword of blog\n')
  expect((await tsswarm(manager, read, blog)).stdout).toBe('word of blog\n')
  expect((await tsswarm(manager, read, shop)).stdout).toBe('word of shop\n')
  expect(await tsswarm(manager, ['stack', 'logs', 'shop'], blog)).toEqual({
    exitCode: 1,
    stdout: '',
    stderr: 'nothing found in stack: shop\n',
  })
  await run('service', 'rm', 'api')
})

test('a flood stays within the limit, and drops its own files first', async () => {
  const options = ['max-size=150k', 'max-file=50'].flatMap((option) => ['--log-opt', option])
  const script = `seq 1 500000; echo the end; ${SLEEP}`
  await run(
    'service',
    'create',
    '--detach',
    '--name',
    'flood',
    '--constraint',
    'node.role==worker',
    ...options,
    IMAGE,
    'sh',
    '-c',
    script,
  )
  await untilFound('flood', 'the end')
  await run('service', 'rm', 'flood')
  await untilAllKept()

  const folder = join(worker.stateDirectory, 'kept-logs')
  await until('the limit', async () => {
    const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    const sizes = names.map(
      (name) => statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0,
    )
    return sizes.reduce((sum, size) => sum + size, 0) <= LIMIT_BYTES
  })
  await untilFound('flood', 'the end')
  await untilFound('shop_web', 'release 0.')
})

test('a node that leaves the swarm deletes its kept logs', async () => {
  await mustTsswarm(worker, 'swarm', 'leave')

  expect(existsSync(join(worker.stateDirectory, 'kept-logs'))).toBe(false)
})

test('a full disk takes the kept logs, and doctor says so', async () => {
  const small = await openCluster(18, {
    hosts: 1,
    managers: 1,
    prepare: async ({ stateDirectory }) => {
      mkdirSync(stateDirectory, { recursive: true })
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2g,mode=700', 'tmpfs', stateDirectory])
    },
  })
  onTestFinished(() => small.close())
  const host = small.host(1)
  const folder = join(host.stateDirectory, 'kept-logs')
  const count = (): number => (existsSync(folder) ? readdirSync(folder).length : 0)
  const command = ['sh', '-c', `echo word; ${SLEEP}`]
  await mustTsswarm(host, 'service', 'create', '--name', 'web', IMAGE, ...command)
  await mustTsswarm(host, 'service', 'rm', 'web')
  await until('the kept log', async () => count() === 1)

  execFileSync('fallocate', ['--length', '1200M', join(host.stateDirectory, 'filler')])

  await until('the deletion', async () => count() === 0)
  expect((await tsswarm(host, ['doctor'])).stdout).toContain('deleted early')
})
