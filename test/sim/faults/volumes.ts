/**
 * Faults that strike the homes of volumes (class B in docs/contributing/faults.md). The other
 * faults rarely last long enough for a failover, or hit the short phases of an operation.
 */
import { localCaller } from '../../../manager/manager.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { SimNode } from '../sim-node.ts'
import { drawBy } from '../workload/draw.ts'
import type { Fault, FaultContext } from './fault.ts'
import { setAvailability, wait } from './orchestration.ts'
import { crash } from './process.ts'

export const volumeFaults: readonly Fault[] = [
  { name: 'home away', classes: ['B1'], weight: 15, act: takeHomeAway },
  { name: 'home away after its standbys', classes: [], weight: 15, act: starveStandbys },
  { name: 'disk of volumes replaced', classes: ['B2'], weight: 2, act: replaceDisk },
  { name: 'crash in an operation', classes: [], weight: 6, act: crashInOperation },
  { name: 'home drained', classes: [], weight: 4, act: drainHome },
]

/** The home loses power, is shut down or cut off, or has a daemon that hangs or is dead, for a long time. */
function takeHomeAway(context: FaultContext): boolean {
  const { world, random, later } = context
  const { name = '', nodeId = '' } = pickVolume(context) ?? {}
  const node = world.nodes.get(nodeId)
  if (node === undefined || !takeAway(context, node)) return false
  // An impatient user promotes a standby before the old task is fenced.
  const action = { kind: 'promote', promote: { nodeId: '', force: true } } as const
  const body = { kind: 'volumeChange', volumeChange: { name, action, version: undefined } } as const
  if (random.integer(3) === 0)
    later(5_000 + random.integer(10_000), () =>
      world.anyManager()?.write({ caller: localCaller, body }, false, () => undefined),
    )
  return true
}

/** Copies to the standbys fail for a while, and then the home goes away. */
function starveStandbys(context: FaultContext): boolean {
  const { world, random, later } = context
  const volume = pickVolume(context)
  const node = world.nodes.get(volume?.nodeId ?? '')
  if (node === undefined || !volume?.settings?.maxLossMs) return false
  node.volumes.closedUntilMs = world.schedule.nowMs + 20_000 + random.integer(100_000)
  later(node.volumes.closedUntilMs - world.schedule.nowMs, () => takeAway(context, node))
  return true
}

function takeAway({ world, random, later }: FaultContext, node: SimNode): boolean {
  // Without a quorum, nothing would happen while the home is away.
  if (!node.isUp || (node.manager && world.listManagers().length < 3)) return false
  const awayMs = 40_000 + random.integer(60_000)
  const how = drawBy(random)('power', 'network', 'network', 'hang', 'daemon', 'shutdown')
  if (how === 'hang') node.pause(awayMs)
  else if (how === 'shutdown')
    node.shutDown(() => {
      node.runtime.powerCut()
      world.schedule.after(world.isHealed ? 1_000 : awayMs, () => {
        if (!node.isUp) world.restart(node)
      })
    })
  else if (how === 'network') {
    const others = [...world.nodes.keys()].filter((id) => id !== node.id)
    const ways = others.flatMap((id) => [[node.id, id] as const, [id, node.id] as const])
    for (const [from, to] of ways) world.network.cut(from, to)
    later(awayMs, () => {
      for (const [from, to] of ways) world.network.mend(from, to)
    })
  } else {
    node.crash('some')
    if (how === 'power') node.runtime.powerCut()
    later(awayMs, () => {
      if (!node.isUp) world.restart(node)
    })
  }
  return true
}

/** The node keeps its identity, but all of its volumes, snapshots and kept copies are gone. */
function replaceDisk(context: FaultContext, node: SimNode): boolean {
  if (node.volumes.disk.list().length === 0 || !crash(context, node)) return false
  node.runtime.powerCut()
  context.world.checkers.volumes.destroyed(node.volumes)
  node.volumes.replaceDisk()
  return true
}

/** Kills the leader, the source or the target when the next operation reaches a chosen phase. */
function crashInOperation(context: FaultContext): boolean {
  const { world, random } = context
  const draw = drawBy(random)
  const phase = draw('preparing', 'stopping', 'finishing', 'finishing')
  wait(context, () => {
    const volumes = [...world.checkers.reference.view().volumes.list()]
    const volume = volumes.find(({ operation }) => operation?.phase === phase)
    if (volume === undefined) return false
    const id = draw(volume.nodeId, volume.operation?.nodeId, world.findLeader()?.id)
    context.later(random.integer(600), () => {
      const node = world.nodes.get(id ?? '')
      if (node === undefined || !crash(context, node)) return
      world.reached('B3')
      if (draw(true, false)) node.runtime.powerCut()
    })
    return true
  })
  return true
}

function drainHome(context: FaultContext): boolean {
  const { world, random, later } = context
  const id = pickVolume(context)?.nodeId
  if (id === undefined) return false
  setAvailability(world, id, 'drain')
  later(10_000 + random.integer(30_000), () => setAvailability(world, id, 'active'))
  return true
}

/** Picks a volume that is in use and whose home runs. It prefers one that can fail over. */
function pickVolume({ world, random }: FaultContext): SwarmVolume | undefined {
  const isPreferred = ({ settings, standbys, nodeId }: SwarmVolume): boolean =>
    !!settings?.maxLossMs && standbys.length > 0 && nodeId !== world.findLeader()?.id
  const used = [...world.checkers.reference.view().volumes.list()].filter(
    ({ users, nodeId }) => users.length > 0 && world.nodes.get(nodeId)?.isUp,
  )
  const volumes = used.some(isPreferred) ? used.filter(isPreferred) : used
  return volumes[random.integer(Math.max(1, volumes.length))]
}
