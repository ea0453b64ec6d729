/**
 * A `VolumeSwarm` whose nodes list their copies. Each job that
 * succeeds changes its node's list.
 */
import { MINUTE_MS } from '../lib/clock.ts'
import { sortOldNodes } from '../manager/restore/old-nodes.ts'
import { listRestoreChanges } from '../manager/restore/restored-state.ts'
import { emptyNodeCopy, type NodeCopy, type NodeDescription } from '../proto/gen/objects.ts'
import type { VolumeOrder, VolumeReport } from '../proto/gen/volumes.ts'
import { node, type World } from './build.ts'
import { VolumeSwarm, volumeNode } from './volume-swarm.ts'

/** Five heartbeats are missed before a node is marked as down. */
export const SILENCE_MS = 10_000

export class ListingSwarm extends VolumeSwarm {
  constructor(world: World = {}) {
    const nodes = ['n1', 'n2', 'n3'].map((id) => volumeNode(id, { listsCopies: true }))
    super({ nodes, ...world })
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const isDone = !this.failing.has(order.kind) && (said.state ?? 'done') === 'done'
    // The list comes after the report, which is the harder order for the managers.
    super.finish(nodeId, order, said)
    if (isDone) this.list(nodeId, carryOut(this.copies(nodeId), order))
  }

  copies(nodeId: string): readonly NodeCopy[] {
    return this.getNode(nodeId).description?.volumeSupport?.copies ?? []
  }

  list(nodeId: string, copies: readonly NodeCopy[]): void {
    const support = this.getNode(nodeId).description?.volumeSupport
    const volumes = copies
      .filter(({ kind }) => kind === 'live')
      .map(({ name }) => ({
        name,
        hasOptions: false,
        hasPlugin: false,
        hasUnclaimedFiles: false,
        database: '',
      }))
    this.describe(nodeId, { volumeSupport: support && { ...support, copies, volumes } })
  }

  describe(nodeId: string, part: Partial<NodeDescription>): void {
    const before = this.getNode(nodeId)
    this.setNode(node({ ...before, description: { ...before.description, ...part } }))
  }

  /** Restores the present state on the node `new`, which has the copies `own`. */
  restore(survivors: readonly string[], own: readonly NodeCopy[] = [], laterMs = 0): void {
    const host = volumeNode('new', { listsCopies: true, mirrors: true, copies: own })
    const { view, wallMs } = this
    const old = sortOldNodes(view, host, survivors)
    this.changeLeader()
    this.write(listRestoreChanges(view, host, old, wallMs + laterMs))
    this.answered.length = 0
  }

  /** Returns a copy of the volume `data`, as a node would list it. */
  copyOf(kind: NodeCopy['kind'], epoch: number): NodeCopy {
    const { id: volumeId, name } = this.volume()
    return { ...emptyNodeCopy, volumeId, name, kind, epoch }
  }

  /** Lets a node return with this one copy, and lets a minute pass. */
  comeBack(nodeId: string, kind: NodeCopy['kind'], epoch: number): void {
    this.list(nodeId, [this.copyOf(kind, epoch)])
    this.turn(nodeId, 'ready')
    this.pass(MINUTE_MS)
  }

  /** Adopts the kept copy with this epoch, the node's own files if it is 0, or no data. */
  adopt(nodeId: string, epoch: number | 'empty'): void {
    const adopt = { nodeId, empty: epoch === 'empty', epoch: Number(epoch) || 0 }
    this.ask({ kind: 'adopt', adopt })
  }

  /** `leaderlessMs` passes only on the wall clock, before the node is last heard. */
  cutPower(nodeId = 'n1', leaderlessMs = 0): void {
    const lastContact = { clusterMs: this.now, wallMs: this.wallMs + leaderlessMs }
    this.held.add('copy').add('measure')
    this.pass(SILENCE_MS)
    this.turnNode(nodeId, 'down', { lastContact })
    this.release('copy', 'measure')
  }
}

function carryOut(all: readonly NodeCopy[], order: VolumeOrder): readonly NodeCopy[] {
  const { volumeId, name, epoch, claim, source, discardEpochs, discardKeys } = order
  const isUsedUp = (copy: NodeCopy): boolean =>
    copy.kind === 'live'
      ? claim !== undefined && copy.name === name
      : [claim?.fromKey, ...discardKeys].includes(copy.key)
  const others = all.filter((copy) => copy.volumeId !== volumeId && !isUsedUp(copy))
  const own = all.filter((copy) => copy.volumeId === volumeId)
  const standbys = own.filter(({ kind }) => kind === 'standby')
  const files = own.filter(({ kind }) => kind !== 'standby')
  const make = (kind: NodeCopy['kind'], at = epoch): NodeCopy => ({
    ...emptyNodeCopy,
    kind,
    name,
    volumeId,
    epoch: at,
    key: `${volumeId}.${kind === 'standby' ? kind : at}`,
  })
  const place = (copy: NodeCopy): NodeCopy =>
    make(copy.epoch === epoch ? 'live' : 'kept', copy.epoch)
  switch (order.kind) {
    case 'claim': {
      const isTaken = (copy: NodeCopy): boolean =>
        claim?.fromEpoch
          ? copy.epoch === claim.fromEpoch
          : claim?.mode !== 'empty' && copy.kind === 'live'
      const rest = files.filter((copy) => !isTaken(copy)).map(place)
      return [...others, ...standbys, ...rest, make('live')]
    }
    case 'open':
      return [...others, ...standbys, ...files.map(place)]
    case 'tidy': {
      const rest = files
        .filter((copy) => !discardEpochs.includes(copy.epoch))
        .filter((copy) => copy.kind !== 'live' || order.previewId === '')
        .map(place)
      return [...others, ...(order.keepSnapshots.length > 0 ? standbys : []), ...rest]
    }
    case 'copy':
      if (epoch !== 0) return [...others, ...files, make('kept')]
      return source?.hasSnapshots ? [...others, ...files, make('standby', source.epoch)] : all
    case 'promote':
      return [...others, ...files, make('kept')]
    case 'restore':
      return [...all, make('kept')]
    default:
      return all
  }
}
