/**
 * Tests managing a node's images with the unmodified docker CLI, including that an image needed by
 * a service cannot be removed. The node under test is a worker that runs a registry on loopback.
 * All hosts can also reach the registry over TLS, with a password. The registry's certificate is
 * stored under `/etc/docker`.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Host } from '../../deploy/quickstart/cluster.ts'
import {
  buildImage,
  busyboxLayer,
  formatOciArchive,
  formatTar,
  imageFile,
  pushImage,
} from '../../deploy/quickstart/image.ts'
import { MEDIA_TYPES, newIndex } from '../../engine/images/format/manifest.ts'
import { normalizeArchitecture } from '../../lib/docker/platform.ts'
import { listAt, parseJson, textAt } from '../../lib/json/json.ts'
import { TestAuthority } from '../client-certificate.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { REGISTRY_USER } from './image-host.ts'
import { waitFor } from './waits.ts'

const PORT = 5_000
const TLS_PORT = 5_443
const CERTIFICATES = '/etc/docker/certs.d'
const APP = `127.0.0.1:${PORT}/app`
const WAIT_MS = 60_000
const run = promisify(execFile)

const image = buildImage({
  name: 'app:1',
  layers: [busyboxLayer(), [imageFile('noise', randomBytes(3e6))]],
  config: { Cmd: ['sleep', '1000'], Labels: { of: 'app' }, Env: ['A=1'] },
})

let cluster: Cluster
let leader: Host
let worker: Host
let registry: ChildProcess
/** The `host:port` of the registry that requires TLS and a password. */
let locked: string
const registries: ChildProcess[] = []
/**
 * The topmost directory that the test setup created for the registry's certificate. It is deleted
 * after the tests.
 */
let madeFolder: string | undefined

beforeAll(async () => {
  cluster = await openCluster(41, { hosts: 2, managers: 1 })
  leader = await cluster.leader()
  const [other] = cluster.hosts.filter((host) => host !== leader)
  if (other === undefined) throw new Error('two hosts are needed')
  worker = other
  locked = `${worker.address}:${TLS_PORT}`
  registry = await startRegistry(PORT)
  await pushImage(`http://${worker.address}:${PORT}`, image)
})

afterAll(async () => {
  for (const child of registries) child.kill('SIGKILL')
  // Removes the registry's certificate, along with any parent directories that the test created.
  if (madeFolder !== undefined) rmSync(madeFolder, { recursive: true })
  cluster?.close()
})

/**
 * Starts a registry in the worker's network namespace. All registries that this function starts
 * share one storage directory, so they serve the same images.
 */
async function startRegistry(port: number, tls = '', settings = ''): Promise<ChildProcess> {
  const { folder } = cluster.state.place
  const config = join(folder, `registry-${port}.yml`)
  writeFileSync(
    config,
    `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: ${join(folder, 'registry')}}, delete: {enabled: true}}
http: {addr: "0.0.0.0:${port}", secret: s${tls}}
${settings}
`,
  )
  const command = ['docker-registry', 'serve', config]
  const child = spawn('nsenter', [`--net=/run/netns/${worker.netns}`, '--', ...command], {
    stdio: 'ignore',
  })
  registries.push(child)
  await waitFor('the registry', WAIT_MS, async () => {
    // The registry accepts only TLS and refuses this request over plain HTTP. Even a refusal shows
    // that the registry is running.
    const answer = await fetch(`http://${worker.address}:${port}/v2/`).catch(() => undefined)
    return answer === undefined ? undefined : true
  })
  return child
}

async function docker(...args: readonly string[]): Promise<string> {
  const { folder } = cluster.state.place
  const DOCKER_HOST = `unix://${worker.socket}`
  const env = { ...process.env, DOCKER_CONFIG: folder, DOCKER_HOST }
  const { stdout } = await run('docker', args, { env, timeout: WAIT_MS })
  return stdout.trim()
}

const list = async (...args: readonly string[]): Promise<readonly string[]> =>
  (await docker('images', '--format', '{{.Repository}}:{{.Tag}}', ...args)).split('\n')

