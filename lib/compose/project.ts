/**
 * Loads a Compose project: finds its files, reads its variables, chooses its name, and returns the
 * canonical model defined by the Compose Specification. Code outside `lib/compose` must load
 * projects through this module. All errors are SwarmErrors that give the file, line and cause.
 */

import { PROJECT_NAME } from '../docker/names.ts'
import { SwarmError } from '../errors.ts'
import { listAt, textAt } from '../json/json.ts'
import { Budget } from './budget.ts'
import { at, checkConsistency, entriesAt } from './consistency.ts'
import { loadOrListFaults, type RestOptions } from './faults/all-faults.ts'
import { ForeignVariables } from './faults/foreign-variables.ts'
import { mapOrRefuse, runOrRefuse } from './faults/refusal-list.ts'
import { folderOf, isAbsolute, joinPath, nameOf, showPath } from './host-path.ts'
import { readVariables } from './include.ts'
import { interpolate, parseBoolean } from './interpolate.ts'
import { loadFiles } from './load-files.ts'
import {
  entriesOf,
  findNode,
  findText,
  type Json,
  type JsonObject,
  locationOf,
  type MapNode,
  type Node,
  type Path,
  refuseNode,
  toJson,
  withEntry,
} from './node.ts'
import { normalizeProject } from './normalize.ts'
import {
  type FileReader,
  type LoadContext,
  listOverridden,
  newSubstitution,
  readDocuments,
  type StoredEnv,
  withStored,
} from './read-file.ts'
import type { Environment } from './resolve-environment.ts'
import { PROJECT_SHAPE } from './schema.ts'
import { addServiceFiles } from './service-files.ts'

export type ProjectRequest = RestOptions<Project> & {
  /** The absolute path of the working directory. */
  readonly folder: string
  /**
   * The Compose file paths, in merge order. `-` is standard input. If the list is empty, the
   * default file names are used.
   */
  readonly files: readonly string[]
  /** The env file paths. If the list is empty, `.env` is read. */
  readonly variableFiles: readonly string[]
  readonly profiles: readonly string[]
  readonly name: string | undefined
  /**
   * If true, `name` is validated as a stack name instead of a Compose project name. As in Docker,
   * only stack names can contain uppercase letters.
   */
  readonly isStack?: boolean
  /** The process's environment variables. They take precedence over variables from env files. */
  readonly environment: Environment
  /** The stack's stored variables. The paths begin at the project's folder. */
  readonly stored?: StoredEnv | undefined
  /** For those that another token has written or removed, its name in place of the value. */
  readonly authors?: StoredEnv | undefined
}

export type Project = {
  readonly name: string
  /**
   * The project's folder. Callers use it to resolve paths that are still relative in `model`, such
   * as those in `security_opt`.
   */
  readonly folder: string
  /** The paths of the Compose files that were read, including those that others refer to. */
  readonly paths: readonly string[]
  /** The canonical model, like the output of `docker compose config --format json`. */
  readonly model: JsonObject
  /** The same content as `model`, as a tree that records each value's source file and line. */
  readonly source: MapNode
  readonly notices: readonly string[]
  /** The variables that are used without a value or a default. Each has become an empty text. */
  readonly unset: ReadonlySet<string>
  /** For each service, describes a variable of another token in its image or build. */
  readonly foreignInputs?: ReadonlyMap<string, string>
  /** The same for the registry of its image. */
  readonly foreignRegistries?: ReadonlyMap<string, string>
  /** Limits the size of the stack's objects, which repeat parts of the project. */
  readonly budget: Budget
  /**
   * Returns an error about the value at `path` in `model`, citing the value's source file and line.
   */
  readonly refuse: (path: Path, reason: string) => SwarmError
}

const FILE_NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
const OVERRIDE_NAMES = [
  ...['compose.override.yml', 'compose.override.yaml'],
  ...['docker-compose.override.yml', 'docker-compose.override.yaml'],
]
const STACK_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_-]*$/

export function loadProject(request: ProjectRequest, read: FileReader): Project {
  return loadOrListFaults((skipped) => {
    const loading = { ...newLoading(request, read), skipped }
    return loadLocated(request, locateProject(request, loading), loading)
  }, request)
}

/** Returns the project's name without loading it, for which its stored variables may be needed. */
export function readProjectName(request: ProjectRequest, read: FileReader): string {
  const loading = newLoading(request, read)
  return chooseName({ ...locateProject(request, loading), request }, loading)
}

