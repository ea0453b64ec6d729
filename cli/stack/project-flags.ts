/** The flags that select a Compose project's files, and a function that loads the project. */
import { loadProject, type Project, type ProjectRequest } from '../../lib/compose/project.ts'
import type { FileReader } from '../../lib/compose/read-file.ts'
import { newRestCheck } from '../../rules/stack/map-project.ts'
import type { FlagSpec, Invocation, World } from '../command.ts'
import { withSlashes } from '../local-files.ts'
import { readAll } from '../read-all.ts'
import { usageError } from '../usage-error.ts'
import { newFileReader } from './read-files.ts'

export const PROJECT_FLAGS: readonly FlagSpec[] = [
  {
    flags: '-f, --file <FILE>',
    help: 'Compose file, or - for stdin; later files override earlier ones (default compose.yaml)',
    isList: true,
  },
  {
    flags: '-c, --compose-file <FILE>',
    help: 'Same as --file, for compatibility with Docker',
    isList: true,
  },
  { flags: '--profile <NAME>', help: 'Include the services in this profile', isList: true },
  {
    flags: '--env-file <FILE>',
    help: 'File of variables for the Compose files (default: .env next to them)',
    isList: true,
  },
]

export type ReadProject = { readonly project: Project; readonly read: FileReader }

/** Loads the project and prints its notices on stderr. Throws if a file is invalid. */
export async function readProject(
  { flags, world }: Pick<Invocation, 'flags' | 'world'>,
  name: string | undefined,
): Promise<ReadProject> {
  const { request, read } = await readProjectFlags({ flags, world }, name)
  return load(world, request, read)
}

/** Does the same for a deployment, whose error also lists the keys that a cluster does not support. */
export function loadAndNote(
  world: World,
  request: ProjectRequest & { readonly name: string },
  read: FileReader,
): ReadProject {
  return load(world, { ...request, checkRest: newRestCheck({ stack: request.name, read }) }, read)
}

function load(world: World, request: ProjectRequest, read: FileReader): ReadProject {
  const project = loadProject(request, read)
  for (const notice of project.notices) world.warn(`note: ${notice}`)
  return { project, read }
}

export async function readProjectFlags(
  { flags, world }: Pick<Invocation, 'flags' | 'world'>,
  name: string | undefined,
): Promise<{ readonly request: ProjectRequest; readonly read: FileReader }> {
  const files = [...flags.list('file'), ...flags.list('compose-file')]
  if (files.filter((file) => file === '-').length > 1)
    throw usageError('standard input (-) can be used as a Compose file only once')
  const environment = Object.entries(world.env).flatMap(([key, value]) =>
    value === undefined ? [] : [[key, value] as const],
  )
  const request = {
    folder: withSlashes(process.cwd()),
    files,
    variableFiles: flags.list('env-file'),
    profiles: flags.list('profile'),
    name,
    environment: new Map(environment),
  }
  const stdin = files.includes('-') ? await readAll(world.stdin) : undefined
  return { request, read: newFileReader(stdin) }
}