test('an image is pulled, inspected, tagged and removed', async () => {
  const pulled = await docker('pull', `${APP}:1`)
  const again = await docker('pull', `${APP}:1`)

  expect(pulled).toContain(`Status: Downloaded newer image for ${APP}:1`)
  expect(pulled).toContain(`Digest: ${image.manifest.digest}`)
  expect(again).toContain(`Status: Image is up to date for ${APP}:1`)
  expect(await list()).toEqual(expect.arrayContaining([`${APP}:1`, IMAGE]))
  expect(await list('--filter', 'label=of=app')).toEqual([`${APP}:1`])
  const format = '{{.Id}} {{.Os}} {{.Config.Env}} {{len .RootFS.Layers}}'
  expect(await docker('image', 'inspect', '--format', format, `${APP}:1`)).toBe(
    `${image.config.digest} linux [A=1] 2`,
  )
  expect((await docker('history', '-q', `${APP}:1`)).split('\n')).toHaveLength(2)

  await docker('tag', `${APP}:1`, 'mine:2')
  expect(await docker('rmi', `${APP}:1`)).toBe(`Untagged: ${APP}:1`)
  expect(await docker('rmi', 'mine:2')).toBe(`Untagged: mine:2\nDeleted: ${image.config.digest}`)
  await expect(docker('image', 'inspect', 'mine:2')).rejects.toThrow('No such image: mine:2')
})

test('an image is saved and loaded unchanged, plain and compressed', async () => {
  const file = join(cluster.state.place.folder, 'app.tar')
  await docker('pull', `${APP}:1`)
  await docker('save', '-o', file, `${APP}:1`)
  writeFileSync(`${file}.gz`, gzipSync(readFileSync(file)))
  writeFileSync(`${file}.zst`, zstdCompressSync(readFileSync(file)))
  for (const program of ['xz', 'bzip2']) execFileSync(program, ['-1', '--keep', file])

  for (const ending of ['', '.gz', '.zst', '.xz', '.bz2']) {
    await docker('rmi', `${APP}:1`)
    expect(await docker('load', '-i', `${file}${ending}`)).toBe(`Loaded image: ${APP}:1`)
    const id = await docker('image', 'inspect', '--format', '{{.Id}}', `${APP}:1`)
    expect(id).toBe(image.config.digest)
  }
  await docker('rmi', `${APP}:1`)
})

function newVariant(architecture: string, name: string) {
  const built = buildImage({
    name,
    architecture,
    layers: [[imageFile('for', architecture)]],
    config: { Cmd: ['/for'] },
  })
  const { digest, bytes } = built.manifest
  const platform = { os: 'linux', architecture, variant: '' }
  return { ...built, mediaType: MEDIA_TYPES.ociManifest, digest, sizeBytes: bytes.length, platform }
}

test('an image for another platform is loaded, tagged and pushed, but not run or pulled', async () => {
  const file = join(cluster.state.place.folder, 'foreign.tar')
  const foreign = newVariant('s390x', 'foreign:1')
  const name = `127.0.0.1:${PORT}/foreign:1`
  writeFileSync(file, formatOciArchive([foreign]))

  expect(await docker('load', '-i', file)).toBe('Loaded image: foreign:1')
  await docker('tag', 'foreign:1', name)
  expect(await docker('push', name)).toContain(foreign.digest)
  const TaskTemplate = {
    ContainerSpec: { Image: 'foreign:1' },
    RestartPolicy: { Condition: 'none' },
    Placement: { Constraints: ['node.role==worker'] },
  }
  await cluster.call(leader, 'POST', '/services/create', { Name: 'foreign', TaskTemplate })
  await expect
    .poll(async () => (await cluster.listTasks(leader, 'foreign'))[0]?.error)
    .toContain('is for linux/s390x')
  await cluster.call(leader, 'DELETE', '/services/foreign')
  await docker('rmi', 'foreign:1', name)

  await expect(docker('pull', name)).rejects.toThrow('is for linux/s390x, but this node is linux/')
  await expect(docker('pull', '--platform', 's390x', name)).rejects.toThrow(
    'does not match the platform of this node',
  )
})

