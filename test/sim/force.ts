/**
 * Simulates `--force-new-cluster`, which lets one surviving manager continue alone after a
 * permanent loss of quorum (docs/disasters.md). It uses the same production code as
 * `node/membership/forced-group.ts`. If the process dies during recovery, the simulated operator
 * reruns the command.
 *
 * This file also reads the survivor's original log for the checkers. That log tells them which
 * entries the new group must contain.
 */

import { newSeededRandom } from '../../lib/random.ts'
import { loadSnapshot } from '../../manager/consensus/persist.ts'
import { planNewGroup } from '../../manager/force-new-cluster.ts'
import { newRaftId } from '../../manager/member-join.ts'
import type { Entry, HardState, Snapshot } from '../../manager/raft/message.ts'
import { findReplacement, replaceLog } from '../../manager/wal/replacement.ts'
import { openWal, type WalOptions } from '../../manager/wal/wal.ts'
import { SimulatedCrash } from './disk.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

const KEYS = { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(7)]]) }
const SEGMENT_BYTES = 32 * 1024

/** The log contents of the one manager that survives a loss of quorum. */
export type Surviving = {
  readonly hardState: HardState
  readonly snapshot: Snapshot
  readonly entries: readonly Entry[]
}

/**
 * Simulates `--force-new-cluster`. The manager becomes the only member of a new Raft group, and its
 * daemon is restarted.
 */
export function forceNewCluster(world: World, node: SimNode): void {
  node.crash('all')
  node.disk.heal()
  const { raftId } = node
  let surviving: Surviving | undefined
  for (let isDone = false; !isDone;) {
    try {
      surviving ??= readLog(world, node)
      replace(world, node, surviving)
      isDone = true
    } catch (error) {
      if (!(error instanceof SimulatedCrash)) throw error
      node.disk.crash('some')
      isDone = findReplacement(node.disk, 'raft', { keys: KEYS, raftId }) !== undefined
    }
  }
  if (surviving === undefined) return
  node.raftId = findReplacement(node.disk, 'raft', { keys: KEYS, raftId }) ?? 0
  node.epoch++
  node.managers = [{ nodeId: node.id, addr: node.addr }]
  world.trace(`${node.id} goes on alone in epoch ${node.epoch}`)
  world.checkers.forced(node, surviving)
  world.restart(node)
}

function readLog(world: World, node: SimNode): Surviving {
  const opened = openWal(node.disk, 'raft', optionsOf(world, node.raftId))
  // Checks that the log contains everything that this node has acknowledged.
  world.checkers.opened(node, opened)
  const snapshot = loadSnapshot(opened)
  if (snapshot === undefined) throw new Error('a manager has a snapshot')
  return { hardState: opened.hardState, snapshot, entries: opened.entries }
}

function replace(world: World, node: SimNode, surviving: Surviving): void {
  const options = optionsOf(world, node.raftId)
  const { identity: replaces, random } = options
  const raftId = newRaftId({ members: [], random })
  const member = { raftId, nodeId: node.id, raftAddr: node.raftAddr, addr: node.addr }
  const { hardState, snapshot } = planNewGroup(
    surviving,
    member,
    world.wallMs(),
    newSeededRandom(raftId),
  )
  replaceLog(
    node.disk,
    'raft',
    { ...options, identity: { ...replaces, raftId }, replaces },
    { hardState, snapshot, chunks: [snapshot.data] },
  )
}

function optionsOf(world: World, raftId: number): WalOptions {
  const random = world.random.split(`force-${raftId}-${world.forces++}`)
  const identity = { clusterId: 'simulated', raftId }
  return { identity, keys: KEYS, random, segmentBytes: SEGMENT_BYTES }
}
