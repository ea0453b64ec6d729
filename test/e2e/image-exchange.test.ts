/**
 * Tests image sharing among three hosts. The registry runs on the first host.
 * - An image built or loaded on one host runs on all of them.
 * - The newest build of a tag wins, and an image in use outlives the node that built it.
 * - The name of a built image does not reach Docker Hub's mirror.
 * - The registry serves each image only once.
 * - While the registry is down, tasks start with images from other hosts.
 * - A manager builds, lists, pushes and removes the images of other nodes.
 * - A private image is sent only to nodes whose tasks have credentials for it.
 * - An update with expired credentials does not stop any task.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import {
  type BuiltImage,
  buildImage,
  busyboxLayer,
  formatOciArchive,
  imageFile,
  pushImage,
} from '../../deploy/quickstart/image.ts'
import { asJson, type Cluster, IMAGE, openCluster, type TaskView } from './cluster.ts'
import { REGISTRY_USER } from './image-host.ts'
import { waitFor } from './waits.ts'

const PORT = 5_000
const PRIVATE_PORT = 5_001
const EXPIRING_PORT = 5_002
const MIRROR_PORT = 5_003
const WAIT_MS = 60_000
const run = promisify(execFile)

let cluster: Cluster
let first: Host
let workers: readonly Host[]
const registries: ChildProcess[] = []

beforeAll(async () => {
  cluster = await openCluster(48, {
    hosts: 3,
    managers: 1,
    // The test's registries have no TLS. This flag allows such registries in an address range that
    // covers the host on which they run.
    flags: [
      ...['--insecure-registry', '198.18.0.0/15'],
      ...['--registry-mirror', `http://127.0.0.1:${MIRROR_PORT}`],
    ],
  })
  first = cluster.host(1)
  workers = [cluster.host(2), cluster.host(3)]
})

afterAll(() => {
  for (const child of registries) child.kill('SIGKILL')
  cluster?.close()
})

/** Starts a registry that logs its responses. Returns a function that reads the log. */
async function startRegistry(port: number, settings = '', host = first): Promise<() => string> {
  const { folder } = cluster.state.place
  const [config, log] = [
    join(folder, `registry-${port}.yml`),
    join(folder, `registry-${port}-${host.name}.log`),
  ]
  writeFileSync(
    config,
    `version: 0.1
log: {level: error}
storage: {filesystem: {rootdirectory: ${join(folder, `registry-${port}`)}}}
http: {addr: "0.0.0.0:${port}", secret: s}
${settings}
`,
  )
  const command = `exec docker-registry serve ${config} >${log} 2>&1`
  const args = [`--net=/run/netns/${host.netns}`, '--', 'sh', '-c', command]
  registries.push(spawn('nsenter', args, { stdio: 'ignore' }))
  await waitFor('the registry', WAIT_MS, async () => {
    const answer = await fetch(`http://${host.address}:${port}/v2/`).catch(() => undefined)
    return answer === undefined ? undefined : true
  })
  return () => readFileSync(log, 'utf8')
}

function newImage(name: string): BuiltImage {
  return buildImage({
    name,
    layers: [busyboxLayer(), [imageFile('noise', randomBytes(3e6))]],
    config: { Cmd: ['httpd', '-f'] },
  })
}

async function docker(host: Host, ...args: readonly string[]): Promise<string> {
  const DOCKER_HOST = `unix://${host.socket}`
  const env = { ...process.env, DOCKER_CONFIG: cluster.state.place.folder, DOCKER_HOST }
  const { stdout } = await run('docker', args, { env, timeout: WAIT_MS })
  return stdout.trim()
}

const create = (name: string, image: string, ...args: readonly string[]): Promise<string> =>
  docker(
    first,
    'service',
    'create',
    '-d',
    '--name',
    name,
    '--stop-grace-period',
    '0s',
    ...args,
    image,
  )

/** Writes the build context of an image that contains a file `/version` with the image's name. */
function writeContext(name: string): string {
  const folder = join(cluster.state.place.folder, 'context')
  mkdirSync(folder, { recursive: true })
  const dockerfile = `FROM ${IMAGE}\nRUN echo ${name} > /version\nCMD ["sleep", "1000"]\n`
  writeFileSync(join(folder, 'Dockerfile'), dockerfile)
  return folder
}

async function build(host: Host, name: string): Promise<void> {
  await docker(host, 'build', '-q', '-t', name, writeContext(name))
}

