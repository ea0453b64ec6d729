/**
 * Identity faults (class I in docs/contributing/faults.md): certificates that expire while their
 * node is away, join tokens that are rotated during a join, root rotation, and cloned hosts.
 * Autolock (I4) is tested with real daemons instead (`test/e2e/autolock.test.ts`).
 */
import { DAY_MS } from '../../../lib/clock.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { renewalMs } from '../../../manager/ca/certificate-life.ts'
import { localCaller } from '../../../manager/manager.ts'
import { type ClusterUpdate, emptyClusterUpdate } from '../../../proto/gen/control.ts'
import { emptyNextRoot } from '../../../proto/gen/objects.ts'
import type { ClusterSpec } from '../../../proto/gen/specs.ts'
import { newRoot } from '../certificate.ts'
import { bringIn, isServing, isWhole, takeOut } from '../operator.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import type { Fault, FaultContext } from './fault.ts'

export const identityFaults: readonly Fault[] = [
  { name: 'certificate expires while down', classes: ['I1'], weight: 0.5, act: expire },
  { name: 'certificate nearly expired', classes: [], weight: 0.5, act: age },
  { name: 'tokens rotated during a join', classes: ['I3'], weight: 0.5, act: rotateTokens },
  { name: 'root rotated', classes: [], weight: 0.5, act: rotateRootIn },
  { name: 'cloned node', classes: ['I5'], weight: 0.5, act: clone },
]

/**
 * Expires the node's certificate, so that all managers refuse the node. The simulated operator
 * later removes the node and adds a new one in its place.
 */
function expire(context: FaultContext, node: SimNode): boolean {
  const { world, random, isHealed } = context
  const { claims } = node
  if (!node.isUp || claims === undefined || !mayMiss(world, node)) return false
  node.crash('all')
  node.claims = { ...claims, notAfterMs: world.wallMs() - 1 }
  world.restartLater(node)
  const { epoch } = world.checkers
  world.schedule.after(10_000 + random.integer(30_000), () => {
    if (world.nodes.get(node.id) !== node) return
    // Leave the node alone if it has obtained a valid certificate. A manager with a slow clock can
    // accept an expired certificate and issue a new one.
    if (node.claims !== undefined && node.claims.notAfterMs > world.wallMs()) return
    // If the cluster has lost its quorum in the meantime, the simulated operator renews the node's
    // certificate instead of replacing the node.
    const isMissed = world.lost.size > 0 || world.checkers.epoch !== epoch
    // Do not replace a manager that the quorum needs. Another manager might have been demoted in
    // the meantime.
    const isSpared = (node.role === 'worker' && node.raftId === 0) || isWhole(world, node)
    if (isHealed() || isMissed || !isSpared) setAnew(world, node)
    else replace(world, node)
  })
  return true
}

/**
 * Whether the node can be taken out of service safely. The cluster must be healthy, and must keep
 * enough managers and hosts without the node.
 */
function mayMiss(world: World, node: SimNode): boolean {
  const isKnown = world.checkers.reference.view().nodes.get(node.id) !== undefined
  if (!isKnown || !isWhole(world)) return false
  const isManager = node.role === 'manager' || node.raftId !== 0
  return isManager ? isServing(node, world.wallMs()) : world.nodes.size > 3
}

function replace(world: World, node: SimNode): void {
  const { role } = node
  takeOut(world, node)
  bringIn(world, role)
}

function setAnew(world: World, node: SimNode): void {
  const { claims } = node
  if (claims === undefined) return
  node.claims = { ...claims, notAfterMs: world.wallMs() + 90 * DAY_MS }
  if (!node.isUp) return
  node.crash('all')
  world.restart(node)
}

/**
 * Ages the node's certificate, as if the node had been offline for most of its validity period. The
 * node must renew the certificate after it restarts.
 */
export function age({ world }: FaultContext, node: SimNode): boolean {
  const { claims } = node
  if (!node.isUp || claims === undefined || renewalMs(claims, 0) < world.wallMs()) return false
  const passedMs = Math.floor(0.9 * (claims.notAfterMs - world.wallMs()))
  node.crash('all')
  node.claims = {
    ...claims,
    notBeforeMs: claims.notBeforeMs - passedMs,
    notAfterMs: claims.notAfterMs - passedMs,
  }
  world.restartLater(node)
  return true
}

