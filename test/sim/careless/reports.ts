/** Compares what `doctor` and `volume status` say in the careless operator's swarm with the disks. */
import { getOutlook } from '../../../manager/model/volumes/outlook.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { findNamed, isUp } from '../checkers/volume-facts.ts'
import type { Copy, Snapshot } from '../volumes/disk.ts'
import { WRITE_EVERY_MS } from '../volumes/host.ts'
import type { Host } from './host.ts'
import { getSpanMs, listData, listNowhere } from './ledger.ts'
import type { Swarm } from './swarm.ts'

/** Checks that the death of a home would lose no more than `doctor` says. */
export function checkOutlooks(swarm: Swarm): void {
  const { view, leader } = swarm.group
  if (leader === undefined) return
  for (const volume of view.volumes.list()) {
    const { id: volumeId, name, nodeId, epoch, isForgotten } = volume
    const copy = swarm.findHost(nodeId)?.volumes.disk.find({ volumeId, epoch })
    if (copy === undefined || isForgotten || swarm.told.perNode.has(name)) continue
    const { rescue, lossMs, loss } = getOutlook(view, volume, {
      now: view.timeMs,
      wallMs: swarm.group.wallMs,
    })
    const others = swarm.hosts.filter((host) => host.nodeId !== nodeId)
    const saved =
      rescue === 'backup' ? swarm.backups : others.flatMap((host) => listData(host, name))
    const lost = listNowhere(
      copy.history,
      saved.map(({ history }) => history),
    )
    if (lossMs === undefined || getSpanMs(lost) <= lossMs + swarm.unmeasuredMs) continue
    swarm.trace(`doctor says of ${name}: ${loss}; ${lost.length} writes are not saved`)
    swarm.violation(`CO8: doctor promises too much of the ${rescue} of ${name}`)
  }
}

/** Checks that a running database gets its mirror back, and acknowledges writes, once all is well. */
export function checkMirrors(swarm: Swarm): void {
  const isStuck = ({
    id: volumeId,
    nodeId,
    epoch,
    settings,
    mirror,
    hindrance,
  }: SwarmVolume): boolean => {
    const volumes = swarm.findHost(nodeId)?.volumes
    const copy = volumes?.disk.find({ volumeId, epoch })
    if (!settings?.mirrors || hindrance !== '' || !copy || !volumes?.isUsed(copy)) return false
    return (
      !mirror?.link?.isComplete ||
      (copy.history?.atMs ?? 0) < swarm.schedule.nowMs - 2 * WRITE_EVERY_MS
    )
  }
  const findStuck = (): SwarmVolume | undefined =>
    [...swarm.group.view.volumes.list()].find(
      (each) =>
        !each.isForgotten &&
        isStuck(each) &&
        !each.copies.some(({ isNewer }) => isNewer) &&
        !each.search,
    )
  for (let rounds = 0; rounds < 40 && findStuck(); rounds++) swarm.run(10_000)
  const stuck = swarm.group.leader && findStuck()
  if (stuck) swarm.violation(`CO3: ${stuck.name} stays without its mirror, or without writes`)
}

/** Checks that each write on a node that is up is in a copy that some command lists. */
export function checkListing(swarm: Swarm, name: string): void {
  const { view } = swarm.group
  const volume = findNamed(view, name)
  // The status says that a search is under way.
  if (volume?.search !== undefined || swarm.group.leader === undefined) return
  const listed = [
    ...swarm.hosts.flatMap((host) => listShown(host, name, volume)),
    ...swarm.backups,
    ...swarm.watcher.discarded,
  ]
  const histories = listed.map(({ history }) => history)
  for (const host of swarm.hosts.filter(({ nodeId }) => isUp(view, nodeId)))
    for (const { history, epoch } of listData(host, name))
      if (listNowhere(history, histories).length > 0)
        swarm.violation(
          `CO1: no command lists the data of ${name} with epoch ${epoch} on ${host.nodeId}`,
        )
}

function listShown(
  { nodeId, volumes: { disk } }: Host,
  name: string,
  volume: SwarmVolume | undefined,
): readonly (Copy | Snapshot)[] {
  const { id = '', epoch = 0, copies = [], standbys = [] } = volume ?? {}
  const isHere = (each: { readonly nodeId: string }): boolean => each.nodeId === nodeId
  return [
    disk.findInPlace(name) ?? [],
    (volume?.nodeId === nodeId && disk.find({ volumeId: id, epoch })) || [],
    copies.filter(isHere).flatMap((kept) => disk.listKept(id, kept)),
    standbys.some(isHere) ? disk.listSnapshots(id) : [],
  ].flat()
}
