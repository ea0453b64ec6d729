/**
 * Lists the clones of a node's host for as long as they report themselves, so that they are a
 * problem in `doctor`. Such a clone opens no session (`node/membership/clone-guard.ts`).
 */
import { SwarmError } from '../../lib/errors.ts'
import type { CloneReport } from '../../proto/gen/control.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { CLONE_REPORT_MS } from '../../rules/node-reports.ts'
import type { Handle } from '../store/handler.ts'

const CLONES_MAX = 8
const HOSTNAME_LENGTH_MAX = 64
const LISTED_MS = 6 * CLONE_REPORT_MS

/** Adds a clone to the caller's node. A known clone causes a write only every few reports. */
export const handleCloneReport: Handle<CloneReport> = (view, request, { caller, now }) => {
  const node = view.nodes.get(caller.nodeId)
  if (node === undefined)
    throw new SwarmError('not-found', `node ${caller.nodeId} is not part of the swarm`)
  const known = node.clones.find(({ addr }) => addr === request.addr)
  const isDue = known ? known.untilMs - now <= LISTED_MS / 2 : node.clones.length < CLONES_MAX
  if (!isDue) return { changes: [], reply: {} }
  const hostname = request.hostname.slice(0, HOSTNAME_LENGTH_MAX).replace(/[^\w.-]/g, '?')
  const clone = { hostname, addr: request.addr, untilMs: now + LISTED_MS }
  const clones = known
    ? node.clones.map((each) => (each === known ? clone : each))
    : [...node.clones, clone]
  return { changes: [{ kind: 'update', table: 'nodes', object: { ...node, clones } }], reply: {} }
}

/** Returns the same object if all clones still report. */
export function withoutSilentClones(node: Node, now: number): Node {
  const clones = node.clones.filter(({ untilMs }) => untilMs > now)
  return clones.length === node.clones.length ? node : { ...node, clones }
}
