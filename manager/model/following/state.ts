/**
 * Changes and describes the stored state of a following, for tags and branches alike. Users have
 * the same three actions for both: pause, resume and check. `owner.ts` has the rights.
 */

import type {
  FailedVersion,
  Following,
  FollowOwner,
  FollowPause,
  FollowTrouble,
} from '../../../proto/gen/following.ts'
import { newNote } from '../../../rules/reasons/codes.ts'

/** The number of failed versions that a following remembers. */
export const FAILED_MAX = 20
const TEXT_LENGTH_MAX = 400

/**
 * The word that users see. `failing` means that checks or deployments do not work and are tried
 * again. `denied` means that the owner lacks a right.
 */
export type FollowState = 'following' | 'deploying' | 'paused' | 'failing' | 'denied'

export type Trouble = Pick<FollowTrouble, 'kind' | 'message'>

const PAUSES: Readonly<Record<FollowPause, string>> = {
  none: '',
  request: 'a user paused it',
  rollback: 'a user went back to an earlier version',
  restore: 'the swarm was restored from a backup',
}

/** Returns the state of a following, and a sentence that explains it, which may be empty. */
export function describeFollowing(
  { pause, trouble, note }: Following,
  isDeploying: boolean,
): { readonly state: FollowState; readonly message: string } {
  if (pause !== 'none') return { state: 'paused', message: PAUSES[pause] }
  if (trouble !== undefined)
    return { state: trouble.kind === 'rights' ? 'denied' : 'failing', message: trouble.message }
  return { state: isDeploying ? 'deploying' : 'following', message: note }
}

/** Pauses the following. A paused following checks nothing, so it has no trouble. */
export function withPause(following: Following, pause: FollowPause): Following {
  return { ...following, pause, trouble: undefined, ...newNote('') }
}

/** Resumes the following with a new owner, and asks for a check. `retry` forgets what failed. */
export function withResume(following: Following, owner: FollowOwner, retry: boolean): Following {
  const failed = retry ? [] : following.failed
  return withCheckRequest({ ...withPause(following, 'none'), owner, failed })
}

export function withCheckRequest(following: Following): Following {
  return { ...following, checksRequested: following.checksRequested + 1 }
}

/** Remembers that a version must not be deployed again. */
export function withFailed(following: Following, failure: FailedVersion): Following {
  const others = following.failed.filter(({ version }) => version !== failure.version)
  const failed = [{ ...failure, reason: limitText(failure.reason) }, ...others]
  return { ...following, failed: failed.slice(0, FAILED_MAX) }
}

/** Sets or clears the trouble. Trouble of the same kind keeps the time at which it began. */
export function withTrouble(
  following: Following,
  trouble: Trouble | undefined,
  wallMs: number,
): Following {
  if (trouble === undefined) return { ...following, trouble }
  const { kind } = trouble
  const sinceWallMs = following.trouble?.kind === kind ? following.trouble.sinceWallMs : wallMs
  return { ...following, trouble: { kind, message: limitText(trouble.message), sinceWallMs } }
}

/** Cuts a text from outside down to what is stored, on one line. */
export function limitText(text: string): string {
  return text
    .slice(0, TEXT_LENGTH_MAX)
    .toWellFormed()
    .replace(/\p{Cc}+/gu, ' ')
}
