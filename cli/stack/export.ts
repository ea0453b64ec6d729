/**
 * `tsswarm stack export` writes a Compose file for a running stack, no matter which client deployed
 * the stack. The manager then compares the file with the stack. The command prints a note about
 * settings that the file fails to reproduce.
 */
import { listAt } from '../../lib/json/json.ts'
import { exportProject, listOmissions } from '../../lib/stack/export-project.ts'
import { mapText } from '../../lib/stack/map-text.ts'
import type { Invocation } from '../command.ts'

export async function exportStack({ args, flags, world, client }: Invocation): Promise<void> {
  const stack = args[0] ?? ''
  const path = `/tsswarm/v1/stacks/${encodeURIComponent(stack)}`
  const text = exportProject(stack, await client.get(path))
  world.print(flags.has('json') ? JSON.stringify({ Name: stack, File: text }) : text.trimEnd())
  const plan = await client.post(path, { body: mapText(stack, text).objects, query: { plan: '1' } })
  for (const note of listOmissions(listAt(plan, 'Changes'))) world.warn(`note: ${note}`)
}
