/**
 * Reads a daemon's refusal. Docker, to which `migrate` talks, sends only its words. This is the only
 * file of the command that may decide by those words.
 */
import { findReason } from '../lib/docker/refusals.ts'
import { type Code, SwarmError } from '../lib/errors.ts'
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

/** Parses the body of a refusal, and adds the reason that Docker leaves out. */
export function parseRefusal(text: string): Refusal {
  const sent: Partial<Refusal> = Object(parseJson(text))
  const message = (typeof sent.message === 'string' && sent.message) || text.trim()
  return { reason: findReason(message), ...sent, message }
}