function countNodes(tasks: readonly TaskView[]): number {
  return new Set(tasks.map(({ nodeId }) => nodeId)).size
}

test('an image that was built on the manager runs on the other nodes at once', async () => {
  const name = `${first.address}:4999/cart:1`
  await build(first, name)
  const once = ['--restart-condition', 'none', '--constraint', 'node.role==worker']
  await create('cart', name, '--mode', 'global', ...once)

  await cluster.untilRunning(first, 'cart', 2)
  await cluster.call(first, 'DELETE', '/services/cart')
})

test('images that were loaded or built on a worker run on all nodes without a registry', async () => {
  // No registry listens at the address in the image's name, so the image can only come from another
  // node.
  const name = `${first.address}:4999/shop:7`
  const image = newImage(name)
  const file = join(cluster.state.place.folder, 'shop.tar')
  writeFileSync(file, formatOciArchive([image]))
  const [holder, other] = workers
  if (holder === undefined || other === undefined) throw new Error('two workers are needed')

  expect(await docker(holder, 'load', '-i', file)).toBe(`Loaded image: ${name}`)
  await waitFor('the managers to know the image', WAIT_MS, () =>
    cluster.call(first, 'GET', `/distribution/${name}/json`).catch(() => undefined),
  )
  await create('shop', name, '--mode', 'global', '--constraint', 'node.hostname!=h3')
  await cluster.untilRunning(first, 'shop', 2)
  const service = JSON.stringify(await cluster.call(first, 'GET', '/services/shop'))
  expect(service).toContain(`${name}@${image.manifest.digest}`)
  const built = `${first.address}:4999/built:1`
  await build(holder, built)
  await expect
    .poll(() => cluster.call(first, 'GET', `/distribution/${built}/json`).catch(String))
    .toContain('was built on h2, which is not a builder')
  const mark = (value: boolean): Promise<string> =>
    mustTsswarm(first, 'node', 'update', '--label-add', `tsswarm.builder=${value}`, holder.name)
  await mark(true)
  await create('built', built, '--replicas', '3')
  expect(countNodes(await cluster.untilRunning(first, 'built', 3))).toBe(3)
  await expect(docker(holder, 'rmi', built)).rejects.toThrow('(must force) - container')

  // The manager has an older build of this tag. No task brings the newer ones to a second node.
  const rebuild = (host: Host, version: string): Promise<string> =>
    docker(host, 'build', '-q', '-t', 'only:1', writeContext(version))
  const findDigest = async (host: Host, image: string): Promise<string | undefined> =>
    (await docker(host, 'inspect', '-f', '{{index .RepoDigests 0}}', image)).split('@')[1]
  const resolve = async (): Promise<unknown> =>
    asJson(asJson(await cluster.call(first, 'GET', '/distribution/only:1/json'))['Descriptor'])[
      'digest'
    ]
  await mark(false)
  await rebuild(first, 'old')
  const newest = await rebuild(holder, 'new')
  expect(await resolve()).toBe(await findDigest(first, 'only:1'))
  await mark(true)
  await expect.poll(resolve).toBe(await findDigest(holder, newest))
  await create('only', 'only:1', '--replicas', '0', '--constraint', 'node.hostname==h3')
  // No service uses this build before its node is lost, so it gets no copy.
  const unused = await rebuild(holder, 'unused')
  await expect.poll(resolve).toBe(await findDigest(holder, unused))
  await waitFor('the second copy', WAIT_MS, () => findDigest(first, newest).catch(() => undefined))

  // Power off the host where the image was loaded. The last node must then get the image from
  // another node that has a copy.
  cluster.cutPower(holder)
  await cluster.untilNodes(first, 'the node to be down', (nodes) =>
    nodes.some((node) => node.hostname === holder.name && node.state === 'down'),
  )
  await docker(first, 'service', 'update', '-d', '--constraint-rm', 'node.hostname!=h3', 'shop')
  const { id } = await cluster.nodeOf(first, other)
  await waitFor('the task on the last node', WAIT_MS, async () => {
    const tasks = await cluster.listTasks(first, 'shop')
    return tasks.find(({ nodeId, state }) => nodeId === id && state === 'running')
  })
  const lost = await cluster.nodeOf(first, holder)
  expect(countNodes(await cluster.untilRunningElsewhere(first, 'built', 3, lost.id))).toBe(2)
  await cluster.call(first, 'DELETE', '/services/built')
  await docker(first, 'service', 'scale', '-d', 'only=1')
  await create('late', 'only:1', '--no-resolve-image', '--constraint', 'node.hostname==h3')
  await cluster.untilRunning(first, 'only', 1)
  await expect
    .poll(async () => (await cluster.listTasks(first, 'late'))[0]?.error)
    .toContain('is only on h2, and h2 is down; no node sent it')
  await cluster.start(holder)
  await cluster.untilReady(first, 3)
  await cluster.untilRunning(first, 'late', 1)
  // A build from the cache makes the manager's image the newest again.
  const old = await rebuild(first, 'old')
  expect(await resolve()).toBe(await findDigest(first, old))
  await mark(false)
  for (const each of ['only', 'late']) await cluster.call(first, 'DELETE', `/services/${each}`)
  await cluster.call(first, 'DELETE', '/services/shop')
})

