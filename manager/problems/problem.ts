/**
 * Defines a problem: lasting trouble that a person should look at (docs/doctor.md). The functions in
 * `sources.ts` find problems, and `problem-list.ts` keeps the list that `doctor`, the dashboard, the
 * metrics and the notifications all show.
 */
import { crc32c } from '../../lib/crc32c.ts'
import type { Node, Service } from '../../proto/gen/objects.ts'
import type { Labels } from '../model/access/access.ts'
import { labelsOfStack } from '../model/following/branches.ts'
import { nameOfNode } from '../model/node.ts'

/** The areas of problems. The list has this order, so an area comes before those that need it. */
export const CHECKS = [
  'quorum',
  'node',
  'firewall',
  'managers',
  'runtime',
  'disk',
  'kernel',
  'network',
  'tables',
  'clock',
  'dns',
  'ports',
  'subnets',
  'volumes',
  'registries',
  'services',
  'routes',
  'jobs',
  'autoscaling',
  'following',
  'images',
  'backups',
  'quotas',
  'sign-in',
  'notifications',
] as const

export type Check = (typeof CHECKS)[number]

/** What a problem is about. It decides who sees the problem, and where the dashboard links to. */
export type Subject = {
  /** Only administrators see `admin`. Everybody sees `swarm`, if their view shows the problem. */
  readonly kind: 'swarm' | 'admin' | 'node' | 'service' | 'stack' | 'volume' | 'network'
  /** The ID and the name are empty for `swarm` and `admin`. */
  readonly id: string
  readonly name: string
  /** The labels that a caller's scope must match. A stack has the label with its name. */
  readonly labels: Labels
}

export type Problem = {
  /**
   * Identifies the problem on all managers for as long as it lasts, such as `tasks SERVICE_ID`. It
   * must not contain counts, times or error texts.
   */
  readonly key: string
  readonly check: Check
  /** A `warning` is a limitation that may be harmless. */
  readonly severity: 'problem' | 'warning'
  readonly subject: Subject
  /** The node on which it happens, if that is not the subject. `doctor` prints it under that node. */
  readonly nodeId?: string
  /** One short sentence that names the subject, such as `node h3 is down`. */
  readonly title: string
  /** Why it happens, or an empty string. */
  readonly cause: string
  /** What to do, with a command that works as written. Empty if the cause already says it. */
  readonly fix: string
  /** The keys of problems that would explain this one. If one exists, this one is folded under it. */
  readonly follows?: readonly string[]
  /** How long the problem must last before it is listed. The default is 0, for stored facts. */
  readonly delayMs?: number
  /** Set for a failed deployment, job run or backup. Notifications report those as results. */
  readonly isResult?: true
  /** Set if a service's routes do not work. Its message has the last deployment and log lines. */
  readonly isOutage?: true
}

export type ListedProblem = Problem & {
  /** The wall-clock time at which this manager first saw the problem. */
  readonly sinceMs: number
  /** The problems that this one explains. They have no entries of their own. */
  readonly consequences: readonly Problem[]
}

export const SWARM: Subject = { kind: 'swarm', id: '', name: '', labels: new Map() }
export const ADMINISTRATORS: Subject = { ...SWARM, kind: 'admin' }

/** The delay for a warning about a state that the managers usually end by themselves. */
export const WARNING_DELAY_MS = 120_000

export const QUORUM_KEY = 'quorum'
/** The key of the problem that overlay packets do not arrive. */
export const OVERLAY_KEY = 'overlay'
/** The key of the problem that only small packets arrive. */
export const MTU_KEY = 'mtu'

/** Returns the key of the problem that a node is down or unreachable. */
export function keyOfNode(nodeId: string): string {
  return `node ${nodeId}`
}

/** Shortens a text for use in a key. */
export function hashText(text: string): string {
  return crc32c(new TextEncoder().encode(text)).toString(36)
}

/** Splits a message that names its subject first. A quoted name is too short for a title. */
export function splitMessage(message: string): Pick<Problem, 'title' | 'cause'> {
  const [title = '', ...cause] = message.split(/(?<!^"[^"]*"|^volume \S+): /)
  return { title, cause: cause.join(': ') }
}

export function subjectOfNode(node: Node): Subject {
  return { ...SWARM, kind: 'node', id: node.id, name: nameOfNode(node) }
}

export function subjectOfService({ id, spec }: Service): Subject {
  const { name = id, labels = SWARM.labels } = spec?.annotations ?? {}
  return { kind: 'service', id, name, labels }
}

export function subjectOfStack(stack: string): Subject {
  return { kind: 'stack', id: stack, name: stack, labels: labelsOfStack(stack) }
}

/** Returns the title and the cause as one line. */
export function describeProblem({ title, cause }: Problem): string {
  return cause === '' ? title : `${title}: ${cause}`
}
