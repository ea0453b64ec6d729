/**
 * Old state does not know which credentials were withdrawn since. So whatever brings it back pauses
 * the API's tokens until an administrator resumes them, and replaces the join tokens.
 */
import { hkdfSha256, KEY_BYTES } from '../../lib/crypto.ts'
import type { Random } from '../../lib/random.ts'
import type { Token } from '../../proto/gen/access.ts'
import { getCluster, getRootCa, rotateTokens } from '../ca/ca.ts'
import { findPermissions, isBuiltInRole } from '../model/access/access.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

/** A token with a trust rule also gets a new key, which ends its sign-ins and passes for good. */
export function pauseTokens(view: View, wallMs: number): readonly Change[] {
  const options = { salt: new Uint8Array(), info: `restore ${wallMs}`, lengthBytes: KEY_BYTES }
  return [...view.tokens.list()].map((token) => {
    const secretHash = token.trust ? hkdfSha256(token.secretHash, options) : token.secretHash
    const object = { ...token, isPaused: true, secretHash, endedSignIns: [] }
    return { kind: 'update', table: 'tokens', object }
  })
}

/** Returns the change that gives the swarm new join tokens. */
export function replaceJoinTokens(view: View, random: Random): Change {
  const rootCa = rotateTokens(getRootCa(view), { worker: true, manager: true }, random)
  return { kind: 'update', table: 'clusters', object: { ...getCluster(view), rootCa } }
}

/** Describes what a token allows. A stored role may have been wider at the time, so it is spelt out. */
export function describeRights(view: View, token: Token): string {
  const { role, stacks, labels, grants, previewsOnly, trust } = token
  const permissions = isBuiltInRole(role) ? undefined : findPermissions(view, role)
  return [
    `the role ${role}${permissions ? ` (${permissions.join(' ')})` : ''}`,
    ...stacks.map((stack) => `stack ${stack}`),
    ...[...labels].map(([key, value]) => `label ${key}=${value}`),
    ...grants.map((grant) => `grant ${grant}`),
    ...(previewsOnly ? ['only previews'] : []),
    ...(trust ? [`trust in ${trust.issuer}`] : []),
    ...(trust?.claims ?? []).map(({ name, values }) => `claim ${name}=${values.join('|')}`),
  ].join(', ')
}
