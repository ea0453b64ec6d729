/**
 * Handles registry authentication challenges. This file parses the WWW-Authenticate header (RFC
 * 7235 and the registry token protocol), which lists the methods that a registry accepts, and
 * builds the Authorization header.
 */
import type { Credentials } from '../../../lib/docker/registry-auth.ts'

export type Challenge = {
  readonly scheme: 'basic' | 'bearer'
  /**
   * The token server's URL. `service` and `scope` describe the requested token. All three apply
   * only to the `bearer` scheme.
   */
  readonly realm: string
  readonly service: string
  readonly scope: string
}

/**
 * Returns an authentication method that the registry accepts and this client supports, or undefined
 * if there is none. Tokens (bearer) are preferred to passwords (basic).
 */
export function parseChallenge(header: string): Challenge | undefined {
  const found = splitChallenges(header)
  return (
    found.find((each) => each.scheme === 'bearer' && each.realm !== '') ??
    found.find((each) => each.scheme === 'basic')
  )
}

export function basicAuthorization(credentials: Credentials): string {
  const text = `${credentials.username}:${credentials.password}`
  return `Basic ${Buffer.from(text).toString('base64')}`
}

function splitChallenges(header: string): readonly Challenge[] {
  const challenges: Challenge[] = []
  const scheme = /(?:^|,)\s*(basic|bearer)(?=\s|,|$)/gi
  for (const match of header.matchAll(scheme)) {
    const rest = header.slice(match.index + match[0].length)
    const values = parseParameters(rest)
    challenges.push({
      scheme: match[1]?.toLowerCase() === 'basic' ? 'basic' : 'bearer',
      realm: values.get('realm') ?? '',
      service: values.get('service') ?? '',
      scope: values.get('scope') ?? '',
    })
  }
  return challenges
}

/**
 * Parses comma-separated parameters of the form `key=value` or `key="value"`. Stops at the first
 * one that does not match.
 */
function parseParameters(text: string): ReadonlyMap<string, string> {
  const values = new Map<string, string>()
  const parameter = /[\s,]*([A-Za-z0-9_-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s",]+))/y
  for (;;) {
    const match = parameter.exec(text)
    if (match === null) return values
    const value = match[2]?.replace(/\\(.)/g, '$1') ?? match[3] ?? ''
    values.set((match[1] ?? '').toLowerCase(), value)
  }
}
