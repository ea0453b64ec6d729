/**
 * Makes the paths in a Compose file absolute, resolving them against that file's folder. Repository
 * URLs and image references are left unchanged.
 */
import { expandHome, isAbsolute, isWindowsAbsolute, joinPath } from './host-path.ts'
import {
  findNode,
  findText,
  isText,
  mapChildren,
  type Node,
  newValue,
  type Path,
  refuseNode,
  withEntry,
} from './node.ts'
import { newPathTable } from './path-table.ts'

export type Folders = {
  readonly folder: string
  /** The user's home folder, for paths that start with `~`. */
  readonly home: string | undefined
}

type Resolver = (node: Node, folders: Folders, path: Path) => Node

const REMOTE = /:\/\/|^(?:service:|github\.com\/|git@)/

const RESOLVERS = newPathTable<Resolver>({
  'configs.*.file': resolveHostPath,
  'secrets.*.file': resolveHostPath,
  'services.*.build.additional_contexts.*': resolveContext,
  'services.*.build.context': resolveContext,
  'services.*.build.ssh.*': resolveHostPath,
  'services.*.develop.watch.*.path': resolvePath,
  'services.*.env_file.*.path': resolvePath,
  'services.*.extends.file': resolvePath,
  'services.*.label_file.*': resolvePath,
  'services.*.volumes.*': resolveMount,
  'volumes.*': resolveDevice,
})

export function resolvePaths(node: Node, folders: Folders, path: Path = []): Node {
  const resolver = RESOLVERS.find(path)
  if (resolver !== undefined) return resolver(node, folders, path)
  return mapChildren(node, path, (child, at) => resolvePaths(child, folders, at))
}

export function toAbsolute(path: string, { folder, home }: Folders): string {
  const expanded = expandHome(path, home)
  return isAbsolute(expanded) ? expanded : joinPath(folder, expanded)
}

function resolvePath(node: Node, folders: Folders): Node {
  const path = findText(node)
  return path === undefined || path === '' ? node : newValue(toAbsolute(path, folders), node.place)
}

function resolveHostPath(node: Node, folders: Folders): Node {
  const path = findText(node)
  if (path === undefined || isWindowsAbsolute(path)) return node
  return newValue(toAbsolute(path, folders), node.place)
}

function resolveContext(node: Node, folders: Folders): Node {
  return REMOTE.test(findText(node) ?? '') ? node : resolvePath(node, folders)
}

function resolveMount(node: Node, folders: Folders, path: Path): Node {
  if (node.kind !== 'map' || !isText(findNode(node, 'type'), 'bind')) return node
  const source = findNode(node, 'source')
  if (source === undefined) throw refuseNode(node, path, 'a bind mount needs a source')
  const written = findText(source)
  if (written === undefined || isAbsolute(written) || isWindowsAbsolute(written)) return node
  const absolute = newValue(toAbsolute(written, folders), source.place)
  return withEntry(node, 'source', {
    ...absolute,
    origin: written.startsWith('~') ? 'home' : 'project',
  })
}

/**
 * With the `local` driver and `o: bind`, a volume's `device` option names a host folder. Makes that
 * path absolute.
 */
function resolveDevice(node: Node, folders: Folders): Node {
  const settings = findNode(node, 'driver_opts')
  const device = findNode(settings, 'device')
  const isBind =
    isText(findNode(node, 'driver'), 'local') && isText(findNode(settings, 'o'), 'bind')
  if (!isBind || device === undefined || node.kind !== 'map' || settings?.kind !== 'map')
    return node
  return withEntry(
    node,
    'driver_opts',
    withEntry(settings, 'device', resolveHostPath(device, folders)),
  )
}
