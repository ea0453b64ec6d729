/**
 * `tsswarm stack export` writes a Compose file for a running stack, no matter which client deployed
 * the stack. The manager then compares the file with the stack. The command prints a note about
 * settings that the file fails to reproduce. With `--original`, it prints the stored files instead.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Reply } from '../../rules/api/operations.ts'
import { exportProject, listOmissions } from '../../rules/stack/export/project.ts'
import { mapText } from '../../rules/stack/map-text.ts'
import type { Invocation } from '../command.ts'
import { readFlag } from '../command.ts'
import { findBranch } from '../git/branches.ts'
import { parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

export async function exportStack({ args, flags, world, client }: Invocation): Promise<void> {
  const stack = args[0] ?? ''
  const revision = readFlag(flags, 'revision', parseCount)
  if (flags.has('original')) {
    const reply = await client.ask('GET /stacks/:name/original', { name: stack, revision })
    return world.print(flags.has('json') ? JSON.stringify(reply) : formatOriginal(stack, reply))
  }
  if (revision !== undefined) throw usageError('--revision needs --original')
  const text = exportProject(
    stack,
    await client.ask('GET /stacks/:name', { name: stack }),
    (await findBranch(client, stack))?.Settings,
  )
  world.print(flags.has('json') ? JSON.stringify({ Name: stack, File: text }) : text.trimEnd())
  const plan = await client.ask('POST /stacks/:name', {
    name: stack,
    body: mapText(stack, text).objects,
    plan: true,
  })
  for (const note of listOmissions(plan.Changes)) world.warn(`note: ${note}`)
  const settings = await client.ask('GET /stacks/:name/settings', { name: stack })
  for (const { Service, Name } of settings.Routes)
    world.warn(`note: the file lacks the route ${Service}=${Name}, which the stack remembers`)
}

function formatOriginal(stack: string, reply: Reply<'GET /stacks/:name/original'>): string {
  const files = reply.Files
  if (files.length === 0)
    throw new SwarmError(
      'not-found',
      `revision ${reply.Revision} of stack ${stack} has no stored Compose file: leave out --original to generate one`,
    )
  const texts = files.map((file) => {
    const title = files.length > 1 ? `--- # ${JSON.stringify(file.Name)}\n` : ''
    return title + file.Text.replace(/\n$/, '')
  })
  return texts.join('\n')
}
