/** The commands and flags for previews, which are stacks that remove themselves (docs/previews.md). */
import { findDuration, formatLifetime } from '../../lib/amount.ts'
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { DeploymentBody, PreviewJson } from '../../rules/api/stacks.ts'
import { type CommandSpec, type Flags, forEachArgument } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { printNotes } from './print-notes.ts'

const RESULTS = {
  removed: 'removed',
  ending: 'being removed',
  absent: 'nothing to remove',
} as const

export const expireCommand: CommandSpec = {
  name: 'expire',
  summary: 'Remove previews now, and delete the volumes that they have created',
  args: '<stack...>',
  flags: [],
  examples: ['tsswarm stack expire shop-pr-42'],
  run: ({ args, flags, world, client }) =>
    forEachArgument(args, async (name) => {
      const slow = setTimeout(() => {
        if (!flags.has('json')) world.warn(`waiting for the tasks and volumes of ${name}`)
      }, SECOND_MS)
      const reply = await client
        .ask('POST /stacks/:name/expire', { name })
        .finally(() => clearTimeout(slow))
      printNotes(world, reply)
      world.print(
        flags.has('json') ? JSON.stringify(reply) : `stack ${name}: ${RESULTS[reply.Result]}`,
      )
    }),
}

export const keepCommand: CommandSpec = {
  name: 'keep',
  summary: 'Make previews ordinary stacks, which do not expire',
  args: '<stack...>',
  flags: [],
  examples: ['tsswarm stack keep shop-pr-42'],
  run: ({ args, flags, world, client }) =>
    forEachArgument(args, async (name) => {
      const reply = await client.ask('DELETE /stacks/:name/expiry', { name })
      printNotes(world, reply)
      world.print(flags.has('json') ? JSON.stringify(reply) : `stack ${name}: does not expire`)
    }),
}

export const passwordCommand: CommandSpec = {
  name: 'password',
  summary: 'Give a stack with copied data a new password, and print it',
  args: '<stack>',
  flags: [],
  examples: ['tsswarm stack password shop-pr-42'],
  run: async ({ args: [name = ''], flags, world, client }) => {
    const reply = await client.ask('POST /stacks/:name/password', { name })
    if (flags.has('json')) return world.print(JSON.stringify(reply))
    printNotes(world, reply)
    if (reply.Password !== undefined) world.print(reply.Password)
  },
}

/** Returns the fields of a deployment for `--expires` and `--make-preview`. */
export function readExpiry(flags: Flags): Pick<DeploymentBody, 'ExpiresSeconds' | 'MakePreview'> {
  const text = flags.text('expires')
  if (text === undefined) {
    if (flags.has('make-preview')) throw usageError('--make-preview needs --expires')
    return {}
  }
  const ExpiresSeconds = Math.ceil((findDuration(text) ?? 0) / 1e9)
  if (ExpiresSeconds <= 0)
    throw usageError(
      `invalid argument "${text}" for "--expires": must be a duration like 12h or 3d. To end an expiry, run 'tsswarm stack keep'`,
    )
  return { ExpiresSeconds, MakePreview: flags.has('make-preview') }
}

export function formatExpiry(preview: PreviewJson | undefined, nowMs: number): string {
  if (preview === undefined) return ''
  if (preview.State !== 'waiting') return preview.State === 'held' ? 'held' : 'being removed'
  const leftMs = Date.parse(preview.ExpiresAt) - nowMs
  const unitMs = [HOUR_MS, MINUTE_MS].find((each) => leftMs >= 2 * each) ?? SECOND_MS
  return leftMs < SECOND_MS
    ? 'soon'
    : `in ${formatLifetime((Math.round(leftMs / unitMs) * unitMs) / SECOND_MS)}`
}