/**
 * Rotates the join tokens while a node is joining. The node either has already joined with the old
 * token or picks up the new one on its next attempt.
 */
function rotateTokens({ world, random }: FaultContext): boolean {
  if (bringIn(world, random.integer(2) === 0 ? 'manager' : 'worker') === undefined) return false
  world.schedule.after(random.integer(50), () =>
    updateCluster(world, () => ({ rotateWorkerToken: true, rotateManagerToken: true })),
  )
  return true
}

/**
 * Rotates the root CA. A node may be joining at the same time, or an earlier rotation may still be
 * in progress.
 */
function rotateRootIn({ world, random }: FaultContext): boolean {
  if (random.integer(2) === 0) bringIn(world, random.integer(2) === 0 ? 'manager' : 'worker')
  world.schedule.after(random.integer(200), () => rotateRoot(world))
  return true
}

/** Sends a single root CA rotation request to any manager, as an administrator would. */
export function rotateRoot(world: World): void {
  updateCluster(
    world,
    (spec) => {
      const forceRotate = spec.forceRotate + 1
      return {
        spec: { ...spec, forceRotate },
        nextRoot: { ...emptyNextRoot, ...newRoot(1 + forceRotate) },
      }
    },
    () => world.reached('I2'),
  )
}

/**
 * Submits an update to the cluster's settings. `change` receives the current cluster spec and
 * returns the fields of the update request. `onDone` is called when the update is committed.
 */
function updateCluster(
  world: World,
  change: (spec: ClusterSpec) => Partial<ClusterUpdate>,
  onDone: () => void = () => undefined,
): void {
  const [cluster] = world.checkers.reference.view().clusters.list()
  if (cluster?.spec === undefined) return
  const { spec, meta } = cluster
  const clusterUpdate = {
    ...emptyClusterUpdate,
    version: meta?.version ?? 0,
    spec,
    ...change(spec),
  }
  world
    .anyManager()
    ?.write(
      { caller: localCaller, body: { kind: 'clusterUpdate', clusterUpdate } },
      false,
      (outcome) => {
        if (!(outcome instanceof SwarmError)) onDone()
      },
    )
}

/**
 * Starts a clone (a second host with a copy of a worker's disk) and shuts it down after a while.
 */
function clone({ world, random }: FaultContext, node: SimNode): boolean {
  const isKnown = world.checkers.reference.view().nodes.get(node.id) !== undefined
  const isWorker = node.role === 'worker' && node.raftId === 0
  if (!node.isUp || !isKnown || !isWorker || world.cloned.has(node.id)) return false
  const copy = world.addClone(node)
  copy.boot()
  world.schedule.after(10_000 + random.integer(40_000), () => {
    copy.crash('none')
    copy.runtime.powerCut()
    settleLater(world, node)
  })
  return true
}

/**
 * How long a host must stay connected to the managers to overwrite any wrong task statuses from its
 * clone. A clone is a second host with the same node identity.
 */
const CLONE_SETTLES_MS = 30_000
const LOOK_MS = 1_000

/**
 * Re-enables the checks that are skipped for a node with a clone (a second host with the same
 * identity). Call it when the clone is gone. The clone might have reported wrong task statuses, so
 * the checks resume only after the original host has had time to correct them.
 */
export function settleLater(world: World, node: SimNode, toldMs = 0): void {
  if (toldMs >= CLONE_SETTLES_MS) {
    world.cloned.delete(node.id)
    return
  }
  world.schedule.after(LOOK_MS, () =>
    settleLater(world, node, canBeTold(world, node) ? toldMs + LOOK_MS : 0),
  )
}

/**
 * Whether the host can currently receive its tasks from the leader: it is running, and the two can
 * reach each other.
 */
function canBeTold(world: World, node: SimNode): boolean {
  const leader = world.findLeader()
  const stalledUntilMs = Math.max(node.mainStalledUntilMs, node.runtime.hungUntilMs)
  return (
    leader !== undefined &&
    node.isUp &&
    !node.isPaused &&
    world.schedule.nowMs >= stalledUntilMs &&
    !world.network.isCut(node.id, leader.id) &&
    !world.network.isCut(leader.id, node.id)
  )
}