function newLoading(request: ProjectRequest, read: FileReader): LoadContext {
  return {
    read,
    stored: new Map(),
    authors: new Map(),
    foreign: new ForeignVariables(),
    budget: new Budget(),
    notices: new Set(),
    unset: new Set(),
    shownFrom: request.folder,
    home: request.environment.get('HOME'),
    isSelfContained: false,
    parsed: new Map(),
    skipped: [],
  }
}

function inFolder(loading: LoadContext, request: ProjectRequest, folder: string): LoadContext {
  const locate = (files: StoredEnv | undefined): StoredEnv =>
    new Map([...(files ?? [])].map(([path, own]) => [joinPath(folder, path), own]))
  return { ...loading, stored: locate(request.stored), authors: locate(request.authors) }
}

export type TextRequest = RestOptions<Project> & {
  readonly name: string
  readonly text: string
  readonly budget: Budget
  readonly stored?: StoredEnv | undefined
}

/**
 * Loads a project from the text of one Compose file. Error messages call this file `compose.yaml`.
 * Only stored variables are available for `${NAME}` and `env_file`. Keys that refer to other files
 * are refused.
 */
export function loadText({ name, text, budget, stored, ...options }: TextRequest): Project {
  const path = '/compose.yaml'
  const read: FileReader = (asked) => (asked === path ? new TextEncoder().encode(text) : undefined)
  const located = { paths: [path], folder: '/', environment: new Map(stored?.get('.env')) }
  const given = { ...located, files: [path], variableFiles: [], profiles: [], stored }
  const request = { ...given, name, isStack: true }
  return loadOrListFaults((skipped) => {
    const own = { budget, home: undefined, isSelfContained: true, skipped }
    return loadLocated(request, located, { ...newLoading(request, read), ...own })
  }, options)
}

function loadLocated(request: ProjectRequest, located: Located, given: LoadContext): Project {
  const { paths, folder, environment } = located
  const loading = inFolder(given, request, folder)
  const name = chooseName({ request, paths, folder, environment }, loading)
  const variables = new Map(environment).set('COMPOSE_PROJECT_NAME', name)
  const merged = loadFiles({ paths, folder, environment: variables, includedBy: [] }, loading)
  if (merged.entries.size === 0) {
    const shown = paths.map((path) => showPath(path, loading.shownFrom))
    throw new SwarmError('invalid-argument', `${shown.join(', ')}: the Compose file is empty`)
  }
  if (name === '')
    throw new SwarmError('invalid-argument', 'the project has no name: set --project-name')
  const source = normalizeProject(merged, name, variables)
  loading.foreign.checkMounts(source)
  if (request.profiles.length === 0) loading.foreign.checkUnused('COMPOSE_PROFILES')
  const profiles = chooseProfiles(request, environment)
  return buildModel({ name, folder, source, profiles, environment: variables }, loading)
}

type Located = {
  readonly paths: readonly string[]
  readonly folder: string
  readonly environment: Environment
}

/**
 * Finds the project's Compose files, folder and variables. If the caller lists no files,
 * `COMPOSE_FILE` can name them. That variable comes from the environment or from the current
 * folder's `.env`. If the Compose files are in another folder, that folder's `.env` is read as
 * well.
 */
function locateProject(request: ProjectRequest, loading: LoadContext): Located {
  const toPath = (path: string): string =>
    path === '-' || isAbsolute(path) ? path : joinPath(request.folder, path)
  const given = request.files.map(toPath)
  const stored: Environment = request.stored?.get('.env') ?? new Map()
  const overridden = listOverridden(stored, request.environment)
  if (overridden !== '')
    loading.notices.add(`the environment overrides stored variables: ${overridden}`)
  const outside = new Map([...stored, ...request.environment]).set('PWD', request.folder)
  loading.foreign.add(
    request.authors?.get('.env'),
    stored,
    new Map(request.environment).set('PWD', ''),
  )
  const first = folderOfProject(given, request.folder)
  const early = addVariables(request, first, outside, loading)
  const paths = given.length > 0 ? given : findFiles(request.folder, early, loading).map(toPath)
  if (paths.length === 0) {
    const names = FILE_NAMES.join(', ')
    throw new SwarmError('not-found', `no Compose file found: name one with -f, or create ${names}`)
  }
  const folder = folderOfProject(paths, request.folder)
  const environment = folder === first ? early : addVariables(request, folder, early, loading)
  return { paths, folder, environment }
}

