/**
 * Sample requests for each HTTP API operation: one that succeeds, and one per additional status
 * code. The requests assume a node that has objects of every kind. Tests send them unchanged
 * (`statuses.test.ts`) or with random mutations (`fuzz/requests.ts`).
 */

import { hash } from 'node:crypto'
import { formatPass } from '../api/access/job-passes.ts'
import type { PullEvent, PullRequest } from '../engine/runtime/node-image.ts'
import { SwarmError } from '../lib/errors.ts'
import { writeTar } from '../lib/io/tar.ts'
import { formatUnlockKey } from '../manager/model/keys/unlock-key.ts'
import { lazyApiSigner } from '../node/io/lazy-signer.ts'
import { emptyRole, emptyToken } from '../proto/gen/access.ts'
import { emptyFollowedBranch } from '../proto/gen/branches.ts'
import { emptyDestination, emptyDestinationSpec } from '../proto/gen/notify.ts'
import { emptyCanary } from '../proto/gen/objects.ts'
import { emptyProductionUpdate } from '../proto/gen/production.ts'
import { emptyFailure, emptyHostCertificate, emptyRouting } from '../proto/gen/routes.ts'
import { emptyJobRun, emptyJobSchedule, emptyScheduleStatus } from '../proto/gen/schedules.ts'
import { emptyContainerSpec, emptyNetworkSpec, emptyTaskSpec } from '../proto/gen/specs.ts'
import {
  emptyEnvRevision,
  emptyPreview,
  emptyPreviewData,
  emptyStackSettings,
} from '../proto/gen/stack-settings.ts'
import { emptyStandaloneOptions } from '../proto/gen/standalone.ts'
import { DEFAULT_BRANCH_SETTINGS } from '../rules/git-settings.ts'
import { type ApiClient, member } from './api-client.ts'
import { SMALL_WORLD, TestBackend, WALL_MS } from './backend.ts'
import { cluster, config, login, network, secret, service, stack, task } from './build.ts'
import { TestContainers } from './container-processes.ts'
import { newNodeImage } from './images.ts'
import { MEASURED_SCHEDULE } from './leader-metrics.ts'
import { addCheckpoint, POINT, withBackedUpStack, withImport, withVolumes } from './volume-world.ts'

const running = { state: 'running', container: { containerId: 'here', pid: 7 } } as const
const ended = { state: 'complete', container: { containerId: 'ended' } } as const
const named = (name: string) => ({ spec: { annotations: { name } } })
const UNLOCK_KEY = new Uint8Array(32).fill(7)
const web = service({
  id: 'web',
  spec: {
    annotations: { name: 'web', labels: new Map([['com.docker.stack.namespace', 'shop']]) },
  },
})
const deployed = web.spec === undefined ? [] : [web.spec]
const REPOSITORY = 'https://git.example.com/shop.git'
const TRUSTING = {
  ...emptyToken,
  id: 'token2',
  name: 'job',
  role: 'view',
  trust: { issuer: 'https://ci.invalid', audience: 'a', claims: [{ name: 'sub', values: ['a'] }] },
}
/** A renewal asks no issuer. */
const RENEWAL = {
  Identity: 'identity',
  Pass: formatPass(TRUSTING, {
    tokenId: TRUSTING.id,
    job: 'a',
    identityHash: hash('sha256', 'identity', 'base64url'),
    checkedMs: Date.UTC(2099, 0),
    expiresMs: Date.UTC(2099, 0),
  }),
}
const WORLD = {
  ...SMALL_WORLD,
  clusters: [cluster({ rootCa: {}, spec: { autolockManagers: true }, unlockKey: UNLOCK_KEY })],
  services: [
    { ...web, previousSpec: web.spec },
    service({
      id: 'tagged',
      spec: {
        annotations: { name: 'tagged', labels: new Map([['tsswarm.follow', 'tag']]) },
        task: { container: { image: 'web:1' } },
        mode: { kind: 'replicated', replicated: { replicas: 0 } },
      },
    }),
    service({ id: 'stuck', updateStatus: { state: 'paused' } }),
    ...[[], [{ ...emptyJobRun, number: 1 }]].map((runs) =>
      service({
        id: runs.length === 0 ? 'nightly' : 'overdue',
        spec: {
          mode: { kind: 'globalJob', globalJob: {} },
          schedule: { ...emptyJobSchedule, cron: '@yearly' },
        },
        jobStatus: { iteration: runs.length, lastExecutionMs: 0 },
        scheduleStatus: { ...emptyScheduleStatus, runs },
      }),
    ),
    service({
      id: 'tried',
      spec: { mode: { kind: 'replicated', replicated: { replicas: 0 } } },
      canary: { ...emptyCanary, isReady: true },
    }),
  ],
  stacks: [1, 2].map((revision) => stack({ id: `r${revision}`, revision, services: deployed })),
  branches: [
    {
      ...emptyFollowedBranch,
      id: 'branch1',
      stack: 'shop',
      settings: { ...DEFAULT_BRANCH_SETTINGS, repository: REPOSITORY, webhookSecret: 'hook' },
    },
  ],
  stackSettings: [
    {
      ...emptyStackSettings,
      id: 'settings1',
      stack: 'new',
      revisions: [2, 1].map((number) => ({ ...emptyEnvRevision, number })),
    },
    {
      ...emptyStackSettings,
      id: 'settings2',
      stack: 'pr-1',
      preview: {
        ...emptyPreview,
        id: 'preview1',
        untilMs: 1e12,
        data: { ...emptyPreviewData, source: 'shop', state: 'ready' as const },
      },
    },
  ],
  tokens: [{ ...emptyToken, id: 'token1', name: 'ci', role: 'view' }, TRUSTING],
  roles: [{ ...emptyRole, id: 'role1', name: 'own' }],
  logins: [login('quay.io')],
  secrets: [
    secret({ id: 'key', ...named('key') }),
    secret({ id: 'hook', spec: { ...named('hook').spec, data: Buffer.from('x') } }),
  ],
  configs: [config({ id: 'key', ...named('key') })],
  destinations: [
    {
      ...emptyDestination,
      id: 'destination1',
      spec: { ...emptyDestinationSpec, name: 'chat', url: 'https://chat.example/hook' },
    },
    {
      ...emptyDestination,
      id: 'destination2',
      spec: { ...emptyDestinationSpec, name: 'alive', type: 'heartbeat' as const },
      isPaused: true,
    },
  ],
  certificates: [
    { ...emptyHostCertificate, id: 'cert1', name: 'a.example.com', failure: emptyFailure },
    { ...emptyHostCertificate, id: 'cert2', name: 'b.example.com' },
  ],
  tasks: [
    task({ id: 'here', nodeId: 'node1', serviceId: 'web', status: running }),
    task({ id: 'ended', nodeId: 'node1', slot: 2, status: ended }),
  ],
}
/**
 * The node states in which a sample request can be sent: manager, worker, outside any cluster, and
 * locked.
 */
