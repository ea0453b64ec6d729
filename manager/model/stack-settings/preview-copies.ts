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
import { sharesInstant } from '../checkpoints/points.ts'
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

/** `line` has the stored points, newest first. `backup` is the last one, unless it cannot be used. */
type Supply = { readonly line: readonly Point[]; readonly backup: Point | undefined }
type Wish = Namesake & Supply & { readonly source: SwarmVolume }

/** Points of several volumes are from one instant if they have the same `instantId`, and it is not ''. */
type Point = Pick<DataCopy, 'wallMs' | 'backupId'> & {
  readonly instantId: string
  readonly checkpoint?: Checkpoint
}
type Way = { readonly copy: DataCopy; readonly point: Point }

const COPIES_MAX = 100
/** A checkpoint is faster, so a backup must be this much newer. */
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
  const refusals = new Refusals()
  const wishes = namesakes.flatMap(
    (each) =>
      refusals.attempt(() => {
        checkTarget(view, settings, each, namesakes)
        return toWish(view, each, at)
      }) ?? [],
  )
  refusals.throwAny()
  const ways = chooseWays(view, wishes)
  const ids = new Set(ways.map(({ point }) => point.instantId))
  const isApart = ways.length > 1 && (ids.size > 1 || ids.has(''))
  return ways.map(({ copy }) => ({ ...copy, isApart }))
}

/** Takes one instant if there is one that the nodes can copy. Otherwise few volumes leave the others. */
function chooseWays(view: View, wishes: readonly Wish[]): readonly Way[] {
  const tryPoints = (select: (wish: Wish) => readonly Point[]): readonly Way[] | string => {
    const ways: Way[] = []
    for (const wish of wishes) {
      const chosen = ways.map(({ copy }) => copy)
      const way = chooseCopy(view, wish, select(wish), chosen)
      if (typeof way === 'string') return way
      ways.push(way)
    }
    return ways
  }
  for (const id of wishes.length > 1 ? listShared(wishes) : []) {
    const ways = tryPoints((wish) => listAt(wish, id))
    if (typeof ways !== 'string') return ways
  }
  const withLine = wishes.filter(({ line }) => line.length > 0)
  const [commonId] = withLine.length > 1 ? listShared(withLine) : []
  const ways = tryPoints((wish) => [...listAt(wish, commonId), ...listBest(wish)])
  if (typeof ways === 'string') throw refusal(ways, 'failed-precondition')
  return ways
}

function listAt({ line, backup }: Supply, id: string | undefined): readonly Point[] {
  return [...line, backup ?? []].flat().filter(({ instantId }) => instantId === id)
}

/** Returns the best instants that all of these volumes have. */
function listShared(all: readonly Supply[]): readonly string[] {
  const isShared = ({ instantId }: Point): boolean =>
    instantId !== '' && all.every((each) => listAt(each, instantId).length > 0)
  const point = all[0]?.line.find(isShared)
  const backup = all.flatMap((each) => each.backup ?? []).find(isShared)
  return listBest({ line: point ? [point] : [], backup }).map(({ instantId }) => instantId)
}

/** Returns the newest stored point and the last backup, the better one first. */
function listBest({ line: [point], backup }: Supply): readonly Point[] {
  const leadMs = point?.checkpoint ? CHECKPOINT_LEAD_MS : 0
  const isOutdated = point && backup && backup.wallMs > point.wallMs + leadMs
  return (isOutdated ? [backup] : [point, backup]).flatMap((each) => each ?? [])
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

function toWish(view: View, namesake: Namesake, at: Instant): Wish {
  const { name, sourceName } = namesake
  const refuse = (reason: string): never => {
    throw refusal(
      `volume ${sourceName} has no point to copy from, because ${reason}: see 'tsswarm volume status ${sourceName}', or let the preview begin without its data with --leave-volume ${name}`,
      'failed-precondition',
    )
  }
  const source = findVolume(view, sourceName) ?? refuse('it has no home')
  const backup = findBackup(view, source, at)
  const line = listLine(view, source, at).map((checkpoint): Point => {
    const { id, wallMs, backupId } = checkpoint
    const instantId = sharesInstant(checkpoint) ? id : ''
    return { wallMs, backupId, instantId, ...(backupId === '' && { checkpoint }) }
  })
  if (typeof backup !== 'string') return { ...namesake, source, line, backup }
  return line.length > 0 ? { ...namesake, source, line, backup: undefined } : refuse(backup)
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
      ? { backupId: snapshot, wallMs: succeededWallMs, instantId: backups.stack?.pointId ?? '' }
      : 'its data went back after its last backup, and it has not been saved since'
  }
  if (at.wallMs < backups.oldestWallMs)
    return 'all of its checkpoints and backups are from after that time'
  return { backupId: '', wallMs: 0, instantId: '' }
}

/** Returns the first of the points that a node can copy, or why there is none. */
function chooseCopy(
  view: View,
  wish: Wish,
  points: readonly Point[],
  chosen: readonly DataCopy[],
): Way | string {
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
  const ways = points.flatMap((point) =>
    listNodes(view, wish, point, chosen).map((node) => ({ point, node })),
  )
  const way = ways.find(({ node, point }) => findObstacle(node, point) === undefined)
  if (way === undefined)
    return `volume ${name} cannot get a copy of ${sourceName}: ${ways[0] ? findObstacle(ways[0].node, ways[0].point) : 'the node that has its backups is gone'}`
  const { point, node } = way
  const { wallMs, backupId, checkpoint } = point
  const copy = { ...emptyDataCopy, name, sourceName, bytes, wallMs, backupId }
  return { point, copy: { ...copy, checkpointId: checkpoint?.id ?? '', nodeId: node.id } }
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
