/**
 * A client may send several requests without waiting for the replies. If its connection then
 * closes, Node.js never closes the replies that still wait for their turn. This file closes them,
 * so that their streams end and their callers get their budgets back.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'

const waitingOf = new WeakMap<object, Set<ServerResponse>>()

export function closeWithConnection({ socket }: IncomingMessage, response: ServerResponse): void {
  if (response.socket !== null) return
  const waiting = waitingOf.get(socket) ?? new Set()
  if (!waitingOf.has(socket))
    socket.once('close', () => {
      for (const each of waiting) each.destroy().emit('close')
    })
  waitingOf.set(socket, waiting.add(response))
  response.once('socket', () => waiting.delete(response))
}
