/**
 * Chooses what a preview with data copies, from which point, and to which node (docs/rehearse.md).
 * It throws a refusal rather than let a volume begin empty that the source stack has data for.
 */

import { formatBytes } from '../../../lib/amount.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { Refusals } from '../../../lib/compose/faults/refusal-list.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Checkpoint } from '../../../proto/gen/checkpoints.ts'
import type { Node, Service } from '../../../proto/gen/objects.ts'
import {
  type DataCopy,
  emptyDataCopy,
  type PreviewData,
} from '../../../proto/gen/stack-settings.ts'
import { emptySwarmVolume, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { mayExpandTo } from '../../../rules/volume-mounts.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { type Instant, listLine, newBackupPoint, PRESENT, toInstant } from '../checkpoints/line.ts'
import { isGlobal } from '../mode.ts'
import { nameOfNode } from '../node.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { findStackName, listStackServices } from '../stacks.ts'
import { expectsLiveBackup } from '../volumes/backup-series.ts'
import { findDeclaration, findVolume } from '../volumes/homes.ts'
import { getRoomOf } from '../volumes/size.ts'
import { countTasks, findMissingTool, findUnfitness } from '../volumes/targets.ts'
import { listPreviews, listServiceMounts, type PreviewSettings } from './previews.ts'

type Namesake = {
  readonly name: string
  readonly sourceName: string
  /** The preview's services that mount it. */
  readonly users: readonly Service[]
}

/** `points` are the ways to get the data, the best one first. */
type Wish = Namesake & { readonly source: SwarmVolume; readonly points: readonly Point[] }
type Point = Pick<DataCopy, 'wallMs' | 'backupId'> & { readonly checkpoint?: Checkpoint }

const COPIES_MAX = 100
/** A checkpoint is faster and shares its instant with others, so a backup must be this much newer. */
const CHECKPOINT_LEAD_MS = 15 * MINUTE_MS

/** `view` has the preview's services. `left` names the volumes that may begin empty. */
export function chooseCopies(
  view: View,
  settings: PreviewSettings,
  data: PreviewData,
  left: readonly string[],
): readonly DataCopy[] {
  const namesakes = listNamesakes(view, settings.stack, data.source).filter(
    ({ name, sourceName }) => !left.includes(name) && !left.includes(sourceName),
  )
  if (namesakes.length === 0)
    throw refusal(
      `the preview mounts no volume that has a namesake in stack ${data.source}: leave out --data-from`,
      'failed-precondition',
    )
  if (namesakes.length > COPIES_MAX)
    throw refusal(`a preview may copy at most ${COPIES_MAX} volumes, not ${namesakes.length}`)
  const sources = namesakes.flatMap(({ sourceName }) => findVolume(view, sourceName) ?? [])
  const at = data.atWallMs === 0 ? PRESENT : toInstant(view, sources, data.atWallMs)
  const sharedId = findSharedPoint(view, sources, at)
  const refusals = new Refusals()
  const wishes = namesakes.flatMap(
    (each) =>
      refusals.attempt(() => {
        checkTarget(view, settings, each, namesakes)
        return toWish(view, each, at, sharedId)
      }) ?? [],
  )
  refusals.throwAny()
  const copies: DataCopy[] = []
  for (const wish of wishes) copies.push(chooseCopy(view, wish, copies))
  return copies
}

/** Pairs each volume `STACK_rest` with the volume `SOURCE_rest` or `rest` that the source stack owns. */
export function listNamesakes(view: View, stack: string, source: string): readonly Namesake[] {
  const sourceNames = new Set(
    listStackServices(view, source)
      .flatMap(listServiceMounts)
      .map(({ name }) => name)
      .filter((name) => (findVolume(view, name)?.labels.get(STACK_LABEL) ?? source) === source),
  )
  const uses = listStackServices(view, stack).flatMap((service) =>
    listServiceMounts(service)
      .filter((mount) => mount.name.startsWith(`${stack}_`))
      .map(({ name }) => ({ name, service })),
  )
  return [...Map.groupBy(uses, ({ name }) => name)].flatMap(([name, group]) => {
    const rest = name.slice(stack.length + 1)
    const sourceName = [`${source}_${rest}`, rest].find((each) => sourceNames.has(each))
    const users = group.map(({ service }) => service)
    return sourceName === undefined ? [] : { name, sourceName, users }
  })
}

function checkTarget(
  view: View,
  { stack, preview }: PreviewSettings,
  { name, sourceName, users }: Namesake,
  all: readonly Namesake[],
): void {
  const refuse = (reason: string): never => {
    throw refusal(
      `volume ${name} cannot get a copy of ${sourceName}, because ${reason}: change that, or let it begin without a copy with --leave-volume ${name}`,
      'failed-precondition',
    )
  }
  // The cleaning job would get only one of them.
  const twin = all.find((each) => each.sourceName === sourceName && each.name !== name)
  if (twin !== undefined) refuse(`${twin.name} would get one too`)
  if (!preview.volumes.includes(name) || findVolume(view, name)?.lastEpoch)
    refuse('it is not a new volume that only the preview uses')
  const outsider = [...view.services.list()].find(
    (service) => mayMount(service, name) && findStackName(service) !== stack,
  )
  if (outsider !== undefined) refuse(`service ${outsider.spec?.annotations?.name} could mount it`)
  const isPerNode = (service: Service): boolean =>
    listServiceMounts(service).some(
      (mount) => mount.name === name && findDeclaration(service, mount)?.settings?.perNode,
    )
  if (users.every(isGlobal) || users.some(isPerNode)) refuse('each node has its own')
}

/**
 * Returns whether the service could mount the copy after a scaling or a rollback, which need no grant.
 * A source that begins with a template does not count, because its author could mount any volume.
 */
function mayMount({ spec, previousSpec }: Service, name: string): boolean {
  return [spec, previousSpec]
    .flatMap((each) => each?.task?.container?.mounts ?? [])
    .some(
      ({ type, source }) =>
        type === 'volume' && !source.startsWith('{{') && mayExpandTo(source, name),
    )
}

/** Returns the id of the newest checkpoint that all volumes with checkpoints have from one instant. */
function findSharedPoint(
  view: View,
  sources: readonly SwarmVolume[],
  at: Instant,
): string | undefined {
  const lines = sources
    .map((source) => listLine(view, source, at).filter((each) => each.backupId === ''))
    .filter((points) => points.length > 0)
  const isShared = ({ id }: Checkpoint): boolean =>
    lines.every((points) => points.some((each) => each.id === id && !each.isApart))
  return lines.length > 1 ? lines[0]?.find(isShared)?.id : lines[0]?.[0]?.id
}

function toWish(view: View, namesake: Namesake, at: Instant, sharedId: string | undefined): Wish {
  const { name, sourceName } = namesake
  const refuse = (reason: string): never => {
    throw refusal(
      `volume ${sourceName} has no point to copy from, because ${reason}: see 'tsswarm volume status ${sourceName}', or let the preview begin without its data with --leave-volume ${name}`,
      'failed-precondition',
    )
  }
  const source = findVolume(view, sourceName) ?? refuse('it has no home')
  const backup = findBackup(view, source, at)
  const ancestors = listLine(view, source, at)
  const found = ancestors.find(({ id }) => id === sharedId) ?? ancestors[0]
  const backups = typeof backup === 'string' ? [] : [backup]
  if (found === undefined)
    return typeof backup === 'string' ? refuse(backup) : { ...namesake, source, points: backups }
  const { wallMs, backupId } = found
  const point = backupId === '' ? { wallMs, backupId, checkpoint: found } : { wallMs, backupId }
  const leadMs = backupId === '' ? CHECKPOINT_LEAD_MS : 0
  const isOutdated = backups.some((each) => each.wallMs > wallMs + leadMs)
  return { ...namesake, source, points: isOutdated ? backups : [point, ...backups] }
}

/** Only the node can tell which backup an earlier time means, so that point has no id and no time. */
function findBackup(view: View, source: SwarmVolume, at: Instant): Point | string {
  const { backups, settings } = source
  if (!backups?.snapshot || backups.repository !== settings?.backup?.destination?.repository)
    return 'it has no checkpoint and no backup yet'
  if (expectsLiveBackup(source)) return 'its backups read the files while tasks change them'
  const { snapshot, succeededWallMs } = backups
  if (at.wallMs >= succeededWallMs) {
    const last = newBackupPoint(snapshot, succeededWallMs)
    return listLine(view, source, at, [last]).some(({ backupId }) => backupId === snapshot)
      ? { backupId: snapshot, wallMs: succeededWallMs }
      : 'its data went back after its last backup, and it has not been saved since'
  }
  if (at.wallMs < backups.oldestWallMs)
    return 'all of its checkpoints and backups are from after that time'
  return { backupId: '', wallMs: 0 }
}

function chooseCopy(view: View, wish: Wish, chosen: readonly DataCopy[]): DataCopy {
  const { name, sourceName, source } = wish
  const bytes = source.usage?.usedBytes ?? 0
  const promised = [
    ...chosen,
    ...listPreviews(view).flatMap(({ preview: { data } }) =>
      data?.state === 'copying' ? data.copies : [],
    ),
  ]
  const findObstacle = (node: Node, { checkpoint }: Point): string | undefined => {
    const host = nameOfNode(node)
    const roomBytes = promised
      .filter(({ nodeId }) => nodeId === node.id)
      .reduce((rest, copy) => rest - copy.bytes, getRoomOf(node))
    // A checkpoint becomes a file system of its own first, from which the files are copied.
    const neededBytes = checkpoint ? 2 * bytes : bytes
    return (
      findUnfitness(view, [emptySwarmVolume], node) ??
      findMissingTool(node, [checkpoint ? 'rsync' : 'restic']) ??
      (neededBytes > roomBytes
        ? `it needs ${formatBytes(neededBytes)}, and ${host} has room for ${formatBytes(Math.max(0, roomBytes))}`
        : undefined)
    )
  }
  const ways = wish.points.flatMap((point) =>
    listNodes(view, wish, point, chosen).map((node) => ({ point, node })),
  )
  const way = ways.find(({ node, point }) => findObstacle(node, point) === undefined)
  if (way === undefined)
    throw refusal(
      `volume ${name} cannot get a copy of ${sourceName}: ${ways[0] ? findObstacle(ways[0].node, ways[0].point) : 'the node that has its backups is gone'}`,
      'failed-precondition',
    )
  const { wallMs, backupId, checkpoint } = way.point
  const copy = { ...emptyDataCopy, name, sourceName, bytes, wallMs, backupId }
  return { ...copy, checkpointId: checkpoint?.id ?? '', nodeId: way.node.id }
}

/** The best node suits the services, has the other copies, and does not run production's tasks. */
function listNodes(
  view: View,
  { source, users }: Wish,
  { checkpoint }: Point,
  chosen: readonly DataCopy[],
): readonly Node[] {
  const { repository = '', nodeId = '' } = source.backups ?? {}
  // Only the node that has made a backup to a folder is sure to have that folder.
  const ofBackup =
    findRepositoryKind(repository) === 'folder' ? [nodeId || source.nodeId] : undefined
  const holders = checkpoint?.nodeIds ?? ofBackup
  const nodes = [...view.nodes.list()].filter(({ id }) => holders?.includes(id) ?? true)
  return sortByRank(nodes, (node) => [
    Number(!users.every((service) => matchesPlacement(service, node))),
    Number(node.id === source.nodeId),
    Number(!chosen.some((copy) => copy.nodeId === node.id)),
    countTasks(view, node),
  ])
}
