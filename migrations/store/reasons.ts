/**
 * Gives reason codes to the texts of the versions that stored none. The patterns are frozen: they do
 * not follow a change of wording, and a new code needs none. The first group of a pattern is the
 * detail of the reason. A node reports its warnings again, so they need no patterns.
 */
import { isEqual } from '../../lib/equal.ts'
import type { Change, Put } from '../../manager/store/change.ts'
import type { Tables, TableViews, View } from '../../manager/store/view.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { type Coded, checksumOf, type ReasonCode, textOf } from '../../rules/reasons/codes.ts'

/** The patterns by the kind of object that has the text, and by their code. */
const SENTENCES = {
  update: {
    plain: /^(?:update|rollback) (?:in progress|completed)$/,
    'paused-on-request': /^(?:update|rollback) paused on request$/,
    'awaits-dependencies': /^update (?:waits for |paused due to its dependencies)/,
    'stops-first': /, so the old one ends first$/,
    'rolled-back': /^update rolled back/,
    'canary-promoted': /^canary promoted/,
    'canary-failed-requests': /rolled back because (the canary failed .*)/s,
    'canary-failed-task': /rolled back because (canary task .*)/s,
  },
  node: {
    'shut-down': /^its host was shut down$/,
    'not-returned': /^did not return in time$/,
    restored: /^the swarm was restored from a backup$/,
    awaited: /^the swarm was restored from a backup, and waits for this node$/,
    cloned: /^cloned identity/,
  },
  task: {
    enforced: /^assigned node no longer meets constraints$/,
    'network-full': /^network (\S+) has no free address left in /,
    'no-node': /^no suitable node/,
    'no-external-volume': /^no suitable node \((?=.*external volume )(.*)\)/,
    'volume-at-work': /^no suitable node \(volume \S+ is (?:being|switching) [\w .-]+\)$/,
    'unfit:not-ready': /^no suitable node \(.*not available/,
    'unfit:resources': /^no suitable node \(.*insufficient resources/,
    'unfit:disk': /^no suitable node \(.*no space left/,
    'unfit:constraints': /^no suitable node \(.*constraints not satisfied/,
    'unfit:platform': /^no suitable node \(.*unsupported platform/,
    'unfit:host-port': /^no suitable node \(.*port already in use/,
    'unfit:max-replicas': /^no suitable node \(.*max replicas/,
    'unfit:affinity': /^no suitable node \(.*service affinity/,
    'unfit:anti-affinity': /^no suitable node \(.*service anti-affinity/,
    'non-zero-exit': /^task: non-zero exit/,
    'out-of-memory': /OOM killed/,
    unhealthy: /unhealthy container/,
    'pull-denied': /pull access denied/,
    'no-image': /no such image|cannot reach https?:/i,
    'no-program': /^(?=.*exec: ").*(?:executable file not found|no such file)/s,
    'no-bind-source': /bind source path does not exist: (.+)/,
    'closed-port': /^port (\d+\/\w+) /,
    'no-route-port': /route (\S+) names no port/,
  },
  revision: {
    rollback: /^rollback(?:$|\n| to )/,
    'only-scaled': /^replicas .*$/,
  },
  router: {
    'refused-configuration': /^HAProxy refuses the configuration/,
    'refused-route': /^route "([^"]*)"/,
    'refused-certificate': /the certificate of (\S+):/,
  },
  operation: {
    cancelled: /^it was cancelled$/,
    'too-slow': /^the copy would take longer than a shutdown can wait$/,
    interrupted: /^it was interrupted, because the leader changed or restarted$/,
  },
  following: {
    'held-by-update': /waits for the end of the present update$/,
    'held-by-failure': /is not tried again/,
  },
} as const satisfies Readonly<Record<string, Partial<Record<ReasonCode, RegExp>>>>

export function addReasonCodes(view: View): readonly Change[] {
  return [
    ...convert(view, 'nodes', toCodedNode),
    ...convert(view, 'tasks', toCodedTask),
    ...convert(view, 'services', toCodedService),
    ...convert(view, 'stacks', (stack) => ({
      ...stack,
      history: stack.history.map((revision) => code(revision, 'revision')),
    })),
    ...convert(view, 'volumes', (volume) => ({
      ...volume,
      operation: volume.operation && code(volume.operation, 'operation'),
      outcomes: volume.outcomes.map((outcome) => code(outcome, 'operation')),
    })),
    ...convert(view, 'clusters', (cluster) => {
      const { backupSchedule } = cluster
      if (backupSchedule?.failed?.result === undefined) return cluster
      const result = code(backupSchedule.failed.result, 'operation')
      const failed = { ...backupSchedule.failed, result }
      return { ...cluster, backupSchedule: { ...backupSchedule, failed } }
    }),
  ]
}

export function toCodedNode(node: Node): Node {
  const { status, description } = node
  const router = description?.router && code(description.router, 'router')
  return {
    ...node,
    status: status && code(status, 'node'),
    description: description && { ...description, router },
  }
}

export function toCodedTask(task: Task): Task {
  return task.status?.error ? { ...task, status: code(task.status, 'task') } : task
}

export function toCodedService(service: Service): Service {
  const { updateStatus, following, history } = service
  return {
    ...service,
    updateStatus: updateStatus && code(updateStatus, 'update'),
    following: following && code(following, 'following'),
    history: history.map((revision) => code(revision, 'revision')),
  }
}

function convert<K extends keyof Tables>(
  view: TableViews,
  table: K,
  toCoded: (object: Tables[K]) => Tables[K],
): readonly Put<K>[] {
  return [...view[table].list()].flatMap((before) => {
    const object = toCoded(before)
    return isEqual(object, before) ? [] : [{ kind: 'update', table, object }]
  })
}

/** An older version may have replaced a text and kept its codes, whose checksum is then wrong. */
function code<T extends Coded>(coded: T, kind: keyof typeof SENTENCES): T {
  const text = textOf(coded)
  const matches = Object.entries(SENTENCES[kind]).flatMap(([name, pattern]) => {
    const match = pattern.exec(text)
    return match ? [{ name, detail: match[1] }] : []
  })
  const textChecksum = checksumOf(text)
  if (matches.length === 0 || coded.reason?.textChecksum === textChecksum) return coded
  const detail = matches.find((each) => each.detail)?.detail ?? ''
  return { ...coded, reason: { codes: matches.map(({ name }) => name), textChecksum, detail } }
}