test('an archive keeps all platforms of an image, or the chosen ones', async () => {
  const own = normalizeArchitecture(process.arch)
  const variants = ['s390x', own, 'riscv64'].map((each) => newVariant(each, 'many:1'))
  // The index also lists a variant whose blobs are not in the archive.
  const { bytes, sizeBytes: size, ...index } = newIndex([newVariant('ppc64le', ''), ...variants])
  const annotations = { 'io.containerd.image.name': 'many:1' }
  const blobs = new Map(variants.flatMap((each) => [...each.blobs])).set(index.digest, bytes)
  // Docker 29 lists a signature in this way. It is no image, so its blob is not read.
  const signature = {
    ...index,
    size,
    digest: `sha256:${'0'.repeat(64)}`,
    annotations: { 'io.containerd.manifest.subject': index.digest },
  }
  const manifests = [{ ...index, size, annotations }, signature]
  const whole = formatTar([
    imageFile('index.json', JSON.stringify({ manifests })),
    ...[...blobs].map(([digest, data]) => imageFile(`blobs/${digest.replace(':', '/')}`, data)),
  ])
  const ask = (path: string, input?: Uint8Array): Buffer => {
    const upload = input ? ['-H', 'Content-Type: application/x-tar', '--data-binary', '@-'] : []
    const args = ['-s', '--unix-socket', worker.socket, ...upload, `http://node/images/${path}`]
    return execFileSync('curl', args, { input: input ?? '', timeout: WAIT_MS })
  }
  const reload = async (archive: Uint8Array, query = ''): Promise<readonly string[]> => {
    await docker('rmi', '--force', 'many:1')
    expect(String(ask(`load?${query}`, archive))).toContain('Loaded image: many:1')
    const listed = listAt(parseJson(String(ask('many:1/json?manifests=1'))), 'Manifests')
    return listed.map((each) => textAt(each, 'ImageData', 'Platform', 'architecture'))
  }

  expect(await reload(whole)).toEqual([own, 's390x', 'riscv64'])
  expect(await reload(ask('many:1/get'))).toEqual([own, 's390x', 'riscv64'])
  expect(String(ask('many:1/json?platform=riscv64'))).toContain('"Architecture":"riscv64"')
  expect(String(ask('many:1/get?platform=ppc64le'))).toContain('does not provide the specified')
  const two = 'platform=riscv64&platform=s390x'
  expect(await reload(ask(`many:1/get?${two}`))).toEqual(['s390x', 'riscv64'])
  expect(await reload(whole, 'platform=s390x')).toEqual(['s390x'])
  await docker('rmi', 'many:1')
})

test('an image is pushed with its layers, and all tags of a repository are pulled', async () => {
  await docker('pull', `${APP}:1`)
  const own = `127.0.0.1:${PORT}/team/app`
  for (const tag of ['1', '2']) await docker('tag', `${APP}:1`, `${own}:${tag}`)
  const pushed = await docker('push', `${own}:1`)
  const again = await docker('push', '--all-tags', own)

  expect(pushed).toContain(`The push refers to repository [${own}]`)
  // The registry already has these layers, because the same image exists in another repository.
  expect(pushed.match(/Mounted from app/g)).toHaveLength(2)
  expect(pushed).toContain(
    `1: digest: ${image.manifest.digest} size: ${image.manifest.bytes.length}`,
  )
  expect(again.match(/Layer already exists/g)?.length).toBeGreaterThanOrEqual(2)
  expect(again).toContain('2: digest: ')
  await expect(docker('push', `${own}:3`)).rejects.toThrow('tag does not exist')
  await docker('rmi', `${own}:1`, `${own}:2`, `${APP}:1`)
  const pulled = await docker('pull', '--all-tags', own)
  expect(pulled).toContain(`Status: Downloaded newer image for ${own}`)
  expect((await list(own)).toSorted()).toEqual([`${own}:1`, `${own}:2`])
  await docker('rmi', `${own}:1`, `${own}:2`)
})

