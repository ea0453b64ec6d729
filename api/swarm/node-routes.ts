/**
 * Fetches the nodes' current IP routes before a network is created. Nodes also report route changes
 * on their own, but that takes several seconds. The routes must be current, because the network's
 * subnet must not overlap them and cannot be changed later.
 */

import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { nextMessage } from '../containers/container-messages.ts'
import { withNodeStream } from '../containers/node-stream.ts'
import type { Api } from '../route.ts'
import { untilState } from './await-state.ts'

const REPLY_TIMEOUT_MS = 1_000
const STORE_TIMEOUT_MS = 1_000
/**
 * Before a network is created, the manager fetches the IP routes of all nodes. If there are more
 * nodes than this, it skips that step, because it would be too expensive.
 */
const NODES_MAX = 100

type NodeRoutes = { readonly nodeId: string; readonly routes: readonly string[] }

/**
 * Asks all ready nodes for their current IP routes, and waits until the cluster state holds these
 * routes. Ignores nodes that time out.
 */
export async function untilRoutesKnown(api: Api): Promise<void> {
  const view = await api.backend.read('stale')
  // A node that reports no routes is not asked.
  const nodes = [...view.nodes.list()].filter(
    ({ status, description }) =>
      status?.state === 'ready' && description !== undefined && description.routes.length > 0,
  )
  if (nodes.length > NODES_MAX) return
  const present = (await Promise.all(nodes.map((node) => readRoutes(api, node)))).flat()
  const isStored = (now: View): boolean =>
    present.every(({ nodeId, routes }) =>
      isEqual(now.nodes.get(nodeId)?.description?.routes, routes),
    )
  if (!isStored(view)) await untilState(api.backend, isStored, STORE_TIMEOUT_MS)
}

async function readRoutes(api: Api, { id }: Node): Promise<readonly NodeRoutes[]> {
  const time = { withinMs: REPLY_TIMEOUT_MS, signal: new AbortController().signal }
  try {
    return await withNodeStream(api, id, time, async (stream, messages) => {
      await stream.send({ body: { kind: 'readRoutes', readRoutes: {} } })
      const body = await nextMessage(messages)
      return body?.kind === 'routes' ? [{ nodeId: id, routes: body.routes.routes }] : []
    })
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    return []
  }
}
