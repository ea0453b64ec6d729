/** Records why a node is away, and from when the fences of its tasks can count. */

import { emptyNodeStatus, type Instant, type Node } from '../../proto/gen/objects.ts'
import { type CodedMessage, hasReason, newMessage } from '../../rules/reasons/codes.ts'
import { withNodeStatus } from './node.ts'

type Absence = 'silent' | 'left' | 'shutDown' | 'notReturned' | 'awaited' | 'restored'

/** The status messages of a node that is down. */
export const ABSENCES: Readonly<Record<Absence, CodedMessage>> = {
  silent: newMessage('heartbeat failure'),
  left: newMessage('left the swarm'),
  /** Its host was shut down or is rebooting. */
  shutDown: newMessage('its host was shut down', ['shut-down']),
  /** Its daemon was stopped, and is overdue. */
  notReturned: newMessage('did not return in time', ['not-returned']),
  /** It is a survivor that has not connected to the restored swarm yet. */
  awaited: newMessage('the swarm was restored from a backup, and waits for this node', ['awaited']),
  /** It is any other node that has not connected to the restored swarm yet. */
  restored: newMessage('the swarm was restored from a backup', ['restored']),
}

type Moment = { readonly now: number; readonly wallMs: number }

/** Marks a node as down. It has certainly had no contact in the last `silentMs`. */
export function toDownNode(moment: Moment, node: Node, why: CodedMessage, silentMs = 0): Node {
  const status = { ...emptyNodeStatus, ...node.status, state: 'down', ...why } as const
  // The announcement of a return has extended the fences to that time.
  const offsetMs = Math.ceil(Math.max(-silentMs, node.returnUntilMs - moment.now))
  return {
    ...withNodeStatus(node, status, moment.now),
    returnUntilMs: 0,
    endedHello: undefined,
    lastContact: node.status?.state === 'down' ? node.lastContact : shift(moment, offsetMs),
    isAbsencePlanned: hasReason(why, 'shut-down') || hasReason(why, 'not-returned'),
  }
}

function shift({ now, wallMs }: Moment, offsetMs: number): Instant {
  return { clusterMs: now + offsetMs, wallMs: Math.max(0, Math.ceil(wallMs + offsetMs)) }
}
