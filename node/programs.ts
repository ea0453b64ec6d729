/**
 * Runs programs that move much data, such as rsync. The keeper starts each one with connections to
 * a socket of the daemon (`keeper/start-program.ts`), and has no further part in it. A program
 * therefore lives exactly as long as the job that watches it, even if the keeper is restarted.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { constants } from 'node:os'
import { join } from 'node:path'
import type { Program, ProgramExit, ProgramOptions, Programs } from '../engine/runtime/programs.ts'
import { assert } from '../lib/assert.ts'
import type { KeeperClient } from './keeper/client/keeper-client.ts'
import { PROGRAM_CONNECTIONS } from './keeper/protocol.ts'

const STDERR_CHARACTERS_MAX = 16_384
const KILLED_CODE: number = 128 + constants.signals.SIGKILL

type Keeper = Pick<KeeperClient, 'startProgram'>

/**
 * Returns the programs of this host. Only the daemon's user may have access to `runDirectory`.
 * `lowering` is the command that starts a program in the background.
 */
export function newPrograms(
  keeper: Keeper,
  runDirectory: string,
  lowering: readonly string[] = [],
): Programs {
  const behind = (prefix: readonly string[]): Programs => ({
    start: (argv, options) => start(keeper, runDirectory, [...prefix, ...argv], options),
  })
  return { ...behind([]), background: behind(lowering) }
}

async function start(
  keeper: Keeper,
  runDirectory: string,
  argv: readonly string[],
  { signal, env = {}, cwd = '/' }: ProgramOptions,
): Promise<Program> {
  signal.throwIfAborted()
  const socket = join(runDirectory, `${randomBytes(6).toString('hex')}.sock`)
  const sockets: Socket[] = []
  const server = createServer({ allowHalfOpen: true }, (accepted) => {
    // A program that exits with unread input resets its connection. Its exit code tells the rest.
    accepted.on('error', () => undefined)
    sockets.push(accepted)
  })
  try {
    await once(server.listen(socket), 'listening')
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
    await keeper.startProgram({ argv, env: variables, directory: cwd, socket })
    while (sockets.length < PROGRAM_CONNECTIONS) await once(server, 'connection')
  } catch (error) {
    for (const each of sockets) each.destroy()
    throw error
  } finally {
    server.close()
  }
  const [io, control, errors] = sockets
  assert(io !== undefined && control !== undefined && errors !== undefined, 'a socket is missing')
  io.once('end', () => io.end())
  if (io.readableEnded) io.end()
  return { io, ended: watch(control, errors, signal) }
}

async function watch(control: Socket, errors: Socket, signal: AbortSignal): Promise<ProgramExit> {
  const kill = (): void => void control.end()
  if (signal.aborted) kill()
  signal.addEventListener('abort', kill)
  // If only the shell was killed, the end of the standard error shows that the program is over.
  const [status, stderr] = await Promise.all([readTail(control), readTail(errors).finally(kill)])
  signal.removeEventListener('abort', kill)
  return { code: status === '' ? KILLED_CODE : Number.parseInt(status, 10), stderr }
}

async function readTail(socket: Socket): Promise<string> {
  let tail = ''
  try {
    for await (const text of socket.setEncoding('utf8'))
      tail = `${tail}${text}`.slice(-STDERR_CHARACTERS_MAX)
  } catch {
    // A reset connection has ended too.
  }
  // The loop leaves the other direction of the connection open.
  socket.destroy()
  return tail
}
