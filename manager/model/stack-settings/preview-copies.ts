/**
 * Chooses what a preview with data copies, from which point, and to which node (docs/rehearse.md).
 * It throws a refusal rather than let a volume begin empty that the source stack has data for.
 */
import { formatBytes } from '../../../lib/amount.ts'
import { Refusals } from '../../../lib/compose/faults/refusal-list.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Node, Service } from '../../../proto/gen/objects.ts'
import {
  type DataCopy,
  emptyDataCopy,
  type PreviewData,
} from '../../../proto/gen/stack-settings.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { isGlobal } from '../mode.ts'
import { nameOfNode } from '../node.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { listStackServices } from '../stacks.ts'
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

type Wish = Namesake & { readonly source: SwarmVolume; readonly point: Point }
type Point = Pick<DataCopy, 'wallMs' | 'backupId'>

const COPIES_MAX = 100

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
  const refusals = new Refusals()
  const wishes = namesakes.flatMap(
    (each) =>
      refusals.attempt(() => {
        checkTarget(view, settings, each, namesakes)
        return toWish(view, each, data.atWallMs)
      }) ?? [],
  )
  refusals.throwAny()
  const copies: DataCopy[] = []
  for (const wish of wishes) {
    const { name, sourceName, source, point } = wish
    const copy = { ...emptyDataCopy, ...point, name, sourceName }
    const bytes = source.usage?.usedBytes ?? 0
    copies.push({ ...copy, bytes, nodeId: chooseNode(view, wish, bytes, copies).id })
  }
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
  { preview }: PreviewSettings,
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
  const isPerNode = (service: Service): boolean =>
    listServiceMounts(service).some(
      (mount) => mount.name === name && findDeclaration(service, mount)?.settings?.perNode,
    )
  if (users.every(isGlobal) || users.some(isPerNode)) refuse('each node has its own')
}

function toWish(view: View, namesake: Namesake, atWallMs: number): Wish {
  const { name, sourceName } = namesake
  const source = findVolume(view, sourceName)
  const point = source === undefined ? 'it has no home' : findBackup(source, atWallMs)
  if (source === undefined || typeof point === 'string')
    throw refusal(
      `volume ${sourceName} has no point to copy from, because ${point}: see 'tsswarm volume status ${sourceName}', or let the preview begin without its data with --leave-volume ${name}`,
      'failed-precondition',
    )
  return { ...namesake, source, point }
}

/** Only the node can tell which backup an earlier time means, so that point has no id and no time. */
function findBackup(source: SwarmVolume, atWallMs: number): Point | string {
  const { backups, settings } = source
  if (!backups?.snapshot || backups.repository !== settings?.backup?.destination?.repository)
    return 'it has no backup yet'
  if (expectsLiveBackup(source)) return 'its backups read the files while tasks change them'
  if (atWallMs === 0 || atWallMs >= backups.succeededWallMs)
    return { backupId: backups.snapshot, wallMs: backups.succeededWallMs }
  if (atWallMs < backups.oldestWallMs) return 'all of its backups are from after that time'
  return { backupId: '', wallMs: 0 }
}

function chooseNode(view: View, wish: Wish, bytes: number, chosen: readonly DataCopy[]): Node {
  const promised = [
    ...chosen,
    ...listPreviews(view).flatMap(({ preview: { data } }) =>
      data?.state === 'copying' ? data.copies : [],
    ),
  ]
  const findObstacle = (node: Node): string | undefined => {
    const name = nameOfNode(node)
    const roomBytes = promised
      .filter(({ nodeId }) => nodeId === node.id)
      .reduce((rest, copy) => rest - copy.bytes, getRoomOf(node))
    const { availability } = node.spec ?? {}
    return (
      findUnfitness(view, [], node) ??
      (availability === 'active' ? undefined : `${name} has the availability ${availability}`) ??
      findMissingTool(node, ['restic']) ??
      (bytes > roomBytes
        ? `it needs ${formatBytes(bytes)}, and ${name} has room for ${formatBytes(Math.max(0, roomBytes))}`
        : undefined)
    )
  }
  const nodes = listNodes(view, wish, chosen)
  const node = nodes.find((each) => findObstacle(each) === undefined)
  if (node !== undefined) return node
  throw refusal(
    `volume ${wish.name} cannot get a copy of ${wish.sourceName}: ${(nodes[0] && findObstacle(nodes[0])) ?? 'the node that has its backups is gone'}`,
    'failed-precondition',
  )
}

/** The best node suits the services, has the other copies, and does not run production's tasks. */
function listNodes(
  view: View,
  { source, users }: Wish,
  chosen: readonly DataCopy[],
): readonly Node[] {
  const nodes = [...view.nodes.list()]
  const { repository = '', nodeId = '' } = source.backups ?? {}
  // Only the node that has made a backup to a folder is sure to have that folder.
  if (findRepositoryKind(repository) === 'folder')
    return nodes.filter(({ id }) => id === (nodeId || source.nodeId))
  return sortByRank(nodes, (node) => [
    Number(!users.every((service) => matchesPlacement(service, node))),
    Number(!chosen.some((copy) => copy.nodeId === node.id)),
    Number(node.id === source.nodeId),
    countTasks(view, node),
  ])
}
