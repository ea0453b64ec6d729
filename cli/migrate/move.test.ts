/**
 * Tests how a move reaches Docker and brings an image. A scripted daemon plays Docker 29 with the
 * containerd image store. Its service is scaled to 0, so the move waits for no task.
 */
import { once } from 'node:events'
import { connect } from 'node:net'
import { pipeline } from 'node:stream'
import { createServer } from 'node:tls'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import { type CliResult, runCli, ScriptedDaemon } from '../../test/cli-world.ts'
import { TestAuthority } from '../../test/client-certificate.ts'
import { TestContainers } from '../../test/container-processes.ts'
import { newNodeImage } from '../../test/images.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const DIGEST = `sha256:${'1'.repeat(64)}`
const PINNED = `example.test/app:1@${DIGEST}`
const RESOLVED = { mediaType: '', digest: DIGEST, sizeBytes: 1, platforms: [] }

let swarm: StackSwarm
let docker: ScriptedDaemon

beforeEach(async () => {
  swarm = await StackSwarm.start({ nodes: 1 })
  const { backend, host } = swarm.cli
  const containers = new TestContainers(undefined, undefined, host.replace('unix://', ''))
  backend.container = () => containers.open()
  backend.images.registry.set(PINNED, RESOLVED)
})

afterEach(() => Promise.all([swarm.close(), docker.close()]))

async function startDocker(
  Labels: Json = { [STACK_LABEL]: 'shop' },
  more: Readonly<Record<string, Json>> = {},
): Promise<void> {
  const ContainerSpec = {
    Image: 'example.test/app:1',
    Mounts: [{ Type: 'volume', Source: 'data', Target: '/data' }],
    Privileges: { CredentialSpec: null, SELinuxContext: null, NoNewPrivileges: false },
    DNSConfig: {},
    Isolation: 'default',
  }
  const TaskTemplate = {
    ContainerSpec,
    Resources: { MemorySwappiness: null },
    Runtime: 'container',
  }
  const Spec = { Name: 'shop_web', Labels, TaskTemplate, Mode: { Replicated: { Replicas: 0 } } }
  const replies: Readonly<Record<string, Json | Buffer>> = {
    'GET /info': { Swarm: { NodeID: 'a', LocalNodeState: 'active', ControlAvailable: true } },
    'GET /nodes': [{ ID: 'a', Spec: { Availability: 'active' }, Status: { State: 'ready' } }],
    'GET /services': [{ ID: 'web', Spec }],
    [`GET /images/${DIGEST}/get`]: Buffer.from('loaded:1'),
    'GET /images/example.test/app:1/json': {
      Id: DIGEST,
      RepoDigests: [`example.test/app@${DIGEST}`],
    },
    ...more,
  }
  docker = await ScriptedDaemon.start(({ call }) => ({ body: replies[call] ?? [] }))
}

function migrate(from: string, ...flags: readonly string[]): Promise<CliResult> {
  const env = { DOCKER_CONFIG: swarm.pathOf('.') }
  return runCli(swarm.cli.host, ['migrate', '--from', from, '--yes', ...flags], { env })
}

test.each([
  ['a stack', { [STACK_LABEL]: 'shop' }],
  ['a single service', {}],
])('--with-registry-auth pulls for %s, and Docker gets no credentials', async (_name, labels) => {
  await startDocker(labels)
  const auth = Buffer.from('me:pass').toString('base64')
  swarm.write({ 'config.json': JSON.stringify({ auths: { 'example.test': { auth } } }) })
  const { images } = swarm.cli.backend
  images.isRefused = ({ registryAuth }) => registryAuth === ''

  expect((await migrate(docker.host, '--plan')).out).toContain('app:1 is copied')
  const { code, err } = await migrate(docker.host, '--with-registry-auth')

  expect(code, err).toBe(0)
  const { image, registryAuth = '' } = swarm.getService('web').spec?.task?.container ?? {}
  expect(image).toBe(PINNED)
  expect(Buffer.from(registryAuth, 'base64url').toString()).toContain('"password":"pass"')
  expect(images.pulls).toMatchObject([{ image, registryAuth }])
  expect(JSON.stringify(docker.asked)).not.toContain(registryAuth)
})

test('an image whose digest only an earlier copy has is copied again', async () => {
  await startDocker()
  const { images } = swarm.cli.backend
  images.known = [newNodeImage('a', ['docker.io/library/loaded:1'])]
  images.pullEvents = () => {
    throw new SwarmError('not-found', 'the registry has no such image')
  }
  const { code, err } = await migrate(docker.host)

  expect(code, err).toBe(0)
  expect(err).toMatch(/warning: .* is copied from Docker.*no such image/)
  expect(images.known.flatMap(({ names }) => names)).toMatchObject([{ name: 'example.test/app:1' }])
})

test.each([
  ['removes the volume that it has created', []],
  ['keeps a volume that the node had before the managers knew it', ['data']],
])('a copy that fails %s', async (_what, names) => {
  await startDocker(undefined, { 'GET /volumes': { Volumes: [{ Name: 'data', Driver: 'local' }] } })
  for (const name of names) await swarm.cli.run('volume', 'create', name)

  const { err } = await migrate(docker.host)

  expect(err).toMatch(/copying volume data.*runs in Docker again/s)
  expect((await swarm.cli.run('volume', 'ls', '-q')).out.split('\n')).toEqual([...names, ''])
})

test('--from-certs shows a certificate to Docker, and checks that of Docker', async () => {
  await startDocker()
  const authority = await TestAuthority.create()
  const tls = { ca: authority.cert, requestCert: true, ...(await authority.issue('CN=docker')) }
  const server = createServer(tls, (socket) =>
    pipeline(socket, connect(docker.host.replace('unix://', '')), socket, () => undefined),
  )
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = server.address()
  const from = `tcp://127.0.0.1:${typeof address === 'object' ? address?.port : ''}`
  const plan = (): Promise<CliResult> =>
    migrate(from, '--plan', '--from-certs', swarm.pathOf('certs'))
  const { cert, key } = await authority.issue('CN=admin')

  expect((await plan()).err).toContain('certs/ca.pem')
  swarm.write({ 'certs/ca.pem': authority.cert, 'certs/cert.pem': cert, 'certs/key.pem': key })
  expect((await plan()).out).toContain('service shop_web moves')
  swarm.write({ 'certs/ca.pem': (await TestAuthority.create()).cert })
  expect((await plan()).err).toContain(`connection to ${from} failed`)
})
