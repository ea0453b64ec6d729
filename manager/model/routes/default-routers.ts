/**
 * Keeps the number of routers small in a swarm that has not chosen them by a label. A node that
 * joins a swarm with enough routers becomes a spare. A router never becomes a spare again, because
 * a DNS name or a load balancer may point to it.
 */
import { MINUTE_MS } from '../../../lib/clock.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { DEFAULT_ROUTERS } from '../../../rules/routes/route.ts'
import type { Outcome, Round } from '../../store/round.ts'
import type { View } from '../../store/view.ts'
import { getRoutingSpec, isChosenRouter } from './routes.ts'

/** A router that is down for this long is replaced. A reboot takes less. */
export const REPLACE_AFTER_MS: number = 10 * MINUTE_MS

/** Returns whether a node that joins now becomes a spare. */
export function hasEnoughRouters(view: View): boolean {
  const routers = [...view.nodes.list()].filter((node) => !node.isSpareRouter && !isDown(node))
  return routers.length >= DEFAULT_ROUTERS
}

/** Replaces lost routers by the oldest spares. A spare that a label has chosen is none any more. */
export function reconcileRouters({ view, now }: Pick<Round, 'view' | 'now'>): Outcome {
  const nodes = [...view.nodes.list()]
  const spares = nodes.filter(({ isSpareRouter }) => isSpareRouter)
  if (spares.length === 0) return { changes: [], nextMs: undefined }
  const spec = getRoutingSpec(view)
  const routers = nodes.filter((node) => !node.isSpareRouter && now < getLostMs(node))
  const lacking = DEFAULT_ROUTERS - routers.length
  const labelled = spares.filter((node) => isChosenRouter(spec, node))
  const chosen = labelled.length > 0 || lacking <= 0 ? labelled : listAble(spares).slice(0, lacking)
  const nextMs = Math.min(...routers.map(getLostMs))
  return {
    changes: chosen.map((node) => ({
      kind: 'update',
      table: 'nodes',
      object: { ...node, isSpareRouter: false },
    })),
    nextMs: nextMs === Infinity ? undefined : nextMs,
  }
}

function listAble(spares: readonly Node[]): readonly Node[] {
  return spares
    .filter(({ status, spec }) => status?.state === 'ready' && spec?.availability !== 'drain')
    .filter(({ description }) => description?.router !== undefined)
    .sort((a, b) => (a.meta?.createdMs ?? 0) - (b.meta?.createdMs ?? 0) || (a.id < b.id ? -1 : 1))
}

function getLostMs(node: Node): number {
  return isDown(node) ? node.stateSinceMs + REPLACE_AFTER_MS : Infinity
}

function isDown({ status }: Node): boolean {
  return status?.state === 'down'
}
