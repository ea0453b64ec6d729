/** Tests that the sentences of the released versions, which are copied from their commits, get codes. */
import { expect, test } from 'vitest'
import {
  emptyBackupRun,
  emptyBackupRunResult,
  emptyBackupSchedule,
} from '../../proto/gen/backup-schedule.ts'
import { emptyFollowing } from '../../proto/gen/following.ts'
import {
  emptyNodeDescription,
  emptyNodeStatus,
  emptyRevision,
  emptyRouterStatus,
  emptyStack,
  emptyTaskStatus,
  emptyUpdateStatus,
} from '../../proto/gen/objects.ts'
import {
  emptySwarmVolume,
  emptyVolumeOperation,
  emptyVolumeOutcome,
} from '../../proto/gen/volumes.ts'
import {
  type Coded,
  findDetail,
  hasReason,
  newError,
  type ReasonCode,
} from '../../rules/reasons/codes.ts'
import { applyTo, cluster, node, service, storeWith, task } from '../../test/build.ts'
import { migrateEarly } from './migrate.ts'
import { addReasonCodes } from './reasons.ts'

type Kind = 'update' | 'node' | 'task' | 'revision' | 'router' | 'operation' | 'following'
/** A sentence, and the detail of each code that it has. */
type Case = readonly [string, Readonly<Partial<Record<ReasonCode, string>>>]

const REQUESTS = 'the canary failed 9 of 50 requests, and the old version 0 of 450'
const EXTERNAL = 'volume db lives on h1, which lacks the external volume old'

const RELEASED: Readonly<Record<Kind, readonly Case[]>> = {
  update: [
    ['update in progress', { plain: '' }],
    ['rollback completed', { plain: '' }],
    ['update paused on request', { 'paused-on-request': '' }],
    ['rollback paused on request', { 'paused-on-request': '' }],
    ['update paused due to failure or early termination of task t1: exits on request', {}],
    ['update waits for db to be healthy', { 'awaits-dependencies': '' }],
    [
      'update paused due to its dependencies: it still waits for db to be healthy',
      { 'awaits-dependencies': '' },
    ],
    [
      'update in progress: no node has room for both an old task and the next one, so the old one ends first',
      { 'stops-first': '' },
    ],
    ['update rolled back due to failure or early termination of task t1', { 'rolled-back': '' }],
    ['canary promoted by admin', { 'canary-promoted': '' }],
    [
      `update rolled back because ${REQUESTS}`,
      { 'rolled-back': '', 'canary-failed-requests': REQUESTS },
    ],
    [
      'rollback completed: update rolled back because canary task t1 failed',
      { 'canary-failed-task': 'canary task t1 failed' },
    ],
    ['manually requested rollback', {}],
  ],
  node: [
    ['heartbeat failure', {}],
    ['its host was shut down', { 'shut-down': '' }],
    ['did not return in time', { 'not-returned': '' }],
    ['the swarm was restored from a backup', { restored: '' }],
    ['the swarm was restored from a backup, and waits for this node', { awaited: '' }],
    ['cloned identity: instance b is refused, a is in use', { cloned: '' }],
  ],
  task: [
    ['assigned node no longer meets constraints', { enforced: '' }],
    ['network back has no free address left in 10.0.1.0/29', { 'network-full': 'back' }],
    ['no suitable node', { 'no-node': '' }],
    [`no suitable node (${EXTERNAL})`, { 'no-node': '', 'no-external-volume': EXTERNAL }],
    [
      'no suitable node (volume db is switching to a standby)',
      { 'no-node': '', 'volume-at-work': '' },
    ],
    [
      'no suitable node (insufficient resources on 2 nodes; 1 node not available for new tasks; no space left on the disk of 1 node)',
      { 'no-node': '', 'unfit:resources': '', 'unfit:not-ready': '', 'unfit:disk': '' },
    ],
    [
      'no suitable node (scheduling constraints not satisfied on 1 node; unsupported platform on 1 node; host-mode port already in use on 1 node)',
      { 'no-node': '', 'unfit:constraints': '', 'unfit:platform': '', 'unfit:host-port': '' },
    ],
    [
      'no suitable node (max replicas per node limit exceed; service affinity not satisfied on 1 node)',
      { 'no-node': '', 'unfit:max-replicas': '', 'unfit:affinity': '' },
    ],
    [
      'no suitable node (service anti-affinity not satisfied on 1 node)',
      { 'no-node': '', 'unfit:anti-affinity': '' },
    ],
    ['task: non-zero exit (137): OOM killed', { 'non-zero-exit': '', 'out-of-memory': '' }],
    [
      'task: non-zero exit (143): dockerexec: unhealthy container',
      { 'non-zero-exit': '', unhealthy: '' },
    ],
    [
      "pull access denied for shop, repository does not exist or may require 'docker login'",
      { 'pull-denied': '' },
    ],
    ['no such image: web:9: manifest unknown', { 'no-image': '' }],
    [
      'OCI runtime create failed: exec: "nope": executable file not found in $PATH',
      { 'no-program': '' },
    ],
    [
      'invalid mount config for type "bind": bind source path does not exist: /srv/a b',
      { 'no-bind-source': '/srv/a b' },
    ],
    ['port 80/tcp is in use on this node: httpd (pid 77) uses it', { 'closed-port': '80/tcp' }],
    [
      'route a.test/ names no port, and the image exposes no TCP port: write a.test/:PORT',
      { 'no-route-port': 'a.test/' },
    ],
  ],
  revision: [
    ['rollback', { rollback: '' }],
    ['rollback\nimage web:2 -> web:1', { rollback: '' }],
    ['rollback to 3, because its routes failed\nweb: image web:2 -> web:1', { rollback: '' }],
    ['rollback config', {}],
    ['replicas 1 -> 3', { 'only-scaled': '' }],
    ['replicas 1 -> 3\nenv PORT', {}],
  ],
  router: [
    [
      'HAProxy refuses the configuration, so changes of routes have no effect: bad line',
      { 'refused-configuration': '' },
    ],
    [
      'route "a.test/" is not served: another service has it (and 2 more)',
      { 'refused-route': 'a.test/' },
    ],
    [
      'HAProxy refuses the certificate of a.test: replace it (key too small)',
      { 'refused-certificate': 'a.test' },
    ],
  ],
  operation: [
    ['it was cancelled', { cancelled: '' }],
    ['the copy would take longer than a shutdown can wait', { 'too-slow': '' }],
    ['it was interrupted, because the leader changed or restarted', { interrupted: '' }],
    ['it gave way to another operation', {}],
  ],
  following: [
    ['web:2 waits for the end of the present update', { 'held-by-update': '' }],
    ['web:2 is not tried again: task: non-zero exit (1)', { 'held-by-failure': '' }],
  ],
}