test('a tar archive is imported as an image, and reusing its tag leaves it dangling', async () => {
  const { folder } = cluster.state.place
  const [root] = image.layers
  const name = `127.0.0.1:${PORT}/imported:1`
  writeFileSync(join(folder, 'root.tar'), root ?? '')
  writeFileSync(join(folder, 'root.tar.gz'), gzipSync(root ?? ''))
  const change = ['--change', 'CMD ["sleep", "1000"]', '--change', 'ENV A=1 B="x y"']
  const id = await docker('import', ...change, '-m', 'first', join(folder, 'root.tar'), name)

  const format = '{{.Id}} {{.Comment}} {{.Config.Cmd}} {{.Config.Env}}'
  expect(await docker('image', 'inspect', '--format', format, name)).toBe(
    `${id} first [sleep 1000] [A=1 B=x y]`,
  )
  expect(await docker('push', name)).toContain('Pushed')
  const second = await docker('import', join(folder, 'root.tar.gz'), name)
  const dangling = ['--quiet', '--no-trunc', '--filter', 'dangling=true']
  expect(second).not.toBe(id)
  expect(await docker('images', ...dangling)).toBe(id)
  expect(await docker('image', 'prune', '--force')).toContain(`deleted: ${id}`)
  expect(await docker('rmi', name)).toContain(`Deleted: ${second}`)
  writeFileSync(join(folder, 'text.tar'), 'no archive at all, but a text'.repeat(100))
  await expect(docker('import', join(folder, 'text.tar'))).rejects.toThrow('not a tar archive')
  // Docker accepts empty input too, and scripts use it to create an image without files.
  const empty = await docker('import', '/dev/null')
  expect(await docker('rmi', empty)).toContain(`Deleted: ${empty}`)
})

test('digests and logins use the registry, and the disk usage is measured', async () => {
  const login = ['login', '-u', 'user', '-p', 'word', `127.0.0.1:${PORT}`]
  const resolved = await cluster.call(worker, 'GET', `/distribution/${APP}:1/json`)

  expect(resolved).toMatchObject({ Descriptor: { digest: image.manifest.digest } })
  expect(await docker(...login)).toContain('Login Succeeded')
  const df = await docker('system', 'df', '--format', '{{.Type}} {{.TotalCount}}')
  expect(df).toMatch(/^Images 1\nContainers 0\nLocal Volumes 0/)
})

test('a service on all nodes uses a private registry with its certificate and login', async () => {
  const { folder } = cluster.state.place
  const authority = await TestAuthority.create()
  const { cert, key } = await authority.issue('CN=registry', worker.address)
  const files = { 'tls.pem': cert, 'tls.key': key, htpasswd: REGISTRY_USER.htpasswd }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  const tls = `, tls: {certificate: ${join(folder, 'tls.pem')}, key: ${join(folder, 'tls.key')}}`
  const auth = `auth: {htpasswd: {realm: locked, path: ${join(folder, 'htpasswd')}}}`
  await startRegistry(TLS_PORT, tls, auth)
  const { name, password } = REGISTRY_USER
  const login = (word: string): Promise<string> => docker('login', '-u', name, '-p', word, locked)

  await expect(login(password)).rejects.toThrow('certificate')
  madeFolder = mkdirSync(join(CERTIFICATES, locked), { recursive: true })
  writeFileSync(join(CERTIFICATES, locked, 'ca.crt'), authority.cert)
  await expect(login('wrong')).rejects.toThrow('401 Unauthorized')
  expect(await login(password)).toContain('Login Succeeded')
  const service = ['service', 'create', '-d', '--name', 'private', '--with-registry-auth']
  const env = { ...process.env, DOCKER_CONFIG: folder, DOCKER_HOST: `unix://${leader.socket}` }
  await run(
    'docker',
    [...service, '--mode', 'global', '--stop-grace-period', '0s', `${locked}/app:1`],
    {
      env,
      timeout: WAIT_MS,
    },
  )

  await cluster.untilRunning(leader, 'private', 2)
  const stored = JSON.stringify(await cluster.call(leader, 'GET', '/services/private'))
  expect(stored).toContain(`${locked}/app:1@${image.manifest.digest}`)
  // The registry credentials must not appear on any disk in base64, the form in which clients send
  // them. Clients may add further JSON fields, so search only for the first 39 bytes. Base64
  // encodes three bytes at a time, and 39 is a multiple of three, so later bytes cannot change that
  // prefix.
  const secret = Buffer.from(`{"username":"${name}","password":"${password}"`).subarray(0, 39)
  const kept = cluster.hosts.map((host) => host.stateDirectory)
  const search = ['-rlF', secret.toString('base64url'), ...kept]
  await expect(run('grep', search)).rejects.toMatchObject({ code: 1, stdout: '' })
  await cluster.call(leader, 'DELETE', '/services/private')
  await waitFor('its containers to go', WAIT_MS, async () =>
    (await docker('ps', '-aq')) === '' ? true : undefined,
  )
  await docker('rmi', '-f', `${locked}/app@${image.manifest.digest}`)
})

