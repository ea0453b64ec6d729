/**
 * Deploys the files of a commit as `tsswarm stack deploy --detach` would. The project gets neither
 * the environment nor any other file of the manager on which this runs.
 */
import { loadProject } from '../../lib/compose/project.ts'
import { at } from '../../lib/json/json.ts'
import { newRestCheck } from '../../lib/stack/map-project.ts'
import { newValueHider } from '../../lib/stack/stored-env.ts'
import type { CommitOrder } from '../../rules/commit-order.ts'
import type { Flags, Invocation } from '../command.ts'
import { prepareDeployment } from '../stack/deploy.ts'
import { printNotes } from '../stack/print-notes.ts'
import { fetchSettings, type StoredSettings } from '../stack/stored-settings.ts'
import { newConfinedReader } from './confinement.ts'
import { MissingFiles } from './missing-files.ts'

type Context = Pick<Invocation, 'world' | 'client'>

export async function deployCommit({ world, client }: Context, order: CommitOrder): Promise<void> {
  const stored = await fetchSettings({ world, client }, order.stack)
  // Each reader of the stack sees its notes and errors, and those can quote a stored value.
  const hide = newValueHider([...stored.env.values()].flatMap((file) => [...file.values()]))
  const warn = (line: string): void => world.warn(hide(line))
  try {
    await deployFiles({ world: { ...world, warn }, client }, order, stored)
  } catch (error) {
    if (error instanceof Error) error.message = hide(error.message)
    throw error
  }
}

async function deployFiles(
  { world, client }: Context,
  order: CommitOrder,
  stored: StoredSettings,
): Promise<void> {
  const { root, stack, files, profiles, variableFiles } = order
  const missing = new MissingFiles(order)
  const read = newConfinedReader(root, missing)
  const environment = new Map(order.variables)
  const request = { folder: root, files, profiles, variableFiles, environment, stored: stored.env }
  const checkRest = newRestCheck({ stack, read, repository: root })
  const project = loadProject({ ...request, name: stack, isStack: true, checkRest }, read)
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
  const source = { project, read, stack, isPlan: false, repository: root, stored }
  missing.checkProject(source)
  const { send } = await prepareDeployment({ flags, world, client }, source)
  printNotes(world, await send())
}
