/**
 * Decides what the home of a mirrored volume does about its link (docs/contributing/mirrors.md).
 * The real hosts and those of the simulator both obey it.
 */

import type { LinkFault, VolumeHome } from '../../proto/gen/volumes.ts'

/** Each mirror on a node listens on one of these TCP ports. */
export const MIRROR_PORTS = { first: 7_950, last: 7_999 } as const

export function listMirrorRange(): readonly number[] {
  const { first, last } = MIRROR_PORTS
  return Array.from({ length: last - first + 1 }, (_, at) => first + at)
}
/** A link has stalled if a write has waited for this long, and no other has ended. */
export const STALL_MS = 6_000
/** A mirror reports a home whose host has not answered for this long. */
export const SILENCE_MS = 3_000

export type HomeSide = {
  /** The link that the copy on the disk names. The home records it before the link's first write. */
  readonly linkId: string
  /** `released` means that the home has unmounted the volume for a switch of sides. */
  readonly state: 'working' | 'stalled' | 'released' | 'failed'
  /** Whether a container runs with the volume, or is about to. */
  readonly isUsed: boolean
}

export type HomeVerdict = {
  /** With `linked`, each write waits for the mirror. With `refused`, waiting writes fail too. */
  readonly writes: 'alone' | 'linked' | 'refused'
  readonly fault?: LinkFault
}

/** `home` is undefined if the node's orders do not name this copy. */
export function judgeHome(
  home: VolumeHome | undefined,
  { linkId, state, isUsed }: HomeSide,
): HomeVerdict {
  // A copy that nothing uses acknowledges nothing, so its last writes may reach its own disk.
  if (home === undefined) return { writes: linkId !== '' && isUsed ? 'refused' : 'alone' }
  const { link } = home
  if (home.isCutOff) return { writes: 'refused' }
  if (link?.isComplete && link.id !== linkId) return { writes: 'refused', fault: 'lost' }
  if (linkId === '') return { writes: 'alone' }
  if (link?.id !== linkId) return { writes: home.isInDoubt ? 'linked' : 'alone' }
  if (state === 'failed') return { writes: 'linked', fault: 'failed' }
  const isOver = state === 'released' ? home.isOpen : state !== 'working' || link.isEnding
  return isOver ? { writes: 'linked', fault: 'broken' } : { writes: 'linked' }
}
