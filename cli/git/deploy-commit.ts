/**
 * Deploys the files of a commit as `tsswarm stack deploy --detach` would. The project gets neither
 * the environment nor any other file of the manager on which this runs.
 */

import type { RestOptions } from '../../lib/compose/faults/all-faults.ts'
import { loadProject, type Project } from '../../lib/compose/project.ts'
import { at } from '../../lib/json/json.ts'
import type { CommitOrder } from '../../rules/commit-order.ts'
import { newRestCheck } from '../../rules/stack/map-project.ts'
import { newValueHider } from '../../rules/stack/stored-env.ts'
import { changeWorld, type Flags, type Invocation } from '../command.ts'
import { prepareDeployment } from '../stack/deploy.ts'
import { type Files, withLaterFaults } from '../stack/later-faults.ts'
import { printNotes } from '../stack/print-notes.ts'
import { fetchSettings, type StoredSettings } from '../stack/stored-settings.ts'
import { newConfinedReader } from './confinement.ts'
import { MissingFiles } from './missing-files.ts'

type Context = Pick<Invocation, 'world' | 'client'> & Pick<Files, 'buildClient'>

export async function deployCommit(context: Context, order: CommitOrder): Promise<void> {
  const { world } = context
  const stored = await fetchSettings(context, order.stack)
  // Each reader of the stack sees its notes and errors, and those can quote a stored value.
  const hide = newValueHider([...stored.env.values()].flatMap((file) => [...file.values()]))
  const warn = (line: string): void => world.warn(hide(line))
  try {
    await deployFiles({ ...context, world: changeWorld(world, { warn }) }, order, stored)
  } catch (error) {
    if (error instanceof Error) error.message = hide(error.message)
    throw error
  }
}

async function deployFiles(
  { world, client, buildClient }: Context,
  order: CommitOrder,
  stored: StoredSettings,
): Promise<void> {
  const { root, stack, files, profiles, variableFiles } = order
  const missing = new MissingFiles(order)
  const read = newConfinedReader(root, missing)
  const environment = new Map(order.variables)
  const request = { folder: root, files, profiles, variableFiles, environment, stored: stored.env }
  const checkRest = newRestCheck({ stack, read, repository: root })
  const load = (options: RestOptions<Project>): Project =>
    loadProject(
      { ...request, authors: stored.authors, name: stack, isStack: true, ...options },
      read,
    )
  const commit = { read, stack, isPlan: false, repository: root, stored, buildClient }
  const source: Files = {
    ...commit,
    // A file that is not fetched yet must not count as missing.
    reload: (options) =>
      load({
        ...options,
        checkRest: (rest, lost) => {
          missing.checkProject({ ...commit, project: rest })
          options.checkRest?.(rest, lost)
        },
      }),
  }
  const given = { flags: newFlags(order), world, client }
  const project = await withLaterFaults(given, source, () => load({ checkRest }))
  for (const notice of project.notices) world.warn(`note: ${notice}`)
  if (at(project.model, 'x-tsswarm', 'follow') !== undefined)
    world.warn('note: x-tsswarm.follow has no effect in a commit')
  missing.checkProject({ ...commit, project })
  const { send } = await prepareDeployment(given, { ...source, project })
  printNotes(world, await send())
}

function newFlags(order: CommitOrder): Flags {
  const has = (name: string): boolean => name === 'prune' && order.prune
  return {
    has,
    isGiven: has,
    choice: () => undefined,
    // A commit must not update the images that it does not mention.
    text: (name) => (name === 'resolve-image' ? 'changed' : undefined),
    list: () => [],
  }
}