export const NODES = {
  manager: {},
  worker: { isManager: false },
  outside: { isManager: false, state: 'inactive' },
  locked: { isManager: false, state: 'locked' },
} as const

export type Call = {
  /** The id or name that replaces `{id}` or `{name}` in the request's path. */
  readonly id?: string
  readonly query?: string
  readonly body?: unknown
  readonly headers?: Readonly<Record<string, string>>
  /** The sign-in code from a dashboard link, which is sent as the request's body. */
  readonly code?: string
  readonly node?: keyof typeof NODES
  /** The directory that holds the simulated containers' files. */
  readonly root?: string
  /**
   * The generation number of the `front` network's encryption keys, or 0 if the network is not
   * encrypted. Each key rotation increases it.
   */
  readonly keys?: number
  /** Whether the swarm has the volumes of `volume-world.ts`. */
  readonly hasVolumes?: boolean
  /** As with `hasVolumes`, but the busy volumes wait for an upload. */
  readonly hasImport?: boolean
  /** Whether the swarm has the stack `blog`, whose volume has a backup. */
  readonly hasBackedUpStack?: boolean
  /** With `hasBackedUpStack`: whether that volume also has a checkpoint. */
  readonly hasCheckpoint?: boolean
  /** Whether the swarm has no settings for routes, and no local CA. */
  readonly lacksRouting?: boolean
  /** Whether the swarm has a destination for its own backups. */
  readonly hasSchedule?: boolean
  /** Whether the swarm's backups have a destination and a password. */
  readonly hasDestination?: boolean
}
/**
 * The sample requests for one API operation. The main request succeeds. `also` holds one request
 * per additional status code.
 */
export type Calls = Call & { readonly also?: Readonly<Record<number, Call>> }

const IMAGE = { ContainerSpec: { Image: 'nginx' } }
const JOIN = { RemoteAddrs: ['10.0.0.9:2377'], JoinToken: 'SWMTKN-1-a-b' }
const NODE = { Role: 'worker', Availability: 'active' }
const FILE = { Name: 'new', Data: 'eA==' }
const ROLE = { Permissions: ['service:read'] }
const BACKUP = { Destination: { Repository: '/backups', PasswordSecret: 'key' } }
const STORED = { From: { Repository: '/backups', Password: 'eA==' }, SwarmID: 'cluster1' }
const BAD_FILTER = { query: 'filters=x' }
const RESOLVED = {
  mediaType: 'application/vnd.oci.image.manifest.v1+json',
  digest: `sha256:${'0a'.repeat(32)}`,
  sizeBytes: 7,
  platforms: [{ os: 'linux', architecture: 'amd64', variant: '' }],
}
/** An empty tar archive, and one with an empty file `a`. */
const NO_FILES = Buffer.alloc(1_024)
const ROUTING = { ...emptyRouting, id: 'routing', localCa: await lazyApiSigner.createCa(WALL_MS) }
const SERVER = await lazyApiSigner.issue(
  {
    usage: 'server',
    commonName: 'shop',
    hosts: ['shop.example.com'],
    nowMs: WALL_MS,
    notAfterMs: Date.UTC(2099, 0),
  },
  ROUTING.localCa,
)
const ONE_FILE = await newArchive('a')

const WITH_PASSWORD: Calls = {
  headers: { 'tsswarm-backup-password': btoa('a password') },
  also: { 400: { headers: {} } },
}

