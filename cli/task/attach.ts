/**
 * `task attach` connects the terminal to the main process of a task. The process keeps running when
 * the user detaches.
 */

import { flagAt, numberAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { exitWith } from '../usage-error.ts'
import { findContainer, forwardSignals, newResizer, relayStdio } from './relay-stdio.ts'

/**
 * How long to wait for the exit code after the output ends. The exit code comes from a separate
 * request.
 */
const EXIT_TIMEOUT_MS = 2_000

export async function attach({ args, flags, world, client }: Invocation): Promise<void> {
  const path = `/containers/${encodeURIComponent(await findContainer(client, args[0] ?? ''))}`
  const found = await client.get(`${path}/json`)
  const isTerminal = flagAt(found, 'Config', 'Tty')
  const hasInput = flagAt(found, 'Config', 'OpenStdin') && !flags.has('no-stdin')
  const over = new AbortController()
  const resize = newResizer(client, path)
  const connection = await client.takeOver(`${path}/attach`, {
    query: {
      stream: '1',
      stdout: '1',
      stderr: '1',
      stdin: hasInput ? '1' : undefined,
      detachKeys: flags.text('detach-keys'),
    },
  })
  const ended = client.post(`${path}/wait`, { signal: over.signal })
  ended.catch(() => undefined)
  let hasLeft = false
  const leave = (): void => {
    hasLeft = true
    connection.socket.destroy()
  }
  // Whether signals are forwarded to the process. This is unnecessary with a terminal, where Ctrl-C
  // is sent as an ordinary keystroke.
  const isPassedOn = !isTerminal && flags.choice('sig-proxy') !== false
  const release = isPassedOn
    ? forwardSignals({ world, client }, path, leave)
    : world.onInterrupt(leave)
  try {
    if (isTerminal && world.terminal !== undefined) await resize(world.terminal.size())
    await relayStdio(world, connection, { hasInput, isTerminal, resize }).catch(
      (error: unknown) => {
        if (!hasLeft) throw error
      },
    )
    const exit = await Promise.race([ended, world.sleep(EXIT_TIMEOUT_MS, over.signal)])
    if (exit === undefined) world.warn('left running')
    else if (numberAt(exit, 'StatusCode') !== 0) throw exitWith(numberAt(exit, 'StatusCode'))
  } finally {
    release()
    over.abort()
  }
}
