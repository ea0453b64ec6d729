/**
 * Chooses the node for a task that mounts volumes with a home. The task goes to that home or waits.
 * The first task of a new volume makes its node the home, in the same log entry. A task
 * that writes to a folder of its host is held to that host in the same way.
 */

import type { Task } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { CodedError, ReasonCode } from '../../rules/reasons/codes.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { wantsFileSystem, wantsMirror } from '../../rules/volume-settings.ts'
import {
  describeTie,
  type FolderTie,
  findFolderTie,
  listTiedFolders,
  MOVE_ADVICE,
} from '../model/mounts/host-folders.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { isHolding } from '../model/reservations.ts'
import { couldAllRunOn, couldRunOn } from '../model/room.ts'
import { findSealWait, isSealAtWork } from '../model/stack-settings/preview-data.ts'
import { withFirstHome } from '../model/volumes/home-change.ts'
import {
  listGroup,
  listUserServices,
  listUserTasks,
  listVolumeTasks,
  mayHaveVolume,
} from '../model/volumes/homes.ts'
import {
  describeHome,
  findVolumeRule,
  isResuming,
  type VolumeRule,
} from '../model/volumes/placement.ts'
import { findMissingTool, listStorageTools } from '../model/volumes/targets.ts'
import { Writers } from '../model/volumes/writers.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import type { Candidates } from './candidates.ts'
import { explainReason, findReason, newRefusal } from './filters.ts'
import type { NodeInfo } from './node-info.ts'
import type { Nodes } from './nodes.ts'
import { BranchRanking } from './spread-tree.ts'

type Placing = Extract<VolumeRule, { readonly kind: 'place' }>
type Admits = (info: NodeInfo) => boolean

/** A node for the task, or the error for its status. */
export type Choice = NodeInfo | CodedError

/** The room for all users is only a preference, and its cost grows with the square of their number. */
const WEIGHED_USERS_MAX = 50

const NO_EXTERNAL: readonly ReasonCode[] = ['no-external-volume']

/** The choices of one run of the scheduler. */
export class VolumeHomes {
  readonly #view: View
  readonly #now: number
  readonly #nodes: Nodes
  readonly #changes: Change[]
  readonly #writers: Writers
  /** The volumes that got their home in this run, by id. */
  readonly #homed = new Map<string, SwarmVolume>()
  /** The tasks with folders of their hosts that got a node in this run. */
  readonly #tied: Task[] = []

  constructor({ view, now }: Round, nodes: Nodes, changes: Change[]) {
    this.#now = now
    this.#view = view
    this.#nodes = nodes
    this.#changes = changes
    this.#writers = new Writers(view)
  }

