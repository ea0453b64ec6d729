/**
 * Runs the commands of docs/registries.md against Debian's docker-registry with a password. The
 * second host runs the last release, and joins as a worker after the login.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { pushImage } from '../../deploy/quickstart/image.ts'
import { LAST_RELEASE, makeReleasedTree } from '../released-tree.ts'
import { asJson, type Cluster, joinTokens, openCluster, serviceSpec } from './cluster.ts'
import { newImage, REGISTRY_USER } from './image-host.ts'
import { waitFor } from './waits.ts'

const PORT = 5_000
const WAIT_MS = 60_000
const { name: USER, next: NEXT } = REGISTRY_USER
const folder = mkdtempSync(join(tmpdir(), 'logins-'))

let cluster: Cluster
let manager: Host
let server: ChildProcess
let registry: string

beforeAll(async () => {
  cluster = await openCluster(59, {
    hosts: 2,
    managers: 1,
    strangers: 1,
    flags: ['--insecure-registry', '198.18.0.0/15'],
    environment: { PATH: `${folder}:${process.env['PATH']}` },
  })
  manager = cluster.host(1)
  registry = `${manager.address}:${PORT}`
  write('htpasswd', REGISTRY_USER.htpasswd)
  const config = write(
    'registry.yml',
    `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: ${join(folder, 'registry')}}}
http: {addr: "0.0.0.0:${PORT}", secret: s}
auth: {htpasswd: {realm: locked, path: ${join(folder, 'htpasswd')}}}`,
  )
  const command = [`--net=/run/netns/${manager.netns}`, '--', 'docker-registry', 'serve', config]
  server = spawn('nsenter', command, { stdio: 'ignore' })
  await waitFor('the registry', WAIT_MS, () =>
    fetch(`http://${registry}/v2/`).catch(() => undefined),
  )
  // Each step has an image of its own, so that no node already has it.
  const basic = `Basic ${btoa(`${USER}:${REGISTRY_USER.password}`)}`
  for (const name of ['web', 'late', 'stuck', 'base', 'renewed'])
    await pushImage(`http://${registry}`, newImage(`${name}:1`, name), basic)
})

afterAll(() => {
  server?.kill('SIGKILL')
  cluster?.close()
  rmSync(folder, { recursive: true })
})

/** Replaces a file in one step, because the registry and the helper may be reading it. */
function write(name: string, text: string): string {
  writeFileSync(join(folder, 'part'), text, { mode: 0o755 })
  renameSync(join(folder, 'part'), join(folder, name))
  return join(folder, name)
}

async function run(...args: readonly string[]): Promise<string> {
  const env = { DOCKER_CONFIG: folder, REGISTRY_TOKEN: NEXT.password }
  const { exitCode, stdout, stderr } = await tsswarm(manager, args, env)
  if (exitCode !== 0) throw new Error(stderr)
  return stdout
}

function logIn(password: string): Promise<string> {
  return run('registry', 'login', '-u', USER, '-p', password, registry)
}

async function create(name: string, host: Host): Promise<void> {
  const spec = serviceSpec({ name, constraints: [`node.hostname==${host.name}`] })
  const task = asJson(spec['TaskTemplate'])
  const ContainerSpec = { ...asJson(task['ContainerSpec']), Image: `${registry}/${name}:1` }
  const TaskTemplate = { ...task, ContainerSpec, RestartPolicy: { Delay: 1e9 } }
  await cluster.call(manager, 'POST', '/services/create', { ...spec, TaskTemplate })
}

function untilAnswer(path: string, holds: (text: string) => boolean): Promise<true> {
  return waitFor(`the answer of ${path} to change`, WAIT_MS, async () =>
    holds(JSON.stringify(await cluster.call(manager, 'GET', path))) ? true : undefined,
  )
}

test('one login serves the lookup of a digest, and a released worker that joins later', async () => {
  await expect(logIn('wrong')).rejects.toThrow('refused the credentials')
  await logIn(REGISTRY_USER.password)
  const service = ['service', 'create', '-d', '--name', 'web', '--stop-grace-period', '0s']
  await run(...service, `${registry}/web:1`, 'sleep', '1000')
  await cluster.untilRunning(manager, 'web', 1)
  await untilAnswer('/services/web', (text) => text.includes(`${registry}/web:1@sha256:`))

  const worker = cluster.host(2)
  await cluster.end(worker, 'SIGTERM')
  await cluster.start(worker, makeReleasedTree(LAST_RELEASE))
  await cluster.call(worker, 'POST', '/swarm/join', {
    RemoteAddrs: [`${manager.address}:2377`],
    JoinToken: (await joinTokens(cluster, manager)).worker,
  })
  await create('late', worker)
  await cluster.untilRunning(manager, 'late', 1)
})

test('a new password helps a service that fails to pull, and restarts no task', async () => {
  const before = await cluster.listTasks(manager, 'web')
  write('htpasswd', NEXT.htpasswd)
  await create('stuck', cluster.host(2))
  await untilAnswer('/tasks', (text) => text.includes('pull access denied'))

  await logIn(NEXT.password)

  await cluster.untilRunning(manager, 'stuck', 1)
  expect(await cluster.listTasks(manager, 'web')).toEqual(before)
  expect(await run('registry', 'ls')).toMatch(/\(all\) +user +password .* late, stuck, web/)
})

test('the login of a Compose file pulls the base image, pushes the build and runs it', async () => {
  await run('registry', 'logout', registry)
  mkdirSync(join(folder, 'app'))
  write('app/Dockerfile', `FROM ${registry}/base:1\nCMD ["sleep", "1000"]`)
  const file = write(
    'compose.yaml',
    `x-tsswarm-registries:
  ${registry}: { username: ${USER}, password_secret: registry_token }
secrets:
  registry_token: { environment: REGISTRY_TOKEN }
services:
  app:
    build: app
    image: ${registry}/app:1
    stop_grace_period: 0s
    deploy: { placement: { constraints: [node.hostname==h2] } }`,
  )

  expect(await run('stack', 'deploy', '--detach', '-c', file, 'shop')).toContain('pushing')
  await cluster.untilRunning(manager, 'shop_app', 1)
  await expect(run('pull', `${registry}/renewed:1`)).rejects.toThrow('pull access denied')
})

test('the leader renews a token through a helper, and reports when that fails', async () => {
  const answer = (Secret: string): string =>
    write('token', JSON.stringify({ Username: USER, Secret }))
  write(
    'docker-credential-cloud',
    `#!/bin/sh\n[ "$1 $(cat)" = "get ${registry}" ] && cat ${answer(NEXT.password)}`,
  )
  await run('registry', 'login', '--helper', 'cloud', '--renew-interval', '5s', registry)

  write('htpasswd', REGISTRY_USER.htpasswd)
  await untilAnswer('/tsswarm/v1/registries', (text) => text.includes('refused the token'))
  answer(REGISTRY_USER.password)
  await untilAnswer('/tsswarm/v1/registries', (text) => !text.includes('Error'))

  await create('renewed', manager)
  await cluster.untilRunning(manager, 'renewed', 1)
  const logs = cluster.hosts.map(({ name }) => join(cluster.state.place.folder, `${name}.log`))
  const places = [...logs, ...cluster.hosts.map((host) => host.stateDirectory)]
  const search = ['-rlF', '-D', 'skip', '-e', NEXT.password, '-e', REGISTRY_USER.password]
  await expect(promisify(execFile)('grep', [...search, ...places])).rejects.toMatchObject({
    code: 1,
    stdout: '',
  })
})
