/**
 * Connects the local streams and terminal to a process in a container. The process's output goes to
 * stdout and stderr, and its terminal is resized to match the local one.
 */

import { STREAMS } from '../../lib/docker/frames.ts'
import { isCode } from '../../lib/errors.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import { type Client, type Connection, encodeFilters } from '../client.ts'
import type { Invocation, World } from '../command.ts'
import { readFrames } from '../frames.ts'

export type RelayOptions = {
  readonly hasInput: boolean
  /**
   * Whether the process has a TTY. If so, its output is a raw stream. Otherwise it is multiplexed
   * into frames for stdout and stderr.
   */
  readonly isTerminal: boolean
  readonly resize: (size: { readonly width: number; readonly height: number }) => Promise<void>
  /** Called with each chunk of user input before it is sent. */
  readonly onInput?: (data: Uint8Array) => void
}

/**
 * The client detaches from the process after this many SIGINT or SIGTERM signals. Earlier signals
 * are forwarded to the process, as in Docker.
 */
const STOP_SIGNALS_MAX = 3

/**
 * Returns the container ID for a task ID or name. `web.1` means the current task in that slot, or
 * the most recent one if none is running.
 */
export async function findContainer(client: Client, ref: string): Promise<string> {
  if (!/^[^.]+\.\d+$/.test(ref)) return ref
  const filters = encodeFilters({ name: [`${ref}.`] })
  try {
    const [task] = listAt(await client.get('/tasks', { filters }))
      .map((found) => ({
        id: textAt(found, 'ID'),
        isWanted: textAt(found, 'DesiredState') === 'running',
        since: textAt(found, 'CreatedAt'),
      }))
      .toSorted((a, b) => Number(b.isWanted) - Number(a.isWanted) || (a.since < b.since ? 1 : -1))
    if (task === undefined) return ref
    client.setDisplayName(task.id, ref)
    return task.id
  } catch (error) {
    // The daemon that the CLI called is a worker, so it cannot list tasks to resolve `ref` to an
    // ID. Return `ref` unresolved. A worker can still find its own containers by their full names.
    if (isCode(error, 'unavailable')) return ref
    throw error
  }
}

/**
 * Relays the input and output of a process in a container. Resolves when the daemon closes the
 * output.
 */
export async function relayStdio(
  world: World,
  { socket, received }: Connection,
  { hasInput, isTerminal, resize, onInput }: RelayOptions,
): Promise<void> {
  const terminal = isTerminal ? world.terminal : undefined
  const undo: (() => void)[] = []
  if (terminal !== undefined) {
    // Sends the terminal's new size to the container. Errors are ignored, because the process may
    // have just exited.
    const tell = (): void => void resize(terminal.size()).catch(() => undefined)
    undo.push(terminal.onResize(tell))
    if (hasInput) undo.push(terminal.makeRaw())
  }
  try {
    socket.on('error', () => undefined)
    // Do not await the input, so that the command exits when the container's process does, even if
    // stdin is still open.
    if (hasInput) sendInput(world, socket, onInput).catch(() => undefined)
    if (isTerminal) for await (const data of received) await world.writeBytes('stdout', data)
    else
      for await (const { stream, data } of readFrames(received))
        await world.writeBytes(stream === STREAMS.stderr ? 'stderr' : 'stdout', data)
  } finally {
    for (const each of undo) each()
  }
}

/** Returns a function that resizes the terminal of a container or exec session. */
export function newResizer(client: Client, path: string): RelayOptions['resize'] {
  return async ({ width, height }) => {
    await client.post(`${path}/resize`, { query: { h: String(height), w: String(width) } })
  }
}

/**
 * Forwards this process's signals to the container, and returns a function that stops forwarding.
 * Calls `leave` to detach from the container if forwarding fails, or on the third SIGINT or
 * SIGTERM.
 */
export function forwardSignals(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  path: string,
  leave: () => void,
): () => void {
  let endings = 0
  return world.onSignal((signal) => {
    if (signal === 'SIGINT' || signal === 'SIGTERM') endings += 1
    if (endings === STOP_SIGNALS_MAX) leave()
    else client.post(`${path}/kill`, { query: { signal } }).catch(leave)
  })
}

async function sendInput(
  world: World,
  socket: Connection['socket'],
  onInput: RelayOptions['onInput'],
): Promise<void> {
  for await (const piece of world.stdin) {
    if (socket.destroyed) return
    onInput?.(typeof piece === 'string' ? Buffer.from(piece) : piece)
    await new Promise<void>((resolve) => socket.write(piece, () => resolve()))
  }
  socket.end()
}