export const CALLS: Readonly<Record<string, Calls>> = {
  'GET /containers/json': { also: { 400: BAD_FILTER } },
  'GET /containers/{id}/json': { id: 'here' },
  'GET /containers/{id}/top': { id: 'here' },
  'GET /containers/{id}/changes': { id: 'here' },
  'GET /containers/{id}/export': { id: 'here' },
  'GET /containers/{id}/logs': { id: 'here', query: 'stdout=1' },
  'GET /containers/{id}/stats': { id: 'here', query: 'stream=0&one-shot=1' },
  'POST /containers/create': {
    query: 'name=new',
    body: { Image: 'web:1' },
    also: { 400: { body: {} }, 404: { body: { Image: 'none' } }, 409: { query: 'name=busy' } },
  },
  'POST /containers/{id}/start': { id: 'idle', also: { 304: { id: 'busy' } } },
  'POST /containers/{id}/restart': { id: 'busy' },
  'POST /containers/{id}/pause': { id: 'busy' },
  'POST /containers/{id}/unpause': { id: 'paused' },
  'POST /containers/{id}/rename': {
    id: 'busy',
    query: 'name=new',
    also: { 409: { query: 'name=idle' } },
  },
  'POST /containers/{id}/update': { id: 'busy', body: { Memory: 2 ** 25 } },
  'DELETE /containers/{id}': {
    id: 'idle',
    also: { 400: { query: 'link=1' }, 409: { id: 'busy' } },
  },
  'POST /containers/{id}/resize': { id: 'here', query: 'h=1&w=1' },
  'POST /containers/{id}/stop': { id: 'here', also: { 304: { id: 'ended' } } },
  'POST /containers/{id}/kill': { id: 'here', also: { 409: { id: 'ended' } } },
  'POST /containers/{id}/attach': {
    id: 'here',
    query: 'stream=1&stdout=1',
    also: { 400: { query: 'stream=1&detachKeys=xx' } },
  },
  // Sent as a WebSocket handshake, this request gets status 101. As plain HTTP, it gets 400.
  'GET /containers/{id}/attach/ws': { id: 'here', query: 'stream=1&stdout=1' },
  'POST /containers/{id}/wait': { id: 'ended', also: { 400: { query: 'condition=x' } } },
  'HEAD /containers/{id}/archive': {
    id: 'here',
    query: 'path=/api-calls.ts',
    also: { 400: { query: '' } },
  },
  'GET /containers/{id}/archive': {
    id: 'here',
    query: 'path=/api-calls.ts',
    also: { 400: { query: '' } },
  },
  'PUT /containers/{id}/archive': {
    id: 'here',
    query: 'path=/',
    body: NO_FILES,
    // To provoke a 403, upload a file to a container whose root directory is `/sys`. Linux refuses
    // to create files there, and the API reports that refusal as 403.
    also: { 400: { query: '' }, 403: { body: ONE_FILE, root: '/sys' } },
  },
  'GET /images/json': {},
  'POST /images/create': {
    query: 'fromImage=web&tag=1',
    also: { 404: { query: 'fromImage=none&tag=1' } },
  },
  'GET /images/search': { query: 'term=web' },
  'POST /images/{name}/push': { id: 'web:1' },
  'GET /images/{name}/json': { id: 'web:1' },
  'GET /images/{name}/history': { id: 'web:1' },
  'POST /images/{name}/tag': {
    id: 'web:1',
    query: 'repo=web&tag=2',
    also: { 400: { query: 'repo=A' } },
  },
  'DELETE /images/{name}': { id: 'web:1', also: { 409: { id: 'used' } } },
  'POST /images/prune': {},
  'POST /build': { query: 't=web', also: { 400: { query: 't=A' } } },
  'POST /build/prune': {},
  'POST /commit': { query: 'container=here', also: { 404: { query: 'container=nothing' } } },
  'POST /containers/prune': {},
  'GET /images/{name}/get': { id: 'web:1' },
  'GET /images/get': { query: 'names=web&names=used' },
  'POST /images/load': { body: Buffer.from('docker.io/library/new:1') },
  'GET /system/df': {},
  'POST /auth': {
    body: { username: 'user', password: 'word' },
    also: { 401: { body: { username: 'user', password: 'wrong' } } },
  },
  'GET /distribution/{name}/json': { id: 'web:1', also: { 401: { id: 'private' } } },
  'GET /info': {},
  'GET /version': {},
  'GET /_ping': {},
  'HEAD /_ping': {},
  'GET /events': { query: 'since=0.1.1&until=1', also: { 400: BAD_FILTER } },
  'POST /containers/{id}/exec': {
    id: 'here',
    body: { Cmd: ['say'] },
    also: { 409: { id: 'ended' } },
  },
  'POST /exec/{id}/start': { id: 'created', body: {}, also: { 409: { id: 'running' } } },
  'POST /exec/{id}/resize': { id: 'running', query: 'h=1&w=1', also: { 400: { query: 'h=x' } } },
  'GET /exec/{id}/json': { id: 'created' },
  'GET /volumes': {},
  'POST /volumes/create': { body: {} },
  'GET /volumes/{name}': { id: 'data' },
  'DELETE /volumes/{name}': { id: 'data', also: { 409: { id: 'used' } } },
  'POST /volumes/prune': {},
  'GET /networks': {},
  'GET /networks/{id}': { id: 'front' },
  'DELETE /networks/{id}': { id: 'front', also: { 403: { id: 'host' } } },
  'POST /networks/create': {
    body: { Name: 'new', Driver: 'overlay' },
    also: {
      400: { body: { Name: 'new', Driver: 'host' } },
      403: { node: 'worker' },
      404: { body: { Name: 'new', Driver: 'weave' } },
    },
  },
  'POST /networks/{id}/connect': {
    id: 'own',
    body: { Container: 'busy' },
    also: { 400: { body: { Container: 'alone' } }, 403: { id: 'bridge' } },
  },
  'POST /networks/{id}/disconnect': {
    id: 'bridge',
    body: { Container: 'busy' },
    also: { 403: { id: 'own' } },
  },
  'POST /networks/prune': {},
  'GET /nodes': {},
  'GET /nodes/{id}': { id: 'node2' },
  'DELETE /nodes/{id}': { id: 'node2', query: 'force=1' },
  'POST /nodes/{id}/update': {
    id: 'node2',
    query: 'version=1',
    body: NODE,
    also: { 400: { body: {} } },
  },
  'GET /swarm': {},
  'POST /swarm/init': {
    body: {},
    node: 'outside',
    also: { 400: { body: { SubnetSize: 30 } }, 503: { node: 'manager' } },
  },
  'POST /swarm/join': {
    body: JOIN,
    node: 'outside',
    also: { 400: { body: {} }, 503: { node: 'manager' } },
  },
  'POST /swarm/leave': { query: 'force=1', also: { 503: { query: '' } } },
  'POST /swarm/update': {
    query: 'version=1',
    body: { Dispatcher: { HeartbeatPeriod: 1e9 }, CAConfig: { NodeCertExpiry: 36e11 } },
    also: { 400: { query: '' } },
  },
  'GET /swarm/unlockkey': {},
  'POST /swarm/unlock': {
    body: { UnlockKey: formatUnlockKey(UNLOCK_KEY) },
    node: 'locked',
    also: {
      400: { body: { UnlockKey: 'x' } },
      401: { body: { UnlockKey: formatUnlockKey(new Uint8Array(32)) } },
      409: { node: 'manager' },
      503: { node: 'outside' },
    },
  },
  'GET /services': { query: 'status=1' },
  'POST /services/create': {
    body: { Name: 'new', TaskTemplate: IMAGE },
    also: {
      400: { body: {} },
      403: { body: { TaskTemplate: { ...IMAGE, Networks: [{ Target: 'bridge' }] } } },
      409: { body: { Name: 'web', TaskTemplate: IMAGE } },
    },
  },
  'GET /services/{id}': { id: 'web' },
  'DELETE /services/{id}': { id: 'web' },
  'POST /services/{id}/update': {
    id: 'web',
    query: 'version=1',
    body: { Name: 'web', TaskTemplate: IMAGE },
    also: { 400: { query: '' } },
  },
  'GET /services/{id}/logs': { id: 'web', query: 'stdout=1' },
  'GET /tasks': {},
  'GET /tasks/{id}': { id: 'here' },
  'GET /tasks/{id}/logs': { id: 'here', query: 'stdout=1' },
  'GET /tsswarm/v1/metrics': {},
  'GET /tsswarm/v1/whoami': {},
  'GET /tsswarm/v1/audit': { query: 'local=1', also: { 400: { query: 'tail=x' } } },
  'GET /tsswarm/v1/api-ca': {},
  'POST /tsswarm/v1/api-ca/rotate': {},
  'GET /tsswarm/v1/tokens': {},
  'POST /tsswarm/v1/tokens': { body: { Name: 'new', Role: 'view' }, also: { 400: { body: {} } } },
  'POST /tsswarm/v1/tokens/{name}': {
    id: 'ci',
    body: { Role: 'deploy' },
    also: { 400: { body: {} } },
  },
  'POST /tsswarm/v1/tokens/{name}/resume': { id: 'ci' },
  'DELETE /tsswarm/v1/tokens/{name}': { id: 'ci' },
  'POST /tsswarm/v1/passes': {
    body: RENEWAL,
    also: { 400: { body: {} }, 401: { body: { Identity: 'wrong' } } },
  },
  'GET /tsswarm/v1/sign-in': {},
  // No token trusts this provider, so no test sends it a request.
  'POST /tsswarm/v1/sign-in/start': {
    body: { Issuer: 'https://id.invalid' },
    also: { 400: { body: {} } },
  },
  'POST /tsswarm/v1/sign-in/finish': {
    body: { Issuer: 'https://id.invalid', Secret: 'secret', Answer: 'code=a&state=b' },
    also: { 400: { body: {} } },
  },
  'POST /tsswarm/v1/sign-in/renew': { body: { Renewal: 'token2.a' }, also: { 400: { body: {} } } },
  'POST /tsswarm/v1/sign-in/end': { body: { Renewal: 'token2.a' }, also: { 400: { body: {} } } },
  'GET /tsswarm/v1/roles': {},
  'POST /tsswarm/v1/roles': { body: { Name: 'new', ...ROLE }, also: { 400: { body: {} } } },
  'POST /tsswarm/v1/roles/{name}': { id: 'own', body: ROLE, also: { 400: { id: 'view' } } },
  'DELETE /tsswarm/v1/roles/{name}': { id: 'own', also: { 400: { id: 'view' } } },
  'GET /tsswarm/v1/routes': {},
  'GET /tsswarm/v1/routing': {},
  'POST /tsswarm/v1/routing': {
    query: 'version=1',
    body: { ACME: { Email: 'ops@example.com' }, Middlewares: { office: 'allow=192.0.2.0/24' } },
    also: { 400: { body: { HTTPPort: 443 } } },
  },
  'GET /tsswarm/v1/routing/ca': { also: { 404: { lacksRouting: true } } },
  'GET /tsswarm/v1/certificates': {},
  'POST /tsswarm/v1/certificates': {
    body: { Certificate: SERVER.certificatePem, Key: SERVER.keyPem },
    also: { 400: { body: {} } },
  },
  'DELETE /tsswarm/v1/certificates/{id}': { id: 'cert1', also: { 400: { id: 'cert' } } },
  'POST /tsswarm/v1/certificates/{id}/retry': { id: 'cert1', also: { 400: { id: 'cert2' } } },
  'POST /tsswarm/v1/ui/links': { also: { 400: { query: 'role=none' } } },
  'DELETE /tsswarm/v1/ui/links/{id}': { id: 'link' },
  'POST /tsswarm/v1/ui/sessions': { code: 'code', also: { 401: { code: 'wrong' } } },
  'DELETE /tsswarm/v1/ui/sessions': {},
  'GET /tsswarm/v1/logs': {
    query: 'service=web&grep=error',
    also: { 400: { query: '' }, 404: { query: 'stack=none' } },
  },
  'GET /tsswarm/v1/usage': {},
  'GET /tsswarm/v1/usage/history': {
    query: 'service=web',
    also: { 400: { query: '' }, 404: { query: 'node=none' } },
  },
  'POST /tsswarm/v1/reconnect': {
    body: { RemoteAddrs: ['192.0.2.9:2377'] },
    also: {
      400: { body: {} },
      404: { body: { RemoteAddrs: ['198.51.100.9'] } },
      503: { node: 'locked' },
    },
  },
  'POST /tsswarm/v1/networks/rotate-keys': {
    keys: 1,
    also: { 400: { keys: 2 }, 404: { keys: 0 } },
  },
  'POST /tsswarm/v1/services/{id}/forward': {
    id: 'web',
    query: 'port=80',
    also: { 400: { query: 'port=81' }, 409: { id: 'tagged' } },
  },
  'POST /tsswarm/v1/exec/{id}/kill': {
    id: 'running',
    query: 'signal=TERM',
    also: { 400: { query: 'signal=NOPE' }, 409: { id: 'created' } },
  },
  'POST /tsswarm/v1/containers/{name}/exec': {
    id: 'busy',
    body: { Cmd: ['say'] },
    also: {
      400: { body: {} },
      404: { id: 'here' },
      409: { id: 'idle' },
      503: { query: 'node=beta', node: 'worker' },
    },
  },
  'POST /tsswarm/v1/examine': {},
  'GET /tsswarm/v1/problems': {},
  'GET /tsswarm/v1/protection': {},
  'GET /tsswarm/v1/tasks/{id}/health': {
    id: 'here',
    also: {
      400: { id: 'ended', query: 'consistency=maybe' },
      503: { id: 'ended', node: 'worker' },
    },
  },
  'GET /tsswarm/v1/reservations': {},
  'GET /tsswarm/v1/volumes': { hasVolumes: true },
  'GET /tsswarm/v1/volumes/{name}': { id: 'shop_files', hasVolumes: true },
  'GET /tsswarm/v1/volumes/{name}/backups': {
    id: 'shop_files',
    hasVolumes: true,
    also: { 400: { id: 'shop_busy' }, 404: { query: 'node=none' } },
  },
  ...Object.fromEntries(
    Object.entries<Calls>({
      set: {
        body: { Standbys: 1, Interval: 5e9, Backup: { ...BACKUP, Every: 6e10, Keep: { Last: 1 } } },
      },
      move: { body: { Node: 'beta' } },
      promote: { body: { Node: 'beta', Force: true } },
      adopt: { body: { Node: 'beta', Epoch: 1 }, also: { 404: { body: { Node: 'none' } } } },
      backup: { body: { Settings: { ...BACKUP, Command: ['dump'] } } },
      restore: {
        body: { ...BACKUP, Source: 'shop_files', Backup: 'abcd', Node: 'beta', Replace: true },
        also: { 404: { body: { Node: 'none' } }, 409: { body: BACKUP } },
      },
      import: {
        body: {
          Node: 'beta',
          Bytes: 1,
          Fingerprint: 'x',
          Replace: true,
          Beside: ['a'],
          Constraints: ['node.role==worker'],
        },
        also: { 404: { body: { Node: 'none' } }, 409: { body: {} } },
      },
      cancel: { id: 'shop_busy', body: {} },
      look: { body: { Node: 'beta', Epoch: 1, Path: '/', Mode: 'list' } },
      discard: { body: { Node: 'beta' } },
      forget: { body: { Force: true } },
    }).map(([action, call]): [string, Calls] => [
      `POST /tsswarm/v1/volumes/{name}/${action}`,
      {
        id: 'shop_files',
        hasVolumes: true,
        ...call,
        also: { 400: { body: { Other: 1 } }, ...call.also },
      },
    ]),
  ),
  'POST /tsswarm/v1/volumes/{name}/upload': {
    id: 'shop_busy',
    query: 'operation=shop3',
    body: Buffer.from('x'),
    hasImport: true,
    also: { 400: { query: 'other=1' }, 404: { query: 'operation=none' } },
  },
  'POST /tsswarm/v1/volumes/{name}/merge': {
    id: 'shop_files',
    query: 'step=compare&id=0',
    body: Buffer.from('x'),
    hasVolumes: true,
    also: { 400: { query: 'step=other&id=0' }, 409: { query: 'step=write&id=0' } },
  },
  'POST /tsswarm/v1/backup/create': WITH_PASSWORD,
  'POST /tsswarm/v1/backup/verify': { ...WITH_PASSWORD, body: Buffer.from('x') },
  'POST /tsswarm/v1/backup/restore': { ...WITH_PASSWORD, body: Buffer.from('x'), node: 'outside' },
  'GET /tsswarm/v1/destinations': {},
  'POST /tsswarm/v1/destinations': {
    body: { Name: 'new', URL: 'https://a.example/b', Kinds: ['job'], Stacks: ['shop'] },
    also: {
      400: { body: { Name: 'new', URL: 'a.example' } },
      409: { body: { Name: 'chat', URL: 'https://a.example/b' } },
    },
  },
  'DELETE /tsswarm/v1/destinations/{id}': { id: 'chat' },
  'POST /tsswarm/v1/destinations/{id}/resume': { id: 'chat' },
  'POST /tsswarm/v1/destinations/{id}/test': { id: 'chat', also: { 400: { id: 'alive' } } },
  'GET /tsswarm/v1/production': {},
  'POST /tsswarm/v1/production': {
    query: 'plan=1',
    body: { BackupTo: 's3:s3.example.com/shop', Credentials: 'a2V5cw==', Timezone: 'UTC' },
    also: { 400: { body: { BackupTo: 'shop' } } },
  },
  'DELETE /tsswarm/v1/production': { query: 'plan=1' },
  'GET /tsswarm/v1/backup-schedule': {},
  'POST /tsswarm/v1/backup-schedule': {
    query: 'version=1',
    body: { Settings: { ...BACKUP, Every: 6e10, At: 6e10, Keep: { Last: 1 } }, Resume: true },
    also: { 400: { body: { Settings: { ...BACKUP, Stop: true } } } },
  },
  'DELETE /tsswarm/v1/backup-schedule': { query: 'version=1', also: { 400: { query: '' } } },
  'POST /tsswarm/v1/backup-schedule/run': {
    hasSchedule: true,
    also: { 400: { hasSchedule: false } },
  },
  ...Object.fromEntries(
    ['list', 'fetch'].map((action): [string, Calls] => [
      `POST /tsswarm/v1/stored-backups/${action}`,
      {
        body: { From: { Repository: '/backups', Password: 'eA==' } },
        also: { 400: { body: {} }, 404: { body: { From: { Repository: '/none' } } } },
      },
    ]),
  ),
  'POST /tsswarm/v1/stored-backups/restore': {
    query: 'plan=1',
    body: STORED,
    also: {
      400: { body: {} },
      404: { body: { ...STORED, SwarmID: 'other' } },
      503: { query: '' },
    },
  },
  'POST /tsswarm/v1/stored-backups/probe': {
    body: { BackupTo: '/backups' },
    also: { 400: { body: { BackupTo: 's3:host/bucket', Credentials: btoa('wrong') } } },
  },
  'POST /tsswarm/v1/backup/recovery-file': {
    hasDestination: true,
    body: { Context: 'shop' },
    also: { 400: { hasDestination: false } },
  },
  'GET /tsswarm/v1/overview': { query: 'history=web' },
  'POST /tsswarm/v1/services/{id}/pause': { id: 'stuck', also: { 400: { id: 'web' } } },
  'POST /tsswarm/v1/services/{id}/resume': { id: 'stuck', also: { 400: { id: 'web' } } },
  'POST /tsswarm/v1/services/{id}/promote': { id: 'tried', also: { 400: { id: 'web' } } },
  'GET /tsswarm/v1/services/{id}/runs': { id: 'overdue', also: { 400: { id: 'web' } } },
  'POST /tsswarm/v1/services/{id}/runs': {
    id: 'nightly',
    also: { 400: { id: 'web' }, 409: { id: 'overdue' } },
  },
  ...Object.fromEntries(
    ['pause', 'resume', 'check'].map((action): [string, Calls] => [
      `POST /tsswarm/v1/services/{id}/follow/${action}`,
      { id: 'tagged', also: { 400: { id: 'web' } } },
    ]),
  ),
  'POST /tsswarm/v1/services/plan': {
    body: { Spec: { Name: 'new', TaskTemplate: IMAGE } },
    also: { 400: { body: {} }, 404: { body: { ID: 'none', Spec: { TaskTemplate: IMAGE } } } },
  },
  'POST /tsswarm/v1/services/{id}/rollback/plan': {
    id: 'web',
    also: { 400: { query: 'revision=9' } },
  },
  'GET /tsswarm/v1/services/{id}/history': { id: 'web', also: { 404: { id: 'none' } } },
  'GET /tsswarm/v1/stacks/{name}/history': { id: 'shop', also: { 404: { id: 'none' } } },
  'GET /tsswarm/v1/registries': {},
  'POST /tsswarm/v1/registries/{name}': {
    id: 'ghcr.io',
    query: 'stack=shop',
    body: { Username: 'ci', Password: 'right' },
    also: { 400: { body: { Username: 'ci', Password: 'wrong' } } },
  },
  'DELETE /tsswarm/v1/registries/{name}': { id: 'quay.io', also: { 404: { id: 'none.io' } } },
  'GET /tsswarm/v1/stacks': {},
  'GET /tsswarm/v1/stacks/{name}': { id: 'shop', also: { 404: { id: 'none' } } },
  'POST /tsswarm/v1/stacks/{name}': {
    id: 'new',
    body: { Services: [{ Spec: { Name: 'new_a', TaskTemplate: IMAGE } }] },
    also: { 400: { body: { Services: [{}] } } },
  },
  'GET /tsswarm/v1/stacks/{name}/file': { id: 'shop', also: { 404: { id: 'none' } } },
  ...Object.fromEntries(
    ['plan', 'deploy'].map((action): [string, Calls] => [
      `POST /tsswarm/v1/stacks/{name}/file/${action}`,
      {
        id: 'new',
        body: { File: 'services: { a: { image: app } }' },
        also: { 400: { body: { File: 'services: 1' } } },
      },
    ]),
  ),
  'POST /tsswarm/v1/stacks/{name}/preview': {
    id: 'new',
    body: {
      DataFrom: 'blog',
      ExpiresSeconds: 3_600,
      AllowOutbound: true,
      AllowUncleaned: true,
      AllowShared: true,
      CopySecrets: true,
    },
    hasBackedUpStack: true,
    also: { 400: { body: {} }, 404: { body: { DataFrom: 'none', ExpiresSeconds: 3_600 } } },
  },
  ...listTimelineCalls('stacks', 'blog'),
  ...listTimelineCalls('volumes', 'blog_data'),
  'POST /tsswarm/v1/stacks/{name}/password': { id: 'pr-1', also: { 404: { id: 'none' } } },
  'POST /tsswarm/v1/stacks/{name}/expire': { id: 'none' },
  'DELETE /tsswarm/v1/stacks/{name}/expiry': { id: 'pr-1', also: { 404: { id: 'none' } } },
  'GET /tsswarm/v1/stacks/{name}/settings': { id: 'new' },
  'POST /tsswarm/v1/stacks/{name}/build': {
    id: 'shop',
    query: 't=web&q=1',
    body: Buffer.from('x'),
    also: { 400: { query: 'session=other' } },
  },
  'POST /tsswarm/v1/stacks/{name}/routes': {
    id: 'new',
    body: { Add: [{ Service: 'a', Route: 'new.example.com:80' }] },
    also: { 400: { body: { Remove: ['none.example.com'] } } },
  },
  'POST /tsswarm/v1/stacks/{name}/env': {
    id: 'shop',
    body: { File: 'db.env', Text: 'A=1', Set: { B: '2' }, Replace: true },
    also: { 400: { body: { Remove: ['NONE'] } } },
  },
  'DELETE /tsswarm/v1/stacks/{name}/env': { id: 'new', also: { 404: { id: 'none' } } },
  'POST /tsswarm/v1/stacks/{name}/env/rollback': { id: 'new', also: { 404: { id: 'none' } } },
  'POST /tsswarm/v1/stacks/{name}/env/deploy': { id: 'new' },
  'POST /tsswarm/v1/stacks/{name}/env/values': { id: 'new' },
  'GET /tsswarm/v1/branches': { query: 'stack=shop' },
  'POST /tsswarm/v1/stacks/{name}/follow': {
    id: 'shop',
    body: { Repository: REPOSITORY, Files: ['a.yaml'], Env: { A: 'b' }, CredentialsSecret: 'key' },
    also: { 400: { body: { Repository: '/srv/shop' } } },
  },
  'DELETE /tsswarm/v1/stacks/{name}/follow': { id: 'shop' },
  'POST /tsswarm/v1/stacks/{name}/follow/pause': { id: 'shop' },
  'POST /tsswarm/v1/stacks/{name}/follow/resume': { id: 'shop', query: 'retry=1' },
  'POST /tsswarm/v1/stacks/{name}/follow/check': { id: 'shop' },
  'POST /tsswarm/v1/stacks/{name}/follow/webhook': {
    id: 'shop',
    headers: { 'x-gitlab-token': 'x' },
    also: { 401: { headers: {} } },
  },
  'POST /tsswarm/v1/stacks/{name}/rollback': {
    id: 'shop',
    also: { 400: { query: 'revision=x' }, 404: { id: 'none' } },
  },
  'POST /tsswarm/v1/stacks/{name}/rollback/plan': {
    id: 'shop',
    also: { 400: { query: 'revision=x' }, 404: { id: 'none' } },
  },
  'GET /tsswarm/v1/stacks/{name}/original': { id: 'shop', also: { 400: { query: 'revision=x' } } },
  'DELETE /tsswarm/v1/stacks/{name}': {
    id: 'shop',
    also: { 400: { query: 'expected=x' }, 404: { id: 'none' } },
  },
  'GET /tsswarm/v1/openapi.json': {},
  ...Object.fromEntries(
    ['secrets', 'configs'].flatMap((files): [string, Calls][] => [
      [`GET /${files}`, {}],
      [`POST /${files}/create`, { body: FILE, also: { 409: { body: { ...FILE, Name: 'key' } } } }],
      [`GET /${files}/{id}`, { id: 'key' }],
      [`DELETE /${files}/{id}`, { id: 'key' }],
      [
        `POST /${files}/{id}/update`,
        { id: 'key', query: 'version=1', body: { Name: 'key' }, also: { 400: { query: '' } } },
      ],
    ]),
  ),
}

