/** Records why a node is away, and from when the fences of its tasks can count. */
import { emptyNodeStatus, type Instant, type Node } from '../../proto/gen/objects.ts'
import type { View } from '../store/view.ts'
import { DATA_SAFETY_SINCE, supportsVersion } from './cluster-version.ts'
import { withNodeStatus } from './node.ts'

/** The status message of a node whose host was shut down or is rebooting. */
export const SHUT_DOWN = 'its host was shut down'
/** The status message of a node whose daemon was stopped, and is overdue. */
export const NOT_RETURNED = 'did not return in time'
/** The status message of any other node of a restored swarm, until it connects. */
export const RESTORED = 'the swarm was restored from a backup'
/** The status message of a survivor, until it connects to the restored swarm. */
export const AWAITED = 'the swarm was restored from a backup, and waits for this node'

type Moment = { readonly view: View; readonly now: number; readonly wallMs: number }

/** Marks a node as down. It has certainly had no contact in the last `silentMs`. */
export function toDownNode(moment: Moment, node: Node, message: string, silentMs = 0): Node {
  const status = { ...emptyNodeStatus, ...node.status, state: 'down', message } as const
  const down = {
    ...withNodeStatus(node, status, moment.now),
    returnUntilMs: 0,
    endedHello: undefined,
  }
  if (!supportsVersion(moment.view, DATA_SAFETY_SINCE)) return down
  // The announcement of a return has extended the fences to that time.
  const offsetMs = Math.ceil(Math.max(-silentMs, node.returnUntilMs - moment.now))
  return {
    ...down,
    lastContact: node.status?.state === 'down' ? node.lastContact : shift(moment, offsetMs),
    isAbsencePlanned: message === SHUT_DOWN || message === NOT_RETURNED,
  }
}

function shift({ now, wallMs }: Moment, offsetMs: number): Instant {
  return { clusterMs: now + offsetMs, wallMs: Math.max(0, Math.ceil(wallMs + offsetMs)) }
}