  /** Returns whether volumes may restrict this task, or another one with its spec. */
  concerns(task: Task): boolean {
    if (listTiedFolders(this.#view, task).length > 0) return true
    const mounts = listVolumeMounts(task)
    if (mounts.length === 0) return false
    if (mounts.some(({ isPerSlot }) => isPerSlot) || this.#writers.concerns(task)) return true
    const rule = this.#findRule(task)
    return rule.kind === 'wait' || !!rule.bound || rule.homeless.length + rule.external.length > 0
  }

  /** Returns why a task cannot run on the node that it was created for. Otherwise the caller must assign it. */
  findRefusal(task: Task, { node }: NodeInfo): CodedError | undefined {
    const rule = this.#findRule(task)
    const missing =
      rule.kind === 'place' && rule.external.find((name) => !mayHaveVolume(node, name))
    if (missing)
      return newRefusal(`the external volume ${missing} does not exist on its node`, NO_EXTERNAL)
    const reason = findSealWait(this.#view, task) ?? this.#writers.newTest(task)(node.id)
    if (reason === undefined) this.#writers.place(task, node.id)
    if (reason === undefined) return undefined
    return newRefusal(reason, isSealAtWork(this.#view, task) ? ['volume-at-work'] : [])
  }

  /** The caller must assign the task to the node that it gets. */
  choose(task: Task, candidates: Candidates): Choice {
    const rule = this.#findRule(task)
    if (rule.kind === 'wait')
      return newRefusal(rule.reason, rule.isAtWork ? ['volume-at-work'] : [])
    const tie = findFolderTie(this.#view, task, this.#tied)
    const { bound } = rule
    if (bound !== undefined && tie?.nodes.every(({ id }) => id !== bound.nodeId))
      return newRefusal(
        `${describeHome(this.#view, bound)}, but ${describeTie(tie)}: move the volume there with 'tsswarm volume move ${bound.name} NODE', or, ${MOVE_ADVICE}`,
        ['host-folder'],
      )
    const choice =
      bound === undefined
        ? this.#chooseFirst(task, rule, candidates, tie)
        : this.#confirmHome(task, bound, rule, candidates)
    if ('error' in choice) return choice
    if (listTiedFolders(this.#view, task)[0]) this.#tied.push({ ...task, nodeId: choice.node.id })
    this.#writers.place(task, choice.node.id)
    for (const volume of rule.homeless) {
      const mode = rule.external.includes(volume.name) ? 'existing' : 'any'
      const isFirstUse = !mayHaveVolume(choice.node, volume.name)
      const object = withFirstHome(volume, choice.node.id, { mode, isFirstUse })
      this.#homed.set(volume.id, object)
      this.#changes.push({ kind: 'update', table: 'volumes', object })
    }
    return choice
  }

  #findRule(task: Task): VolumeRule {
    return findVolumeRule(this.#view, task, (volume) => this.#homed.get(volume.id) ?? volume)
  }

  #confirmHome(
    task: Task,
    volume: SwarmVolume,
    { external }: Placing,
    candidates: Candidates,
  ): Choice {
    const info = this.#nodes.get(volume.nodeId)
    const home = describeHome(this.#view, volume)
    if (info === undefined) return newRefusal(home)
    const missing = external.find((name) => !mayHaveVolume(info.node, name))
    if (missing !== undefined)
      return newRefusal(`${home}, which lacks the external volume ${missing}`, NO_EXTERNAL)
    const taken = this.#writers.newTest(task)(volume.nodeId)
    if (taken !== undefined) return newRefusal(taken)
    const reason = candidates.pool.reasonOf(info) ?? candidates.reasonOf(info)
    if (reason === undefined || (reason === 'not-ready' && this.#mayResume(task, info, candidates)))
      return info
    const isMoving = volume.operation?.kind === 'move'
    if (isMoving && volume.hindrance === '')
      return newRefusal(`volume ${volume.name} is being moved`, ['volume-at-work'])
    const hindrance =
      volume.hindrance && `; ${isMoving ? 'its move waits, because ' : ''}${volume.hindrance}`
    const { availability } = info.node.spec ?? {}
    const unready = info.node.description?.isShuttingDown ? 'is shutting down' : 'is not ready'
    const state = availability === 'active' ? unready : `has the availability ${availability}`
    const why = reason === 'not-ready' ? `, which ${state}` : `; ${explainReason(reason, 1)}`
    return newRefusal(
      `${home}${why}${hindrance}`,
      reason === 'not-ready' ? [] : [`unfit:${reason}`],
    )
  }

  #mayResume(task: Task, info: NodeInfo, { pool }: Candidates): boolean {
    const view = this.#view
    const { node } = info
    const isOver = node.spec?.availability === 'drain' && this.#now >= node.drainUntilMs
    const spec = node.spec && { ...node.spec, availability: 'active' as const }
    const isBeside = [...listUserTasks(view, task)].some(isHolding)
    if (isOver || isBeside || !isResuming(view, task)) return false
    const active = { ...node, spec }
    // Only `info` counts the tasks that this round has placed, because the view lacks them.
    const hasRoom = findReason(pool.requirement, { ...info, node: active }, undefined) === undefined
    return hasRoom && couldRunOn(view, active, task)
  }

  #explainTie(tie: FolderTie, candidates: Candidates): CodedError {
    const info = this.#nodes.get(tie.nodes[0]?.id ?? '')
    const reason = info && (candidates.pool.reasonOf(info) ?? candidates.reasonOf(info))
    const { availability } = info?.node.spec ?? {}
    const absence =
      availability === 'active'
        ? ', which is not ready: start that node'
        : `, which has the availability ${availability}: make that node active`
    const why =
      reason === undefined || reason === 'not-ready'
        ? absence
        : `; ${explainReason(reason, 1)}: make room there`
    return newRefusal(`${describeTie(tie)}${why}, or, ${MOVE_ADVICE}`, ['host-folder'])
  }

  #chooseFirst(
    task: Task,
    { homeless, external }: Placing,
    candidates: Candidates,
    tie: FolderTie | undefined,
  ): Choice {
    const view = this.#view
    const nodes = this.#nodes.list()
    const hasFolders: Admits = ({ node }) => tie?.nodes.some(({ id }) => id === node.id) ?? true
    const labels = (task.spec?.placement?.preferences ?? []).map(({ label }) => label)
    const pick = (...rules: readonly Admits[]): NodeInfo | undefined =>
      new BranchRanking(candidates, labels, nodes, (info) =>
        [hasFolders, ...rules].every((rule) => rule(info)),
      ).next()
    if (pick() === undefined) return tie ? this.#explainTie(tie, candidates) : candidates.explain()
    const hasExternal: Admits = ({ node }) => external.every((name) => mayHaveVolume(node, name))
    const best = pick(hasExternal)
    if (best === undefined)
      return newRefusal(
        `no usable node has the external volume ${external.join(' and ')}`,
        NO_EXTERNAL,
      )
    const findWriter = this.#writers.newTest(task)
    const isFree: Admits = (info) => hasExternal(info) && findWriter(info.node.id) === undefined
    const taken = findWriter(best.node.id)
    if (taken !== undefined && pick(isFree) === undefined) return newRefusal(taken)
    const picky = homeless.find(({ settings }) => wantsFileSystem(settings))
    const tools = homeless.flatMap(({ settings }) => listStorageTools(settings))
    const hasTools: Admits = ({ node }) => !picky || findMissingTool(node, tools) === undefined
    // The other users must follow this task, so their needs count too, as far as a node meets them.
    const group = listGroup(view, ...homeless)
    const services = listUserServices(view, group)
    const suitsAll: Admits = ({ node }) => services.every((each) => matchesPlacement(each, node))
    const isWeighed = services.length > 1 && services.length <= WEIGHED_USERS_MAX
    const tasks = isWeighed ? group.flatMap((each) => listVolumeTasks(view, each)) : []
    const hasRoom: Admits = ({ node }) => tasks.length === 0 || couldAllRunOn(view, node, tasks)
    return (
      pick(isFree, hasTools, suitsAll, hasRoom) ??
      pick(isFree, hasTools, suitsAll) ??
      pick(isFree, hasTools) ??
      newRefusal(
        wantsMirror(picky?.settings)
          ? `volume ${picky?.name} needs a mirror, and no usable node has qemu-storage-daemon`
          : `volume ${picky?.name} needs snapshots, and no usable node has btrfs`,
      )
    )
  }
}
