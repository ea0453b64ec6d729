/**
 * Stores reason codes beside a message, and reads them. Code decides by these codes, never by the
 * words.
 */

import { crc32c } from '../../lib/crc32c.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { StoredReason } from '../../proto/gen/reasons.ts'

/** The codes of `UpdateStatus.message`. */
type UpdateCode =
  /** The message says no more than the state. */
  | 'plain'
  | 'paused-on-request'
  | 'awaits-dependencies'
  | 'stops-first'
  | 'rolled-back'
  | 'canary-promoted'
  | 'canary-failed-requests'
  | 'canary-failed-task'

/** The codes of `NodeStatus.message`. */
type NodeCode = 'shut-down' | 'not-returned' | 'restored' | 'awaited' | 'cloned' | 'too-old'

/** The codes of a node's warnings. Only a warning that is a problem has one. */
const WARNING_CODES = ['no-task-network', 'broken-containerd'] as const

type WarningCode = (typeof WARNING_CODES)[number]

/** The codes that an agent gives to `TaskStatus.error`. */
export const AGENT_CODES = [
  'non-zero-exit',
  'out-of-memory',
  'unhealthy',
  'pull-denied',
  'no-image',
  'no-program',
  // The details of these are the path, the port as `80/tcp`, and the key of the route.
  'no-bind-source',
  'closed-port',
  'no-route-port',
  // The detail has the paths, one on each line.
  'unkept-paths',
] as const

type AgentCode = (typeof AGENT_CODES)[number]

/** The codes that the managers give to `TaskStatus.error`. */
type TaskCode =
  | 'enforced'
  /** The detail is the name of the network. */
  | 'network-full'
  | 'no-node'
  /** The detail is the cause. */
  | 'no-external-volume'
  | 'volume-at-work'
  /** The task is tied to the host of a folder, and the text says what to do. */
  | 'host-folder'
  /** One for each reason that the scheduler had to pass a node over. */
  | `unfit:${Unfitness}`
  /** These two are added when a client reads the task. */
  | 'lacks-cpus'
  | 'lacks-memory'

type Unfitness =
  | 'not-ready'
  | 'resources'
  | 'disk'
  | 'constraints'
  | 'network'
  | 'volume-plugin'
  | 'encryption'
  | 'mtu'
  | 'platform'
  | 'host-port'
  | 'max-replicas'
  | 'affinity'
  | 'anti-affinity'

/** The codes of `Revision.changes`. */
type RevisionCode = 'rollback' | 'only-scaled'

/** The codes of a router's error. The details are the key of the route, and the host. */
type RouterCode = 'refused-configuration' | 'refused-route' | 'refused-certificate'

/** The codes of the errors of a volume's operation, and of a backup of the swarm. */
type OperationCode = 'cancelled' | 'too-slow' | 'interrupted'

/** The codes of `Following.note`. */
type FollowingCode = 'held-by-update' | 'held-by-failure'

/** A code is stored, so it keeps its spelling for ever. */
export type ReasonCode =
  | UpdateCode
  | NodeCode
  | WarningCode
  | AgentCode
  | TaskCode
  | RevisionCode
  | RouterCode
  | OperationCode
  | FollowingCode

type Reasoned = { readonly reason: StoredReason | undefined }
export type CodedMessage = Reasoned & { readonly message: string }
export type CodedError = Reasoned & { readonly error: string }
export type CodedNote = Reasoned & { readonly note: string }
type CodedChanges = Reasoned & { readonly changes: readonly string[] }
export type Coded = CodedMessage | CodedError | CodedNote | CodedChanges
type Codes = readonly ReasonCode[]

const THROWN_CODES = [...AGENT_CODES, 'refused-configuration'] as const
const encoder = new TextEncoder()

export function newMessage(message: string, codes: Codes = [], detail = ''): CodedMessage {
  return { message, reason: newReason(message, codes, detail) }
}

