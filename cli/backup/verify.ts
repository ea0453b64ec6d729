/** `tsswarm backup verify` has a daemon read a whole backup. The daemon need not be in a swarm. */
import type { Invocation } from '../command.ts'
import { Prompt } from '../prompt.ts'
import { readPassword } from './password.ts'
import { printReport, upload } from './report.ts'

export async function verifyBackup(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const [path = ''] = args
  const password = await readPassword(world, new Prompt(world))
  const report = await upload(given, 'POST /backup/verify', {}, { path, password, verb: 'Reading' })
  if (flags.has('json')) world.print(JSON.stringify(report))
  else printReport(world, report)
  if (report.MissingImages.length > 0)
    throw new Error('the backup can be restored, but it lacks images that no registry has')
}
