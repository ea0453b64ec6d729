/**
 * Ensures that only one daemon uses a state directory. The daemon listens on a unix socket in that
 * directory, and another daemon that can connect to it refuses to start. After a crash, the
 * socket's file remains but nobody answers. The next daemon then removes the file.
 */

import { rmSync } from 'node:fs'
import { createConnection, createServer } from 'node:net'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'

/** Resolves when this process has locked the directory. Throws if another daemon uses it. */
export async function holdStateDirectory(directory: string): Promise<void> {
  const path = join(directory, 'daemon.lock')
  if (await isAnswered(path))
    throw new SwarmError('failed-precondition', `another daemon runs with --state-dir ${directory}`)
  rmSync(path, { force: true })
  const server = createServer((socket) => socket.end())
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(path, resolve)
  })
  // The listening socket is the lock on the state directory. It reports an error when it cannot
  // accept a connection because the process has too many open files. The lock is still held, so the
  // error is ignored.
  server.on('error', () => undefined)
  server.unref()
}

function isAnswered(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection(path)
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => resolve(false))
  })
}