test('pulls, runs and builds name the node of a built image, and leave Docker Hub alone', async () => {
  const [builder, worker] = [cluster.host(2), cluster.host(3)]
  const logs = []
  for (const host of cluster.hosts) logs.push(await startRegistry(MIRROR_PORT, '', host))
  // The mirrors share their storage. They have each name, so no request goes on to Docker Hub.
  for (const name of ['library/cafe:1', 'library/open:1'])
    await pushImage(`http://${first.address}:${MIRROR_PORT}`, newImage(name))
  await build(builder, 'cafe:1')
  // A node reports its tags in order, and a lookup of this one does not reach the mirror.
  const later = `${first.address}:4999/cafe:1`
  await docker(builder, 'tag', 'cafe:1', later)
  await expect
    .poll(() => cluster.call(first, 'GET', `/distribution/${later}/json`).catch(String))
    .toContain('was built on h2')
  const buildFrom = (host: Host, steps: string, ...flags: readonly string[]): Promise<string> => {
    const folder = writeContext('')
    writeFileSync(join(folder, 'Dockerfile'), steps)
    return docker(host, 'build', '-q', ...flags, folder)
  }

  for (const attempt of [
    () => docker(worker, 'pull', 'cafe:1'),
    () => docker(worker, 'run', '--rm', 'cafe:1', 'true'),
    () => cluster.call(worker, 'GET', '/distribution/cafe:1/json'),
    () => buildFrom(worker, `FROM ${IMAGE}\nCOPY --from=cafe:1 /version /`),
    () => buildFrom(first, 'FROM cafe:1'),
    () => buildFrom(builder, 'FROM cafe:1', '--pull'),
  ])
    await expect(attempt()).rejects.toThrow('cafe:1 was built in the swarm and is only on h2')

  expect(await docker(worker, 'pull', 'open:1')).toContain('Downloaded newer image')
  expect(logs.map((read) => read()).join('')).not.toMatch(/(GET|HEAD) \/v2\/library\/cafe/)
  for (const child of registries.splice(0)) child.kill('SIGKILL')
})

test('a registry sends an image once, and is not needed after that', async () => {
  const readLog = await startRegistry(PORT)
  const image = newImage('app:1')
  const name = `${first.address}:${PORT}/app:1`
  await pushImage(`http://${first.address}:${PORT}`, image)

  await create('app', name, '--mode', 'global', '--constraint', 'node.hostname!=h3')
  await cluster.untilRunning(first, 'app', 2)
  // All nodes already have the base layer, so only the top layer has to be sent.
  const layer = [...image.blobs.keys()].at(-1) ?? ''
  expect(readLog().split(`"GET /v2/app/blobs/${layer}`)).toHaveLength(2)

  for (const child of registries.splice(0)) child.kill('SIGKILL')
  await docker(first, 'service', 'update', '-d', '--constraint-rm', 'node.hostname!=h3', 'app')
  await cluster.untilRunning(first, 'app', 3)
  await cluster.call(first, 'DELETE', '/services/app')
})

