/**
 * Tries to connect to a unix socket.
 */
import { connect, type Socket } from 'node:net'

/** Returns the connection, or undefined if no process listens at `path`. */
export function tryConnect(path: string): Promise<Socket | undefined> {
  return new Promise((resolve) => {
    const socket = connect(path)
    socket.once('connect', () => resolve(socket))
    socket.once('error', () => resolve(undefined))
  })
}
