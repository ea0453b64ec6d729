/**
 * Starts a program that may run for hours and move gigabytes, such as rsync or restic. The keeper
 * connects three times to a socket of the daemon, hands the connections to a small shell, and then
 * forgets the program. The shell kills the program when the daemon closes the second connection or
 * dies, so that does not depend on the keeper. `node/programs.ts` is the daemon's side.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { DEFAULT_PATH } from '../../lib/docker/defaults.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { splitVariable } from '../../lib/variable.ts'
import { tryConnect } from '../io/try-connect.ts'
import { withoutOomProtection } from './oom-score.ts'
import { PROGRAM_CONNECTIONS, type StartProgramRequest } from './protocol.ts'
import { findProgram } from './shell.ts'

/**
 * The control connection arrives as the shell's output, because Node.js makes only the first three
 * descriptors of a child blocking. The program inherits it as descriptor 3, so it stays open until
 * the program and its children are gone.
 */
const WRAPPER = `
exec 3>&1 1>&0
{ read -r _; kill -KILL 0; } <&3 >&- 2>&- &
"$@"
echo $? >&3
kill -KILL 0
`

/** Starts the program. Throws a SwarmError `not-found` if it is not installed. */
export async function startProgram(request: StartProgramRequest): Promise<void> {
  const [name = '', ...words] = request.argv
  const path = findProgram(name)
  const env = {
    PATH: process.env['PATH'] ?? DEFAULT_PATH,
    LC_ALL: 'C',
    ...Object.fromEntries(request.env.map(splitVariable)),
  }
  const sockets: Socket[] = []
  try {
    while (sockets.length < PROGRAM_CONNECTIONS) {
      const socket = await tryConnect(request.socket)
      if (socket === undefined) throw new Error('the daemon no longer waits for it')
      sockets.push(socket)
    }
    const options = { cwd: request.directory, env, stdio: sockets, detached: true }
    const child = withoutOomProtection(() =>
      spawn('/bin/sh', ['-c', WRAPPER, 'tsswarm-program', path, ...words], options),
    )
    child.unref()
    await once(child, 'spawn')
  } catch (cause) {
    const message = `program "${name}" cannot be started in ${request.directory}: ${messageOf(cause)}`
    throw new SwarmError('failed-precondition', message, { cause })
  } finally {
    for (const socket of sockets) socket.destroy()
  }
}
