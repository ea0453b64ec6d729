/**
 * Chooses the node for the restore of a volume, and begins the restores that are due after the whole
 * swarm was restored (`../restore/restored-state.ts`). Tasks wait meanwhile, as the home is lost.
 */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { emptyBackupSettings } from '../../proto/gen/specs.ts'
import type { KeptCopy, SwarmVolume } from '../../proto/gen/volumes.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { listSecretNames } from '../../rules/volume-settings.ts'
import { planStackTerms } from '../model/backups/pairing.ts'
import { planRestoreTerms } from '../model/volumes/backup-series.ts'
import { findMissingSecret } from '../model/volumes/backups.ts'
import { findListedCopy, isInDoubt, listAdoptableCopies } from '../model/volumes/copies.ts'
import { formatAdoption } from '../model/volumes/doubt.ts'
import { isHomeLost, isNodeUp, listGroup, nameOfNodeId } from '../model/volumes/homes.ts'
import { planPromotion } from '../model/volumes/promotion.ts'
import { findMissingTool, findUnfitness, listRestoreTools } from '../model/volumes/targets.ts'
import type { View } from '../store/view.ts'
import { beginPromotion } from './failover.ts'
import { listTargets } from './moves.ts'
import { beginOperation } from './operations.ts'
import type { Moment, Step } from './step.ts'

const RECHECK_MS = 5 * SECOND_MS
const RETRY_MS = 5 * SECOND_MS
const RETRY_MAX_MS = 10 * MINUTE_MS

export const restoreIfDue: Step = (round, volume) => {
  const { view, now } = round
  const { outcomes, nodeId } = volume
  if (!volume.isRestoreDue) return {}
  const last = outcomes.at(-1)
  // A user who has chosen other data, or has cancelled, must not get the latest backup after all.
  const isTakenOver =
    last !== undefined && (last.cause !== 'lost-home' || hasReason(last, 'cancelled'))
  if (isTakenOver || (nodeId !== '' && !isHomeLost(view, volume)))
    return { volumes: [{ ...volume, isRestoreDue: false }] }
  if (volume.users.length === 0 || isInDoubt(volume)) return {}
  const pauseMs = Math.min(RETRY_MS * 2 ** (outcomes.length - 1), RETRY_MAX_MS)
  if (last !== undefined && now < last.endedMs + pauseMs) {
    const hindrance = `its restore failed and will be repeated: ${last.error}; to begin without data instead, run 'tsswarm volume adopt ${volume.name} NODE --empty'`
    return { hindrance, nextMs: last.endedMs + pauseMs }
  }
  const begun = begin(round, volume)
  return typeof begun === 'string'
    ? { hindrance: `it is not restored yet, because ${begun}`, nextMs: now + RECHECK_MS }
    : { volumes: begun }
}

/** A standby that has survived is newer than any backup. */
function begin(moment: Moment, volume: SwarmVolume): readonly SwarmVolume[] | string {
  const { view } = moment
  if (volume.standbys.some(({ snapshot }) => snapshot !== '' || !volume.mirror)) {
    const plan = planPromotion(view, [volume])
    return typeof plan === 'string' ? plan : beginPromotion(moment, plan, 'lost-home')
  }
  const destination = volume.settings?.backup?.destination
  if (destination === undefined) return 'it has no repository for backups'
  const rival = listAdoptableCopies(view, volume).findLast((copy) => mayBeNewer(view, volume, copy))
  if (rival !== undefined)
    return `${nameOfNodeId(view, rival.nodeId)} has a copy that may be newer than the backups: take it with ${formatAdoption(view, volume, rival)}, or a backup with 'tsswarm volume restore ${volume.name} --replace'`
  const nodes = listRestoreNodes(view, volume, undefined).toSorted(
    (a, b) => Number(isDown(a)) - Number(isDown(b)),
  )
  const target =
    findMissingSecret(view, listSecretNames(destination)) ?? chooseRestoreNode(view, volume, nodes)
  if (typeof target === 'string') return target
  const consent = { isAutomatic: true, allowsForeign: false, allowsLive: false }
  const terms = { ...planRestoreTerms(view, volume, consent), stack: planStackTerms(view, volume) }
  const backup = { ...emptyBackupSettings, destination }
  const plan = { kind: 'restore', cause: 'lost-home', nodeId: target.id, terms } as const
  return beginOperation(moment, [volume], () => ({ ...plan, backup, sourceName: volume.name }))
}

/** A copy has all writes until it was set aside. That of a move has later ones if it is still in place. */
function mayBeNewer(view: View, volume: SwarmVolume, copy: KeptCopy): boolean {
  const listed = findListedCopy(view, volume, copy)
  // A survivor lists the copy from a standby's snapshot only after it has made it.
  const isComing = copy.isOfStandby && isNodeUp(view, copy.nodeId)
  if (listed === undefined && !isComing) return false
  // A standby of unknown age has the time of the volume's creation.
  const isUndated = copy.isOfStandby && copy.sinceWallMs <= (volume.meta?.createdMs ?? 0)
  const isLater = isUndated || copy.sinceWallMs > (volume.backups?.succeededWallMs ?? 0)
  if (copy.reason === 'moved') return isLater || listed?.kind === 'live'
  // A copy of an earlier restore has a later epoch, and was given up.
  return isLater && copy.reason === 'diverged' && copy.epoch < volume.epoch
}

function isDown({ status }: Node): boolean {
  return status?.state === 'down'
}

/** Returns the first of the nodes that can restore the volume, or why the first one cannot. */
export function chooseRestoreNode(
  view: View,
  volume: SwarmVolume,
  nodes: readonly Node[],
): Node | string {
  const findObstacle = (node: Node): string | undefined =>
    findUnfitness(view, [volume], node) ?? findMissingTool(node, listRestoreTools(volume))
  return (
    nodes.find((node) => findObstacle(node) === undefined) ??
    (nodes[0] && findObstacle(nodes[0])) ??
    'there is no node'
  )
}

/** A backup to a folder is most likely to be found on the node that made it. */
export function listRestoreNodes(
  view: View,
  volume: SwarmVolume,
  source: SwarmVolume | undefined,
): readonly Node[] {
  const group = listGroup(view, volume)
  const homes = [...group, source].flatMap((each) => view.nodes.get(each?.nodeId ?? '') ?? [])
  return [...homes, ...listTargets(view, group)]
}

/** Warns that the other volumes of the same tasks do not go back in time with this one. */
export function warnOfPartners(view: View, volume: SwarmVolume): readonly string[] {
  const names = listGroup(view, volume).flatMap(({ id, name }) => (id === volume.id ? [] : [name]))
  if (names.length === 0) return []
  return [
    `this restores only volume ${volume.name}, but its tasks also use ${names.join(', ')}: if the data belongs together, scale the services to 0 and restore each volume`,
  ]
}
