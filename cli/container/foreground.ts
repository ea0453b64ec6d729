/**
 * Starts a standalone container in the foreground, for `tsswarm run` and `tsswarm start --attach`.
 * The command attaches and waits before it starts the container, so that it misses neither the
 * output nor the exit code of a container that ends at once.
 */
import { text } from 'node:stream/consumers'
import { DetachKeys } from '../../lib/detach-keys.ts'
import { SwarmError } from '../../lib/errors.ts'
import { numberAt, parseJson, textAt } from '../../lib/json.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { forwardSignals, resizeAt, visit } from '../task/visit.ts'
import { exitWith } from '../usage-error.ts'
import { postChange } from './change-state.ts'

export type Foreground = {
  /** The container's path in the API. */
  readonly path: string
  readonly hasInput: boolean
  readonly isTerminal: boolean
  /** Whether the daemon removes the container when it ends. The command then waits for that. */
  readonly isRemoved: boolean
  readonly forwardsSignals: boolean
}

/** Returns when the container has ended with 0 or the user has detached. Throws other exit codes. */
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
  // Aborting this signal ends the wait for the exit code. The container continues.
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
    const resize = resizeAt(client, path)
    // The container may already have ended, and then it has no terminal to resize.
    if (isTerminal && world.terminal !== undefined)
      await resize(world.terminal.size()).catch(() => undefined)
    const onInput = (data: Uint8Array): void => {
      if (keys?.pass(data).isDetached === true) left.abort()
    }
    await visit(world, connection, { hasInput, isTerminal, resize, onInput })
    if ((await exitCode) !== 0) throw exitWith(await exitCode)
  } catch (error) {
    if (!left.signal.aborted) throw error
  } finally {
    release()
    leave()
  }
}

/** Resolves as soon as the daemon waits for the container. `exitCode` resolves when it has ended. */
function beginWait(
  client: Client,
  path: string,
  { condition, signal }: { readonly condition: string; readonly signal: AbortSignal },
): Promise<{ readonly exitCode: Promise<number> }> {
  return new Promise((resolve, reject) => {
    const chunks = client.stream(`${path}/wait`, {
      ...{ method: 'POST', query: { condition }, signal },
      onBegin: () => resolve({ exitCode }),
    })
    const exitCode = text(chunks).then((body) => {
      const answer = parseJson(body)
      const failure =
        answer === undefined ? 'the daemon has stopped' : textAt(answer, 'Error', 'Message')
      if (failure !== '') throw new SwarmError('unavailable', `no exit code: ${failure}`)
      return numberAt(answer, 'StatusCode')
    })
    exitCode.catch(reject)
  })
}