export function newError(error: string, codes: Codes = [], detail = ''): CodedError {
  return { error, reason: newReason(error, codes, detail) }
}

export function newNote(note: string, codes: Codes = []): CodedNote {
  return { note, reason: newReason(note, codes, '') }
}

export function newChanges(changes: readonly string[], codes: Codes = []): CodedChanges {
  return { changes, reason: newReason(changes.join('\n'), codes, '') }
}

/** Returns the facts with which a `SwarmError` tells its code to the part that stores the error. */
export function newFacts(code: (typeof THROWN_CODES)[number], detail = ''): SwarmError['facts'] {
  return { reasonCode: code, reasonDetail: detail }
}

/** Returns the stored form of an error, with the code in its facts or in those of a cause. */
export function toCodedError(error: unknown): CodedError {
  for (let each = error; each instanceof SwarmError; each = each.cause) {
    const { reasonCode, reasonDetail } = each.facts
    const code = THROWN_CODES.find((known) => known === reasonCode)
    if (code !== undefined) return newError(messageOf(error), [code], String(reasonDetail))
  }
  return newError(messageOf(error))
}

function newReason(text: string, codes: Codes, detail: string): StoredReason | undefined {
  return codes.length === 0 ? undefined : { codes, textChecksum: checksumOf(text), detail }
}

/** Returns whether the text of a stored object has this meaning. */
export function hasReason(coded: Coded | undefined, code: ReasonCode): boolean {
  return findDetail(coded, code) !== undefined
}

/** Returns what the text is about, such as a path. Returns undefined if the code does not apply. */
export function findDetail(coded: Coded | undefined, code: ReasonCode): string | undefined {
  if (coded?.reason === undefined) return undefined
  const { codes, textChecksum, detail } = coded.reason
  // A writer that replaces the text and forgets the codes must not leave their meaning behind.
  return codes.includes(code) && textChecksum === checksumOf(textOf(coded)) ? detail : undefined
}

/** Returns those of the codes that apply, so that a longer or shorter text can keep them. */
export function keepReasons(coded: Coded, codes: Codes): Codes {
  return codes.filter((code) => hasReason(coded, code))
}

/** Returns the reasons for the warnings of a node. An empty warning gets none. */
export function newWarningReasons(
  warnings: Readonly<Record<WarningCode, string>>,
): readonly StoredReason[] {
  return WARNING_CODES.flatMap(
    (code) => (warnings[code] && newReason(warnings[code], [code], '')) || [],
  )
}

/** Keeps at most one reason for each known code, because a node can report any text. */
export function limitWarningReasons(reasons: readonly StoredReason[]): readonly StoredReason[] {
  return WARNING_CODES.flatMap((code) => {
    const found = reasons.find(({ codes }) => codes.includes(code))
    return found ? { codes: [code], textChecksum: found.textChecksum, detail: '' } : []
  })
}

/** Returns whether a node's warning means that tasks fail there, now or after a reboot. */
export function isProblemWarning(message: string, reasons: readonly StoredReason[]): boolean {
  const reason = reasons.find(({ textChecksum }) => textChecksum === checksumOf(message))
  return WARNING_CODES.some((code) => hasReason({ message, reason }, code))
}

/** Returns what keeps the new image of a following from being deployed. */
export function findHold(following: CodedNote): 'update' | 'failure' | 'nothing' {
  if (hasReason(following, 'held-by-update')) return 'update'
  return hasReason(following, 'held-by-failure') ? 'failure' : 'nothing'
}

/** Returns the text to which the codes belong. */
export function textOf(coded: Coded): string {
  // A task has an error and a message, and its codes belong to the error.
  if ('error' in coded) return coded.error
  if ('message' in coded) return coded.message
  return 'note' in coded ? coded.note : coded.changes.join('\n')
}

export function checksumOf(text: string): number {
  return crc32c(encoder.encode(text))
}
