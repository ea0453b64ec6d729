/**
 * Chooses the nodes that keep a copy of a volume. A standby is dropped only after the chosen ones
 * have a copy, and never while the home is lost.
 */
import { MINUTE_MS } from '../../lib/clock.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { emptyStandby, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { wantsMirror } from '../../rules/volume-settings.ts'
import { isNodeReady } from '../model/node.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { hasHomeCopy } from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import { isNodeUp, listGroup, listUserServices } from '../model/volumes/homes.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { Round } from '../store/round.ts'
import type { Step } from './step.ts'

/** A standby that is away for this long is replaced. A reboot must not cause a full copy. */
const ABSENCE_MAX_MS = 10 * MINUTE_MS

export const chooseStandbys: Step = (round, volume) => {
  const { view, now } = round
  const count = volume.settings?.standbys ?? 0
  const standbys = volume.standbys.filter(({ nodeId }) => view.nodes.get(nodeId) !== undefined)
  const isMirrored = wantsMirror(volume.settings) || volume.mirror !== undefined
  const isIdle = volume.operation === undefined && !isMirrored && isNodeUp(view, volume.nodeId)
  if (!isIdle || (count > 0 && (!volume.hasSnapshots || volume.claim !== undefined)))
    return { volumes: [{ ...volume, standbys }] }
  const chosen = count === 0 ? [] : listCandidates(round, volume, count).slice(0, count)
  const wanted = chosen.map(
    ({ id }) => standbys.find(({ nodeId }) => nodeId === id) ?? { ...emptyStandby, nodeId: id },
  )
  const isCovered =
    hasHomeCopy(view, volume) &&
    wanted.length === count &&
    wanted.every(({ snapshot }) => snapshot !== '')
  const dropped = standbys.filter((each) => !wanted.includes(each) && (isCovered || !each.snapshot))
  const all = new Set([...standbys.filter((each) => !dropped.includes(each)), ...wanted])
  const next = { ...volume, standbys: [...all] }
  // The home deletes its snapshots when it sends the next one. Without standbys, it sends none.
  const untidy = dropped.length === 0 ? [] : [volume.nodeId, ...dropped.map(({ nodeId }) => nodeId)]
  const hasSpareBase = count === 0 && volume.baseSnapshot !== ''
  return {
    volumes: [
      hasSpareBase
        ? withUntidy({ ...next, baseSnapshot: '' }, [volume.nodeId, ...untidy])
        : withUntidy(next, untidy),
    ],
    nextMs: chosen
      .filter(({ id }) => !isNodeUp(view, id))
      .map(({ stateSinceMs }) => Math.max(now + 1, stateSinceMs + ABSENCE_MAX_MS))
      .reduce<number | undefined>(earlier, undefined),
    hindrance:
      chosen.length < count
        ? `it has ${chosen.length} of ${count} standbys, because no other active node has btrfs and meets the constraints of its services`
        : undefined,
  }
}

function listCandidates({ view, now }: Round, volume: SwarmVolume, count: number): readonly Node[] {
  const group = listGroup(view, volume)
  const first = group.reduce((a, b) => (a.id < b.id ? a : b))
  const services = listUserServices(view, group)
  const isStandbyOf = ({ standbys }: SwarmVolume, { id }: Node): boolean =>
    standbys.some(({ nodeId }) => nodeId === id)
  const isUsable = (node: Node): boolean =>
    isStandbyOf(volume, node)
      ? node.spec?.availability !== 'drain' &&
        (isNodeUp(view, node.id) || now < node.stateSinceMs + ABSENCE_MAX_MS)
      : isNodeReady(node) && node.description?.diskFull !== true
  const isFit = (node: Node): boolean =>
    node.id !== volume.nodeId &&
    node.description?.volumeSupport?.btrfs === true &&
    isUsable(node) &&
    services.every((service) => matchesPlacement(service, node))
  // These nodes rank before all others, so a volume that has enough of them reads no other node.
  const diverged = volume.copies.filter(
    ({ reason, isFound, isOfStandby }) => reason === 'diverged' && !isFound && !isOfStandby,
  )
  const ids = [...volume.standbys, ...first.standbys, ...diverged].map(({ nodeId }) => nodeId)
  const known = [...new Set(ids)]
    .sort()
    .flatMap((id) => view.nodes.get(id) ?? [])
    .filter(isFit)
  const nodes = known.length >= count ? known : [...view.nodes.list()].filter(isFit)
  return sortByRank(nodes, (node) => {
    const kept = volume.copies.filter(({ nodeId }) => nodeId === node.id)
    return [
      // A former home takes its place as a standby when it returns.
      Number(!diverged.some(({ nodeId }) => nodeId === node.id)),
      // Volumes that share a task can fail over only to a node that has them all.
      Number(!isStandbyOf(first, node)),
      Number(!isStandbyOf(volume, node)),
      Number(kept.length === 0),
      [...view.volumes.by('home', node.id)].length,
    ]
  })
}