/** Stores the text in each place that has texts, migrates the store, and returns those places. */
function migrateText(text: string): Readonly<Record<Kind, readonly (Coded | undefined)[]>> {
  const history = [{ ...emptyRevision, changes: text.split('\n') }]
  const failed = { ...emptyBackupRun, result: { ...emptyBackupRunResult, error: text } }
  const store = storeWith({
    clusters: [
      { ...cluster({ clusterVersion: 7 }), backupSchedule: { ...emptyBackupSchedule, failed } },
    ],
    nodes: [
      {
        ...node({ id: 'x' }),
        status: { ...emptyNodeStatus, message: text },
        description: { ...emptyNodeDescription, router: { ...emptyRouterStatus, error: text } },
      },
    ],
    tasks: [{ ...task({ id: 'x' }), status: { ...emptyTaskStatus, error: text } }],
    services: [
      {
        ...service({ id: 'x' }),
        history,
        updateStatus: { ...emptyUpdateStatus, message: text },
        following: { ...emptyFollowing, note: text },
      },
    ],
    stacks: [{ ...emptyStack, id: 'x', history }],
    volumes: [
      {
        ...emptySwarmVolume,
        id: 'x',
        operation: { ...emptyVolumeOperation, error: text },
        outcomes: [{ ...emptyVolumeOutcome, error: text }],
      },
    ],
  })
  applyTo(store, migrateEarly(store.view()))
  expect(addReasonCodes(store.view())).toEqual([])
  const { clusters, nodes, tasks, services, stacks, volumes } = store.view()
  const backup = [...clusters.list()][0]?.backupSchedule?.failed?.result
  return {
    update: [services.get('x')?.updateStatus],
    node: [nodes.get('x')?.status],
    task: [tasks.get('x')?.status],
    revision: [services.get('x')?.history[0], stacks.get('x')?.history[0]],
    router: [nodes.get('x')?.description?.router],
    operation: [volumes.get('x')?.operation, volumes.get('x')?.outcomes[0], backup],
    following: [services.get('x')?.following],
  }
}

test.each<Kind>(['update', 'node', 'task', 'revision', 'router', 'operation', 'following'])(
  'the released sentences of a %s get their codes',
  (kind) => {
    for (const [text, details] of RELEASED[kind])
      for (const coded of migrateText(text)[kind]) {
        expect(coded?.reason?.codes.toSorted() ?? [], text).toEqual(Object.keys(details).sort())
        expect(coded?.reason?.detail ?? '', text).toBe(Object.values(details).join(''))
      }
  },
)

test('valid codes stay, and those of a replaced text give way', () => {
  const said = {
    ...emptyTaskStatus,
    ...newError('unhealthy container: a worker was OOM killed', ['unhealthy']),
  }
  const replaced = { ...said, error: 'bind source path does not exist: /srv' }
  const store = storeWith({
    tasks: [
      { ...task({ id: 'kept' }), status: said },
      { ...task({ id: 'replaced' }), status: replaced },
    ],
  })

  applyTo(store, addReasonCodes(store.view()))

  const { tasks } = store.view()
  expect(hasReason(tasks.get('kept')?.status, 'out-of-memory')).toBe(false)
  expect(findDetail(tasks.get('replaced')?.status, 'no-bind-source')).toBe('/srv')
})
