/**
 * Resolves `include` by adding the objects of the included Compose files to the including file. An
 * included file has its own base folder and its own variables. The including file can override the
 * included objects.
 */
import { DEPTH_MAX } from './budget.ts'
import { parseDotenv } from './dotenv.ts'
import type { See } from './faults/foreign-variables.ts'
import { folderOf, joinPath, showPath } from './host-path.ts'
import { mergeNodes } from './merge.ts'
import {
  entriesOf,
  findNode,
  findText,
  itemsOf,
  type MapNode,
  type Node,
  newMap,
  refuseNode,
  withEntry,
} from './node.ts'
import { type LoadContext, readText, withStored } from './read-file.ts'
import type { Environment } from './resolve-environment.ts'
import { toAbsolute } from './resolve-paths.ts'
import { INCLUDE_SHAPE } from './schema.ts'

export type IncludeContext = {
  readonly folder: string
  readonly environment: Environment
  /** The chain of files that include this one, outermost first. */
  readonly includedBy: readonly string[]
}

type Included = IncludeContext & { readonly paths: readonly string[] }

const SECTIONS = ['services', 'volumes', 'networks', 'secrets', 'configs', 'models']

export function addIncludes(
  file: MapNode,
  including: IncludeContext,
  loading: LoadContext,
  load: (included: Included) => MapNode,
): MapNode {
  const include = findNode(file, 'include')
  if (include === undefined) return file
  INCLUDE_SHAPE.check(include, ['include'])
  let whole = withEntry(file, 'include', undefined)
  for (const [index, item] of itemsOf(include).entries()) {
    const included = locate(item, ['include', `[${index}]`], including, loading)
    whole = importObjects(load(included), whole)
  }
  return whole
}

function locate(
  item: Node,
  path: readonly string[],
  { folder, environment, includedBy }: IncludeContext,
  loading: LoadContext,
): Included {
  const from = { folder, home: undefined }
  const paths = textsOf(item.kind === 'map' ? findNode(item, 'path') : item).map((each) =>
    toAbsolute(each, from),
  )
  const [main] = paths
  if (main === undefined) throw refuseNode(item, path, 'path is missing')
  for (const each of paths)
    if (loading.read(each) === undefined)
      throw refuseNode(item, path, `there is no file ${showPath(each, loading.shownFrom)}`)
  if (includedBy.includes(main)) {
    const circle = [...includedBy.slice(includedBy.indexOf(main)), main]
    const shown = circle.map((each) => showPath(each, loading.shownFrom)).join(' -> ')
    throw refuseNode(item, path, `the files include each other in a cycle: ${shown}`)
  }
  if (includedBy.length >= DEPTH_MAX)
    throw refuseNode(
      item,
      path,
      `more than ${DEPTH_MAX} files include each other: shorten the chain`,
    )
  const own = findText(findNode(item, 'project_directory')) ?? ''
  const projectFolder = own === '' ? folderOf(main) : toAbsolute(own, from)
  const files = textsOf(findNode(item, 'env_file')).filter((each) => each !== '/dev/null')
  const variables = readVariables(
    files.length > 0 || findNode(item, 'env_file') !== undefined
      ? files.map((each) => toAbsolute(each, from))
      : [joinPath(projectFolder, '.env')].filter(
          (each) => loading.stored.has(each) || loading.read(each) !== undefined,
        ),
    environment,
    loading,
  )
  return {
    paths,
    folder: projectFolder,
    environment: new Map([...variables, ...environment]),
    includedBy,
  }
}

/**
 * Reads `.env` files. When a value refers to another variable, `environment` takes precedence over
 * the definitions in the files.
 */
export function readVariables(
  paths: readonly string[],
  environment: Environment,
  loading: LoadContext,
): Environment {
  const found = new Map<string, string>()
  for (const path of paths) {
    const stored = loading.stored.get(path)
    const isOnlyStored = stored !== undefined && loading.read(path) === undefined
    const text = isOnlyStored ? '' : readText(path, loading)
    const parse = (see: See): Environment =>
      parseDotenv(text, {
        file: showPath(path, loading.shownFrom),
        lookup: (name) => see(name, environment.get(name) ?? stored?.get(name)),
        earlier: new Map([...found].map(([name, value]) => [name, see(name, value) ?? value])),
        budget: loading.budget,
      })
    const variables = parse((_name, value) => value)
    loading.foreign.add(loading.authors.get(path), stored, environment)
    loading.foreign.addDerived(parse)
    for (const [name, value] of withStored(variables, stored, loading)) found.set(name, value)
  }
  return found
}

function textsOf(node: Node | undefined): readonly string[] {
  if (node?.kind === 'list') return node.items.map((item) => findText(item) ?? '')
  const text = findText(node)
  return text === undefined ? [] : [text]
}

function importObjects(included: MapNode, including: MapNode): MapNode {
  let whole = including
  for (const section of SECTIONS) {
    const imported = findNode(included, section)
    if (imported?.kind !== 'map') continue
    const own = findNode(including, section)
    const merged = new Map(entriesOf(findNode(whole, section)))
    for (const [name, object] of imported.entries) {
      const change = merged.get(name)
      merged.set(name, change === undefined ? object : mergeNodes(object, change, [section, name]))
    }
    whole = withEntry(whole, section, newMap(merged, own?.place ?? imported.place))
  }
  return whole
}