export type Ids = ReadonlyMap<string, string>

export function toUrl(operation: string, { id = '', query = '' }: Call, ids: Ids): string {
  const [, path = ''] = operation.split(' ')
  return `${path.replace(/\{\w+\}/, ids.get(id) ?? id)}?${query}`
}

export function toRequest(operation: string, call: Call, ids: Ids): Parameters<ApiClient['ask']> {
  const [method] = operation.split(' ')
  const headers = call.body instanceof Buffer ? { 'content-type': 'application/x-tar' } : {}
  const body = call.code === undefined ? call.body : { Code: ids.get(call.code) ?? call.code }
  return [`${method} ${toUrl(operation, call, ids)}`, body, { ...headers, ...call.headers }]
}

/** Returns a simulated node that has objects of every kind. One of its two volumes is in use. */
export async function newCallBackend({
  root = import.meta.dirname,
  keys = 0,
  hasVolumes = false,
  hasImport = false,
  hasBackedUpStack = false,
  hasCheckpoint = false,
  lacksRouting = false,
  hasSchedule = false,
  hasDestination = false,
}: Call = {}): Promise<TestBackend> {
  const front = network({ id: 'front', keyGeneration: keys, ...named('front') })
  const backupSchedule = hasSchedule ? MEASURED_SCHEDULE : undefined
  const clusters = WORLD.clusters.map((each) => ({ ...each, backupSchedule }))
  const plain = { ...WORLD, clusters, networks: [front], routings: lacksRouting ? [] : [ROUTING] }
  const world = hasBackedUpStack ? withBackedUpStack(plain) : plain
  const backend = new TestBackend(
    hasImport ? withImport(world) : hasVolumes ? withVolumes(world) : world,
  )
  const users = [{ taskId: 'here', isRunning: true }]
  backend.images.known = [
    newNodeImage('a', ['docker.io/library/web:1']),
    newNodeImage('b', ['docker.io/library/used:latest'], { users }),
  ]
  backend.images.pullEvents = pullKnown
  backend.images.registry.set('web:1', RESOLVED)
  backend.images.registry.set('private', new SwarmError('permission-denied', 'not for everybody'))
  backend.health.set('here', { state: 'healthy', failingStreak: 0, results: [] })
  const containers = new TestContainers(root)
  backend.container = () => containers.open()
  for (const name of ['data', 'used'])
    await backend.volumes.create({ name, labels: new Map(), options: new Map() })
  await backend.volumes.refer('used', 'here')
  await addStandalone(backend)
  if (hasDestination) {
    const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/backups' }
    await backend.write({ kind: 'productionUpdate', productionUpdate })
  }
  if (hasCheckpoint) addCheckpoint(backend)
  return backend
}

