/** Says what state a volume is in, and what its operation is doing. */
import { nameOfNode } from './cluster-state.js'
import { formatBytes } from './format.js'

/** @import { ClusterState, Volume } from './cluster-state.js' */
/** @import { Status } from './status.js' */

const BUSY = {
  move: 'moving',
  promote: 'promoting',
  restore: 'restoring',
  import: 'importing',
  adopt: 'adopting',
  backup: 'backing up',
}

/** @param {Volume} volume @returns {Status} */
export function statusOfVolume({ Operation, Problems, Home, State }) {
  if (Operation) return { tone: 'starting', word: BUSY[Operation.Kind] }
  if (State === 'restoring' && Problems.length === 0) return { tone: 'starting', word: State }
  if (Problems.some(({ StopsTasks }) => StopsTasks)) return { tone: 'failed', word: 'unavailable' }
  if (Problems.some(({ Severity }) => Severity === 'problem'))
    return { tone: 'failed', word: 'problem' }
  if (Problems.length > 0) return { tone: 'waiting', word: 'warning' }
  if (State === 'per-node') return { tone: 'running', word: 'per node' }
  if (State === 'removed') return { tone: 'stopped', word: 'removed' }
  return Home === undefined ? { tone: 'stopped', word: 'new' } : { tone: 'running', word: 'ready' }
}

/**
 * Returns a text such as `to h2: 1 GiB of 2 GiB`, or an empty one if no operation is under way.
 * @param {ClusterState} state @param {Volume} volume
 */
export function describeOperation(state, { Operation }) {
  if (Operation === undefined) return ''
  const { Kind, Phase, To, StepBytes: Bytes, StepTotalBytes: Total } = Operation
  const where = `${Kind === 'backup' ? 'on' : 'to'} ${nameOfNode(state, To.NodeID)}`
  if (Phase === 'stopping') return `${where}: the tasks are stopping`
  const copied = Bytes > 0 && `${formatBytes(Bytes)}${Total > 0 ? ` of ${formatBytes(Total)}` : ''}`
  const steps = [copied, Phase === 'finishing' && 'the tasks are stopped'].filter(Boolean)
  return steps.length === 0 ? where : `${where}: ${steps.join(', ')}`
}

/** @param {Volume} volume */
export function formatSize({ Usage }) {
  if (Usage === undefined) return ''
  const { UsedBytes: Used, CapacityBytes: Capacity, Inodes } = Usage
  if (Capacity === 0) return formatBytes(Used)
  const ratio = Inodes === undefined ? 0 : Inodes.Used / Inodes.Capacity
  // The column is narrow, so what runs out first stands in front.
  const inodes =
    ratio > Math.max(0.5, Used / Capacity) ? `${Math.floor(100 * ratio)}% of inodes, ` : ''
  return `${inodes}${formatBytes(Used)} of ${formatBytes(Capacity)}`
}
