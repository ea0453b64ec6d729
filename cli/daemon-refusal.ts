/**
 * Reads a daemon's refusal. Released daemons send only its words, and so does Docker, to which
 * `migrate` talks. This is the only file of the command that may decide by those words.
 */
import { findReason, findSubject } from '../lib/docker/refusals.ts'
import { INPUTS_REMOTE } from '../lib/dockerfile/build-inputs.ts'
import { type Code, messageOf, SwarmError } from '../lib/errors.ts'
import { parseJson } from '../lib/json/json.ts'
import type { Refusal } from '../rules/api/operation.ts'

/** A daemon has answered, and has refused the request. */
export class DaemonRefusal extends SwarmError {
  readonly refusal: Refusal

  constructor(code: Code, status: number, refusal: Refusal) {
    const facts = { status, reason: refusal.reason }
    super(code, `Error response from daemon: ${refusal.message}`, { facts })
    this.refusal = refusal
  }
}

/** Parses the body of a refusal, and adds the fields that a released daemon leaves out. */
export function parseRefusal(text: string): Refusal {
  const sent: Partial<Refusal> = Object(parseJson(text))
  const message = (typeof sent.message === 'string' && sent.message) || text.trim()
  const subject = sent.fault === undefined ? findSubject(message) : {}
  return { reason: findReason(message), ...subject, ...sent, message }
}

/** Returns whether the daemon is too old to know the request's path. */
export function lacksRoute(error: DaemonRefusal): boolean {
  return error.refusal.message === 'page not found'
}

/** Returns whether a build failed because a released daemon took its secrets for a URL. */
export function lacksBuildSecrets(error: unknown): boolean {
  return messageOf(error).includes(`"${INPUTS_REMOTE}" is not the URL`)
}

/** Returns whether a registry has denied a push. The reply is a stream, so it has only words. */
export function isPushDenied(error: unknown): boolean {
  return messageOf(error).includes('push access denied')
}
