/**
 * Starts a standalone container in the foreground, for `tsswarm run` and `tsswarm start --attach`.
 * The command sends the `attach` and `wait` requests before it starts the container. It therefore
 * gets the output and the exit code even if the container exits immediately.
 */
import { text } from 'node:stream/consumers'
import { DetachKeys } from '../../lib/docker/detach-keys.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Json, numberAt, parseJson, textAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { forwardSignals, newResizer, relayStdio } from '../task/relay-stdio.ts'
import { exitWith } from '../usage-error.ts'
import { postChange } from './change-state.ts'

export type Foreground = {
  /** The container's API path. */
  readonly path: string
  readonly hasInput: boolean
  readonly isTerminal: boolean
  /**
   * Whether the daemon removes the container when it exits. If so, the command waits for the
   * removal.
   */
  readonly isRemoved: boolean
  readonly forwardsSignals: boolean
}

/**
 * Runs the container until it exits or the user detaches. Throws an error if the exit code is not
 * zero.
 */
export async function startInForeground(
  invocation: Invocation,
  { path, hasInput, isTerminal, isRemoved, forwardsSignals }: Foreground,
): Promise<void> {
  const { flags, world, client } = invocation
  const detachKeys = flags.text('detach-keys') ?? ''
  const keys = hasInput && isTerminal ? new DetachKeys(detachKeys) : undefined
  const connection = await client.takeOver(`${path}/attach`, {
    query: { stream: '1', stdout: '1', stderr: '1', stdin: hasInput ? '1' : undefined, detachKeys },
  })
  // Aborting this signal stops waiting for the exit code. The container keeps running.
  const left = new AbortController()
  const leave = (): void => {
    left.abort()
    connection.socket.destroy()
  }
  const release = forwardsSignals
    ? forwardSignals(invocation, path, leave)
    : world.onInterrupt(leave)
  try {
    const condition = isRemoved ? 'removed' : 'next-exit'
    const { exitCode } = await beginWait(client, path, { condition, signal: left.signal })
    await postChange(client, `${path}/start`, {})
    const resize = newResizer(client, path)
    // The container may have exited already, leaving no terminal to resize.
    if (isTerminal && world.terminal !== undefined)
      await resize(world.terminal.size()).catch(() => undefined)
    const onInput = (data: Uint8Array): void => {
      if (keys?.pass(data).isDetached === true) left.abort()
    }
    await relayStdio(world, connection, { hasInput, isTerminal, resize, onInput })
    if ((await exitCode) !== 0) throw exitWith(await exitCode)
  } catch (error) {
    if (!left.signal.aborted) throw error
  } finally {
    release()
    leave()
  }
}

/**
 * Sends the `wait` request and resolves as soon as the daemon accepts it. The returned `exitCode`
 * promise resolves when the container exits.
 */
function beginWait(
  client: Client,
  path: string,
  { condition, signal }: { readonly condition: string; readonly signal: AbortSignal },
): Promise<{ readonly exitCode: Promise<number> }> {
  return new Promise((resolve, reject) => {
    const chunks = client.stream(`${path}/wait`, {
      method: 'POST',
      query: { condition },
      signal,
      onBegin: () => resolve({ exitCode }),
    })
    const exitCode = text(chunks).then((body) => getExitCode(parseJson(body)))
    exitCode.catch(reject)
  })
}

/** Returns the exit code in the answer to a `wait` request. Throws if the answer has none. */
export function getExitCode(answer: Json): number {
  const failure =
    answer === undefined ? 'the daemon has stopped' : textAt(answer, 'Error', 'Message')
  if (failure !== '') throw new SwarmError('unavailable', `no exit code: ${failure}`)
  return numberAt(answer, 'StatusCode')
}