function listTimelineCalls(kind: string, id: string): Readonly<Record<string, Calls>> {
  const path = `/tsswarm/v1/${kind}/{name}`
  const common = { id, hasBackedUpStack: true, hasCheckpoint: true, hasDestination: true }
  const body = { Sources: [{ Volume: 'blog_data', ...POINT }], AsOf: POINT.At }
  return {
    [`GET ${path}/timeline`]: { ...common, also: { 400: { query: 'other=1' } } },
    [`POST ${path}/checkpoint`]: { ...common, also: { 400: { hasDestination: false } } },
    [`POST ${path}/rewind/plan`]: {
      ...common,
      body: { Point: POINT.Checkpoint },
      also: { 400: { body: { Point: 'soon' } } },
    },
    [`POST ${path}/rewind`]: {
      ...common,
      body,
      also: {
        400: { body: { ...body, Sources: [] } },
        404: { body: { ...body, Sources: [{ Volume: 'nothing', ...POINT }] } },
      },
    },
  }
}

/** Adds standalone containers in different states, and a network for them. */
async function addStandalone({ standalone }: TestBackend): Promise<void> {
  const annotations = { name: 'own', labels: new Map() }
  standalone.createNetwork({ ...emptyNetworkSpec, annotations, driver: 'bridge' })
  const create = async (name: string, network: 'bridge' | 'none' = 'bridge'): Promise<string> => {
    const { id } = await standalone.create({
      name,
      imageId: '',
      config: '{}',
      hostConfig: '{}',
      ports: [],
      endpoints: [],
      spec: { ...emptyTaskSpec, container: { ...emptyContainerSpec, image: 'web:1' } },
      options: { ...emptyStandaloneOptions, network, onBridge: network === 'bridge' },
    })
    return id
  }
  await create('idle')
  await create('alone', 'none')
  await standalone.start(await create('busy'))
  const paused = await create('paused')
  await standalone.start(paused)
  await standalone.pause(paused)
}

