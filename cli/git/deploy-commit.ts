/**
 * Deploys the files of a commit as `tsswarm stack deploy --detach` would. The project gets neither
 * the environment nor any other file of the manager on which this runs.
 */
import { loadProject } from '../../lib/compose/project.ts'
import { at } from '../../lib/json/json.ts'
import type { CommitOrder } from '../../rules/commit-order.ts'
import type { Flags, Invocation } from '../command.ts'
import { prepareDeployment } from '../stack/deploy.ts'
import { printNotes } from '../stack/print-notes.ts'
import { newConfinedReader } from './confinement.ts'
import { MissingFiles } from './missing-files.ts'

export async function deployCommit(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  order: CommitOrder,
): Promise<void> {
  const { root, stack, files, profiles, variableFiles } = order
  const missing = new MissingFiles(order)
  const read = newConfinedReader(root, missing)
  const environment = new Map(order.variables)
  const request = { folder: root, files, profiles, variableFiles, environment }
  const project = loadProject({ ...request, name: stack, isStack: true }, read)
  for (const notice of project.notices) world.warn(`note: ${notice}`)
  if (at(project.model, 'x-tsswarm', 'follow') !== undefined)
    world.warn('note: x-tsswarm.follow has no effect in a commit')
  const has = (name: string): boolean => name === 'prune' && order.prune
  const flags: Flags = {
    has,
    isGiven: has,
    choice: () => undefined,
    // A commit must not update the images that it does not mention.
    text: (name) => (name === 'resolve-image' ? 'changed' : undefined),
    list: () => [],
  }
  const source = { project, read, stack, isPlan: false, repository: root }
  missing.checkProject(source)
  const { send } = await prepareDeployment({ flags, world, client }, source)
  printNotes(world, await send())
}
