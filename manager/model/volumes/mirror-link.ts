/** Reads and changes the managers' record of the link between a home and its mirror. */

import type {
  MirrorLink,
  SwarmVolume,
  VolumeFailure,
  VolumeReport,
} from '../../../proto/gen/volumes.ts'
import { emptyMirrorLink } from '../../../proto/gen/volumes.ts'
import { wantsMirror } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import type { Stamp } from '../task.ts'

export function getClusterEpoch(view: View): number {
  const [cluster] = view.clusters.list()
  return cluster?.epoch ?? 0
}

/** Returns whether the mirror has every acknowledged write. With `nodeId`, it must be on that node. */
export function hasCompleteMirror({ mirror }: SwarmVolume, nodeId?: string): boolean {
  return mirror?.link?.isComplete === true && (nodeId ?? mirror.nodeId) === mirror.nodeId
}

/** Returns whether a move to the node switches sides, and so copies nothing. */
export function switchesSides(volume: SwarmVolume, nodeId: string): boolean {
  return (
    wantsMirror(volume.settings) &&
    volume.hasBlockFile &&
    volume.mirror?.nodeId === nodeId &&
    findLinkFailure(volume) === undefined
  )
}

/** Returns why the mirror's last attempt to catch up has failed. */
export function findLinkFailure({ failures, mirror }: SwarmVolume): VolumeFailure | undefined {
  return failures.find(({ nodeId, kind }) => nodeId === mirror?.nodeId && kind === 'copy')
}

export function withLink(volume: SwarmVolume, change: Partial<MirrorLink>): SwarmVolume {
  const { mirror } = volume
  return mirror?.link
    ? { ...volume, mirror: { ...mirror, link: { ...mirror.link, ...change } } }
    : volume
}

/** Lets the home write alone. A complete mirror becomes a standby with the writes up to now. */
export function withoutLink(volume: SwarmVolume, { now, wallMs }: Stamp): SwarmVolume {
  const { mirror, standbys, jobs } = volume
  if (mirror?.link === undefined) return volume
  return {
    ...volume,
    mirror: { ...mirror, link: undefined },
    jobs: jobs.filter(({ id }) => id !== mirror.link?.id),
    standbys: standbys.map((each) =>
      hasCompleteMirror(volume, each.nodeId)
        ? { ...each, takenMs: now, takenWallMs: wallMs }
        : each,
    ),
  }
}

/**
 * Links a new home to its former one, after a switch in which both nodes have prepared that. The
 * former copy has become the mirror, so it is not kept a second time.
 */
export function withSwappedLink(
  { view, now, wallMs }: Stamp & { readonly view: View },
  volume: SwarmVolume,
  formerEpoch: number,
  id: string,
): SwarmVolume {
  const { mirror, standbys, copies } = volume
  if (mirror === undefined) return volume
  const { nodeId } = mirror
  const clusterEpoch = getClusterEpoch(view)
  const link = { ...emptyMirrorLink, id, clusterEpoch, isComplete: true, completedMs: now }
  const standby = { nodeId, snapshot: id, takenMs: now, takenWallMs: wallMs, momentId: '' }
  return {
    ...volume,
    mirror: { ...mirror, link },
    standbys: [...standbys.filter((each) => each.nodeId !== nodeId), standby],
    copies: copies.map((copy) =>
      copy.nodeId === nodeId && copy.epoch === formerEpoch
        ? { ...copy, isFormerSide: false, isDiscarded: true, untilMs: now }
        : copy,
    ),
  }
}

/** Stores what a node says about the link. Each side can speak only for itself. */
export function withLinkReport(
  volume: SwarmVolume,
  nodeId: string,
  { jobId, linkFault: fault = 'none' }: VolumeReport,
): SwarmVolume {
  const { mirror } = volume
  if (mirror?.link?.id !== jobId) return volume
  if (nodeId === mirror.nodeId) return withLink(volume, { isHomeSilent: fault === 'silent' })
  return nodeId === volume.nodeId ? withLink(volume, { fault }) : volume
}

/** Returns whether the mirror of one of the node's volumes gets no answer from its host. */
export function isMissedByMirror(view: View, nodeId: string): boolean {
  for (const { mirror } of view.volumes.by('home', nodeId))
    if (mirror?.link?.isHomeSilent) return true
  return false
}
