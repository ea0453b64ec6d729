/**
 * Derives the fields of a refusal from its message, because only a status and a message pass from
 * node to node. The server sends these fields, so that clients do not depend on its words.
 * `api/errors.test.ts` checks them against real refusals.
 */
const WORDS = [
  ['stale-version', 'update out of sequence'],
  ['no-manager', 'This node is not a swarm manager'],
  ['still-manager', 'must be demoted'],
  ['no-image', 'No such image'],
  ['no-container', 'No such container'],
  ['tls-only', 'TLS connections only'],
  ['leaves-volume', '--leave-volume '],
  ['leaves-volume', ', which deletes no volume'],
  ['loses-data', '--accept-loss '],
  ['wrong-code', 'the code is incomplete or wrong'],
] as const

export type Reason = (typeof WORDS)[number][0]

export const REASONS: readonly Reason[] = [...new Set(WORDS.map(([reason]) => reason))]

/** The part of a stack that a refusal is about. A service has a name or an index in the request. */
export type Subject = {
  readonly service?: string | undefined
  readonly serviceIndex?: number | undefined
  readonly volume?: string | undefined
  /** The message without the service and the volume. */
  readonly fault?: string | undefined
}

const SUBJECT = /^(?:Services\[(\d+)\]\.Spec\.|service ([\w-]+): )(?:volume (.+?): )?/

export function findSubject(message: string): Subject {
  const [start, index, service, volume] = SUBJECT.exec(message) ?? []
  if (start === undefined) return {}
  const serviceIndex = index === undefined ? undefined : Number(index)
  return { service, serviceIndex, volume, fault: message.slice(start.length) }
}

/** Returns the volumes whose loss the caller would have to accept, if there are any. */
export function findLosses(message: string): readonly string[] | undefined {
  const names = [...message.matchAll(/--accept-loss ('[^']+'|[^\s,]+)/g)].map(([, name = '']) =>
    name.replaceAll("'", ''),
  )
  return names.length === 0 ? undefined : [...new Set(names)]
}

export function findReason(message: string): Reason | undefined {
  return WORDS.find(([, words]) => message.includes(words))?.[0]
}