test('a service can move to another node after a registry password change and one new login', async () => {
  const { folder } = cluster.state.place
  const env = { ...process.env, DOCKER_CONFIG: folder, DOCKER_HOST: `unix://${leader.socket}` }
  const service = (...args: readonly string[]): Promise<unknown> =>
    run('docker', ['service', ...args], { env, timeout: WAIT_MS })
  const on = ({ name }: Host): string => `node.hostname==${name}`
  const create = (name: string): Promise<unknown> =>
    service(
      ...['create', '-d', '--name', name, '--with-registry-auth', '--constraint', on(leader)],
      ...['--stop-grace-period', '0s', `${locked}/app:1`],
    )
  await create('moving')
  await cluster.untilRunning(leader, 'moving', 1)

  writeFileSync(join(folder, 'htpasswd'), REGISTRY_USER.next.htpasswd)
  await docker('login', '-u', REGISTRY_USER.name, '-p', REGISTRY_USER.next.password, locked)
  await create('other')
  const move = ['--constraint-rm', on(leader), '--constraint-add', on(worker)]
  await service('update', '-d', ...move, 'moving')

  const { id } = await cluster.nodeOf(leader, worker)
  await waitFor('the task to run on the worker', WAIT_MS, async () =>
    (await cluster.listTasks(leader, 'moving')).some(
      ({ nodeId, state }) => nodeId === id && state === 'running',
    )
      ? true
      : undefined,
  )
  for (const name of ['moving', 'other']) await cluster.call(leader, 'DELETE', `/services/${name}`)
  await waitFor('its containers to go', WAIT_MS, async () =>
    (await docker('ps', '-aq')) === '' ? true : undefined,
  )
  await docker('rmi', '-f', `${locked}/app@${image.manifest.digest}`)
})

test('missing images are refused with Docker’s error', async () => {
  await expect(docker('pull', `${APP}:none`)).rejects.toThrow('manifest unknown')
})

test('prune removes unused images only', async () => {
  const constraints = [`node.hostname==${worker.name}`]
  await cluster.createService(leader, { name: 'web', constraints })
  await cluster.untilRunning(leader, 'web', 1)
  await docker('pull', `${APP}:1`)

  await expect(docker('rmi', IMAGE)).rejects.toThrow('(must force) - container')
  await expect(docker('rmi', '-f', IMAGE)).rejects.toThrow('being used by running container')
  const pruned = await docker('image', 'prune', '--all', '--force')

  expect(pruned).toContain(`untagged: ${APP}:1`)
  expect(pruned).toMatch(/Total reclaimed space: \d\.\d+MB/)
  expect(await list()).toEqual([IMAGE])
  await cluster.untilRunning(leader, 'web', 1)
})

test('a request fails if the registry ends meanwhile', async () => {
  const exited = once(registry, 'exit')
  registry.kill('SIGKILL')
  await exited

  await expect(docker('pull', `${APP}:1`)).rejects.toThrow('cannot reach')
})