function folderOfProject(paths: readonly string[], current: string): string {
  const file = paths.find((path) => path !== '-')
  return file === undefined ? current : folderOf(file)
}

function addVariables(
  request: ProjectRequest,
  folder: string,
  environment: Environment,
  loading: LoadContext,
): Environment {
  const isDisabled = parseBoolean(environment.get('COMPOSE_DISABLE_ENV_FILE') ?? '') === true
  if (isDisabled) loading.foreign.checkUnused('COMPOSE_DISABLE_ENV_FILE')
  const usual = isDisabled ? [] : [joinPath(folder, '.env')]
  const named = (request.environment.get('COMPOSE_ENV_FILES') ?? '').split(',')
  const given = request.variableFiles.length > 0 ? request.variableFiles : named.filter(Boolean)
  const files =
    given.length > 0
      ? given.map((path) => joinIfRelative(request.folder, path))
      : usual.filter((path) => loading.read(path) !== undefined)
  const found = readVariables(files, environment, inFolder(loading, request, folder))
  return new Map([...withStored(found, request.stored?.get('.env'), loading), ...environment])
}

function joinIfRelative(folder: string, path: string): string {
  return isAbsolute(path) ? path : joinPath(folder, path)
}

function findFiles(
  current: string,
  environment: Environment,
  loading: LoadContext,
): readonly string[] {
  const named = environment.get('COMPOSE_FILE')
  if (named !== undefined && named !== '') {
    loading.foreign.checkUnused('COMPOSE_FILE', 'COMPOSE_PATH_SEPARATOR')
    return named.split(environment.get('COMPOSE_PATH_SEPARATOR') || ':')
  }
  const find = (folder: string, names: readonly string[]): readonly string[] =>
    names
      .map((name) => joinPath(folder, name))
      .filter((path) => loading.read(path) !== undefined)
      .slice(0, 1)
  for (let folder = current; ; folder = folderOf(folder)) {
    const found = find(folder, FILE_NAMES)
    if (found.length > 0) return [...found, ...find(folder, OVERRIDE_NAMES)]
    if (folder === '/' || folder === '.') return []
  }
}

function chooseProfiles(request: ProjectRequest, environment: Environment): ReadonlySet<string> {
  const named = (environment.get('COMPOSE_PROFILES') ?? '').split(',').map((name) => name.trim())
  return new Set(request.profiles.length > 0 ? request.profiles : named)
}

function chooseName(
  { request, paths, folder, environment }: Located & { readonly request: ProjectRequest },
  loading: LoadContext,
): string {
  const given = request.name || environment.get('COMPOSE_PROJECT_NAME')
  if (given !== undefined && given !== '') {
    if ((request.isStack === true ? STACK_NAME : PROJECT_NAME).test(given)) return given
    const rule = 'use lowercase letters, digits, - and _, and start with a letter or digit'
    throw new SwarmError('invalid-argument', `invalid project name "${given}": ${rule}`)
  }
  const names = paths
    .flatMap((path) => readDocuments(path, loading))
    .map((document) => findNode(document, 'name'))
    .filter((node) => node !== undefined && findText(node) !== '')
  const last = names.at(-1)
  if (last === undefined) return toName(nameOf(folder))
  return toName(findText(interpolate(last, newSubstitution(environment, loading), ['name'])) ?? 'x')
}

function toName(text: string): string {
  return text
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '')
}

type Source = {
  readonly name: string
  readonly folder: string
  readonly source: MapNode
  readonly profiles: ReadonlySet<string>
  readonly environment: Environment
}