test('a manager builds an image on a worker, and lists, pushes and removes it', async () => {
  await startRegistry(PORT)
  const name = `${first.address}:${PORT}/far:1`
  const listNodes = async (): Promise<string> =>
    (await mustTsswarm(first, 'image', 'ls', '--format', '{{.Tag}} {{.Nodes}}', name)).trim()

  await mustTsswarm(first, 'build', '--node', 'h2', '-t', name, writeContext(name))
  expect(await listNodes()).toBe('1 h2')
  await create('far', name, '--constraint', 'node.hostname==h3')
  await cluster.untilRunning(first, 'far', 1)
  expect(await listNodes()).toBe('1 h2, h3')

  await mustTsswarm(first, 'image', 'push', name)
  const tags = await fetch(`http://${first.address}:${PORT}/v2/far/tags/list`)
  expect(await tags.json()).toMatchObject({ tags: ['1'] })

  const id = await docker(cluster.host(2), 'images', '-q', name)
  await cluster.call(first, 'DELETE', '/services/far')
  await expect.poll(() => docker(cluster.host(3), 'ps', '-aq', '-f', 'name=far')).toBe('')
  await mustTsswarm(first, 'image', 'rm', name)
  for (const host of cluster.hosts) expect(await docker(host, 'images', '-aq')).not.toContain(id)
  for (const child of registries.splice(0)) child.kill('SIGKILL')
})

test('a node gets a private image only for a task with credentials', async () => {
  const { folder } = cluster.state.place
  writeFileSync(join(folder, 'htpasswd'), REGISTRY_USER.htpasswd)
  const auth = `auth: {htpasswd: {realm: locked, path: ${join(folder, 'htpasswd')}}}`
  await startRegistry(PRIVATE_PORT, auth)
  const registry = `${first.address}:${PRIVATE_PORT}`
  const { name: user, password } = REGISTRY_USER
  const image = newImage('secret:1')
  const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
  await pushImage(`http://${registry}`, image, authorization)
  await docker(first, 'login', '-u', user, '-p', password, registry)
  const on = (host: string): string[] => ['--constraint', `node.hostname==${host}`]

  await create('own', `${registry}/secret:1`, '--with-registry-auth', ...on('h2'))
  await cluster.untilRunning(first, 'own', 1)
  const pinned = `${registry}/secret:1@${image.manifest.digest}`
  await create('stranger', pinned, '--restart-condition', 'none', ...on('h3'))
  const [refused] = await waitFor('the task to be refused', WAIT_MS, async () => {
    const tasks = await cluster.listTasks(first, 'stranger')
    return tasks.some(({ state }) => state === 'rejected') ? tasks : undefined
  })
  expect(refused?.error).toContain('pull access denied')

  for (const child of registries.splice(0)) child.kill('SIGKILL')
  await create('friend', pinned, '--with-registry-auth', ...on('h3'))
  await cluster.untilRunning(first, 'friend', 1)
})

test('an update with expired credentials leaves a task with a host port running', async () => {
  const htpasswd = join(cluster.state.place.folder, 'expiring')
  writeFileSync(htpasswd, REGISTRY_USER.htpasswd)
  await startRegistry(EXPIRING_PORT, `auth: {htpasswd: {realm: locked, path: ${htpasswd}}}`)
  const registry = `${first.address}:${EXPIRING_PORT}`
  const { name: user, password, next } = REGISTRY_USER
  const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
  for (const name of ['night:1', 'night:2'])
    await pushImage(`http://${registry}`, newImage(name), authorization)
  await docker(first, 'login', '-u', user, '-p', password, registry)
  const port = ['--publish', 'published=8300,target=80,mode=host']
  const place = ['--constraint', 'node.hostname==h2', '--update-order', 'start-first']
  const flags = ['--with-registry-auth', '--update-failure-action', 'pause', ...port, ...place]
  await create('night', `${registry}/night:1`, ...flags)
  const [old] = await cluster.untilRunning(first, 'night', 1)
  const update = (...args: readonly string[]): Promise<string> =>
    docker(first, 'service', 'update', '-d', '--image', `${registry}/night:2`, ...args, 'night')

  writeFileSync(htpasswd, next.htpasswd)
  await update()
  const message = await waitFor('the update to be paused', WAIT_MS, async () => {
    const service = asJson(await cluster.call(first, 'GET', '/services/night'))
    const status = asJson(service['UpdateStatus'] ?? {})
    return status['State'] === 'paused' ? status['Message'] : undefined
  })
  expect(message).toContain('the registry refused the credentials')
  expect(await cluster.untilRunning(first, 'night', 1)).toMatchObject([{ id: old?.id }])

  await docker(first, 'login', '-u', user, '-p', next.password, registry)
  await update('--with-registry-auth')
  await waitFor('the new task to run', WAIT_MS, async () => {
    const tasks = await cluster.listTasks(first, 'night')
    return tasks.find(({ id, state }) => id !== old?.id && state === 'running')
  })
})