/** Simulates pulls from a registry that contains only the image `web`. */
function* pullKnown(_signal: AbortSignal, { image }: PullRequest): Generator<PullEvent> {
  if (!image.includes('web')) throw new SwarmError('not-found', `image ${image} is not known there`)
  yield { kind: 'done', digest: 'sha256:new', isNew: true }
}

/**
 * Creates two exec instances in a container and starts one of them. Also creates a dashboard
 * sign-in link.
 */
export async function createExecs(client: Pick<ApiClient, 'ask'>): Promise<Ids> {
  const ids = new Map<string, string>()
  for (const [name, command] of [
    ['created', 'say'],
    ['running', 'sleep'],
  ] as const) {
    const { body } = await client.ask('POST /containers/here/exec', { Cmd: [command] })
    ids.set(name, String(member(body, 'Id')))
  }
  await client.ask(`POST /exec/${ids.get('running')}/start`, { Detach: true })
  ids.set('code', String(member((await client.ask('POST /tsswarm/v1/ui/links')).body, 'Code')))
  return ids
}

async function newArchive(name: string): Promise<Buffer> {
  const owner = { uid: 0, gid: 0 }
  const file = { name, kind: 'file', sizeBytes: 0, mode: 0o600, modifiedMs: 0, target: '' } as const
  const pieces: Uint8Array[] = []
  for await (const piece of writeTar(({ add }) => add({ ...file, ...owner }, [])))
    pieces.push(piece)
  return Buffer.concat(pieces)
}

/** Returns a backend that passes every call to the one that `current` returns at that moment. */
export function forwardTo(current: () => TestBackend): TestBackend {
  return new Proxy(current(), {
    get: (_, name) => {
      const value: unknown = Reflect.get(current(), name)
      return typeof value === 'function' ? value.bind(current()) : value
    },
  })
}
