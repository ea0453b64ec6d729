/**
 * Ensures that only one daemon uses a state directory. The daemon listens on a unix socket in that
 * directory. A second daemon refuses to start if it can connect to that socket. A crash leaves a
 * stale socket file with no listener, and the next daemon removes the file.
 */

import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { tryConnect } from './try-connect.ts'

/** Locks the state directory for this process. Throws if another daemon is using it. */
export async function lockStateDirectory(directory: string): Promise<void> {
  const path = join(directory, 'daemon.lock')
  if (await isListening(path))
    throw new SwarmError('failed-precondition', `another daemon runs with --state-dir ${directory}`)
  rmSync(path, { force: true })
  const server = createServer((socket) => socket.end())
  await once(server.listen(path), 'listening')
  // The server emits an error if it runs out of file descriptors while accepting a connection.
  // Ignore the error: the server keeps listening, so the directory stays locked.
  server.on('error', () => undefined)
  server.unref()
}

async function isListening(path: string): Promise<boolean> {
  const socket = await tryConnect(path)
  socket?.destroy()
  return socket !== undefined
}
