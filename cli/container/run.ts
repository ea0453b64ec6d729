/**
 * `tsswarm create` creates a standalone container, and `tsswarm run` also starts it. A missing
 * image is pulled first. As in Docker, `run` exits with the container's exit code, with 125 if the
 * daemon refuses the request, with 126 if the program cannot be executed, and with 127 if the
 * program does not exist.
 */

import { findStartExitCode } from '../../lib/docker/start-exit-code.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Json, textAt, textsAt } from '../../lib/json/json.ts'
import { isRefusedFor } from '../client.ts'
import type { Invocation } from '../command.ts'
import { pullQuery, transfer } from '../image/transfer.ts'
import { parseChoice } from '../text/units.ts'
import { USAGE_EXIT_CODE, usageError } from '../usage-error.ts'
import { startInForeground } from './foreground.ts'
import { newContainerRequest } from './request.ts'

export async function createContainer(invocation: Invocation): Promise<void> {
  printCreated(invocation, await create(invocation, false))
}

export async function runContainer(invocation: Invocation): Promise<void> {
  const { flags, world, client } = invocation
  const isDetached = flags.has('detach')
  const [hasInput, isTerminal] = [flags.has('interactive'), flags.has('tty')]
  if (hasInput && isTerminal && !isDetached && world.terminal === undefined)
    throw usageError('the input device is not a TTY')
  const created = await create(invocation, isDetached).catch((error: unknown) => {
    throw withExitCode(error, () => USAGE_EXIT_CODE)
  })
  const path = `/containers/${textAt(created, 'Id')}`
  try {
    if (isDetached) {
      printCreated(invocation, created)
      await client.post(`${path}/start`, {})
    } else
      await startInForeground(invocation, {
        path,
        hasInput,
        isTerminal,
        isRemoved: flags.has('rm'),
        forwardsSignals: flags.choice('sig-proxy') !== false,
      })
  } catch (error) {
    throw withExitCode(error, exitCodeOfStart)
  }
}

async function create(invocation: Invocation, isDetached: boolean): Promise<Json> {
  const { args, flags, world, client } = invocation
  const [name = ''] = args
  const { env: environment, warn } = world
  const request = newContainerRequest({ args, flags, environment, warn, isDetached })
  const policy = parseChoice(flags.text('pull') ?? 'missing', 'pull', [
    'always',
    'missing',
    'never',
  ])
  const query = { name: flags.text('name'), platform: flags.text('platform') }
  const send = (): Promise<Json> => client.post('/containers/create', { query, body: request })
  // Pull progress goes to stderr, because stdout is reserved for the container's output.
  const print = flags.has('quiet') ? undefined : world.warn
  const pull = (): Promise<void> =>
    transfer({ client, env: world.env, print, warn: world.warn }, '/images/create', {
      query: { ...pullQuery(name), platform: query.platform },
      name,
    })
  if (policy === 'always') await pull()
  try {
    return await send()
  } catch (error) {
    const isMissing = isRefusedFor(error, 'no-image')
    if (!isMissing || policy !== 'missing') throw error
  }
  print?.(`Unable to find image '${name}' locally`)
  await pull()
  return send()
}

function printCreated({ flags, world }: Invocation, created: Json): void {
  for (const warning of textsAt(created, 'Warnings')) world.warn(`WARNING: ${warning}`)
  world.print(flags.has('json') ? JSON.stringify(created) : textAt(created, 'Id'))
}

function exitCodeOfStart({ message }: SwarmError): number {
  return findStartExitCode(message) ?? USAGE_EXIT_CODE
}

function withExitCode(error: unknown, choose: (error: SwarmError) => number): unknown {
  if (!(error instanceof SwarmError) || error.facts['exitCode'] !== undefined) return error
  const facts = { exitCode: choose(error) }
  return new SwarmError(error.code, error.message, { cause: error, facts })
}