function buildModel(project: Source, loading: LoadContext): Project {
  const { name, folder, source, profiles, environment } = project
  const services = entriesOf(findNode(source, 'services'))
  const isActive = (service: Node): boolean => {
    const own = findNode(service, 'profiles')
    if (own?.kind !== 'list' || own.items.length === 0 || profiles.has('*')) return true
    return own.items.some((profile) => profiles.has(findText(profile) ?? ''))
  }
  const active = new Map([...services].filter(([, service]) => isActive(service)))
  const disabled = new Set([...services.keys()].filter((each) => !active.has(each)))
  const servicesNode = findNode(source, 'services')
  const reduced =
    servicesNode?.kind === 'map'
      ? withEntry(source, 'services', { ...servicesNode, entries: active })
      : source
  const refuse = (path: Path, reason: string): SwarmError => {
    const shown = path.map((part) => (/^\d+$/.test(part) ? `[${part}]` : part))
    return refuseNode({ place: locationOf(reduced, path) }, shown, reason)
  }
  const printed = PROJECT_SHAPE.print(reduced, []) as JsonObject
  const [, complete] = runOrRefuse(
    () => checkConsistency({ model: printed, disabled, refuse }),
    () =>
      mapOrRefuse(
        entriesAt(printed, 'services'),
        ([each, service]) =>
          [
            each,
            addServiceFiles(
              withReplicas(service as JsonObject),
              { path: ['services', each], node: active.get(each) ?? source, environment },
              loading,
            ),
          ] as const,
      ),
  )
  const extensions = [...entriesOf(source)].filter(
    ([key]) => key.startsWith('x-') && key !== 'x-tsswarm',
  )
  const model = {
    ...withoutUnused({ ...printed, services: Object.fromEntries(complete) }),
    ...Object.fromEntries(extensions.map(([key, node]) => [key, toJson(node)])),
  }
  noteLocalCopies(model, loading)
  const budget = loading.budget.newStackBudget()
  const [paths, notices] = [[...loading.parsed.keys()], [...loading.notices]]
  const foreign = {
    foreignInputs: loading.foreign.listInImages(reduced),
    foreignRegistries: loading.foreign.listInRegistries(reduced),
  }
  const { unset } = loading
  return { name, folder, paths, model, source: reduced, notices, unset, ...foreign, budget, refuse }
}

/** The stack stores only the variables of an env file, so its text comes from the project's folder. */
function noteLocalCopies(model: JsonObject, { stored, notices, shownFrom }: LoadContext): void {
  if (stored.size === 0) return
  const files = ['secrets', 'configs'].flatMap((section) =>
    entriesAt(model, section).map(([, object]) => at(object, 'file')),
  )
  const mounts = entriesAt(model, 'services').flatMap(([, service]) =>
    listAt(service, 'volumes').map((mount) => textAt(mount, 'source')),
  )
  for (const path of [...files, ...mounts])
    if (typeof path === 'string' && stored.has(path))
      notices.add(
        `a secret, config or mount gets ${showPath(path, shownFrom)} as it is, without its stored variables`,
      )
}

/** Copies `scale` to `deploy.replicas`, because both keys have the same meaning. */
function withReplicas(service: JsonObject): JsonObject {
  const { scale, deploy } = service
  if (scale === undefined || deploy === undefined) return service
  return { ...service, deploy: { ...(deploy as JsonObject), replicas: scale } }
}

function withoutUnused(model: JsonObject): JsonObject {
  const used = new Map<string, Set<string>>()
  const use = (section: string, name: Json | undefined): void => {
    used.set(section, (used.get(section) ?? new Set()).add(String(name)))
  }
  for (const [, service] of entriesAt(model, 'services')) {
    for (const section of ['networks', 'models'])
      for (const [name] of entriesAt(service, section)) use(section, name)
    for (const section of ['secrets', 'configs'])
      for (const [, reference] of entriesAt(service, section)) use(section, at(reference, 'source'))
    for (const [, secret] of entriesAt(service, 'build', 'secrets'))
      use('secrets', at(secret, 'source'))
    for (const [, volume] of entriesAt(service, 'volumes'))
      if (at(volume, 'type') === 'volume') use('volumes', at(volume, 'source'))
  }
  for (const name of used.get('volumes') ?? [])
    for (const key of ['password_secret', 'credentials_secret']) {
      const secret = at(model, 'volumes', name, 'x-tsswarm', 'backup', key)
      if (secret !== undefined) use('secrets', secret)
    }
  for (const [, login] of entriesAt(model, 'x-tsswarm', 'registries'))
    use('secrets', at(login, 'password_secret'))
  const kept = Object.entries(model).map(([section, value]) => {
    if (!['networks', 'volumes', 'secrets', 'configs', 'models'].includes(section))
      return [section, value] as const
    const entries = entriesAt(value).filter(([name]) => used.get(section)?.has(name) ?? false)
    return [section, entries.length === 0 ? undefined : Object.fromEntries(entries)] as const
  })
  const present = kept.filter((entry): entry is readonly [string, Json] => entry[1] !== undefined)
  return Object.fromEntries(present)
}
