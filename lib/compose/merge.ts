/**
 * Merges a Compose file into the preceding files, or a service into the service that it extends.
 * Maps are merged by key, and lists are concatenated. Some keys have special rules. A later file
 * can remove an earlier value with the YAML tag `!reset`, or replace it with `!override`.
 */
import {
  entriesOf,
  findNode,
  isNull,
  type MapNode,
  type Node,
  newList,
  newMap,
  newValue,
  newValueMap,
  type Path,
  refuseNode,
  valueText,
} from './node.ts'
import { newPathTable } from './path-table.ts'

type Merger = (earlier: Node, later: Node, path: Path) => Node

/** Merging can copy the keys of one address pool to all other pools of the network. */
const POOLS_MAX = 100
/** A name with a list of values is repeated for each value. Such names are host names. */
export const HOST_LENGTH_MAX = 255

const MERGERS = newPathTable<Merger>({
  'networks.*.ipam.config': mergePools,
  'networks.*.labels': joinPairs,
  'volumes.*.labels': joinPairs,
  'volumes.*.x-tsswarm.backup': mergeUnlessOff,
  'volumes.*.x-tsswarm.backup.command': replace,
  'volumes.*.x-tsswarm.backup.exclude': replace,
  'volumes.*.x-tsswarm.backup.keep': mergeUnlessOff,
  'services.*.annotations': joinPairs,
  'services.*.build': mergeBuild,
  'services.*.build.additional_contexts': joinPairs,
  'services.*.build.args': joinPairs,
  'services.*.build.extra_hosts': joinHosts,
  'services.*.build.labels': joinPairs,
  'services.*.command': replace,
  'services.*.depends_on': mergeDependencies,
  'services.*.deploy.labels': joinPairs,
  'services.*.dns': joinPairs,
  'services.*.dns_opt': joinPairs,
  'services.*.dns_search': joinPairs,
  'services.*.entrypoint': replace,
  'services.*.env_file': joinPairs,
  'services.*.environment': joinPairs,
  'services.*.extra_hosts': joinHosts,
  'services.*.healthcheck.test': replace,
  'services.*.label_file': joinPairs,
  'services.*.labels': joinPairs,
  'services.*.logging': mergeLogging,
  'services.*.models': mergeNames,
  'services.*.networks': mergeNames,
  'services.*.sysctls': joinPairs,
  'services.*.tmpfs': joinPairs,
  'services.*.ulimits.*': replace,
  'services.*.volumes.*.volume.labels': joinPairs,
})

/**
 * Merges a value from an overriding Compose file (`later`) into a base value (`earlier`). A value
 * with the YAML tag `!reset` or `!override` replaces the base value. The result keeps the tag, so
 * that the tag also takes effect if the result is merged into another base.
 */
export function mergeNodes(earlier: Node | undefined, later: Node, path: Path = []): Node {
  if (earlier === undefined || later.mark !== undefined) return later
  const merger = MERGERS.find(path)
  if (merger !== undefined) return merger(earlier, later, path)
  if (isNull(later)) return earlier
  if (isNull(earlier) || earlier.kind === 'value') return later
  if (earlier.kind === 'map' && later.kind === 'map') return mergeMaps(earlier, later, path)
  if (earlier.kind === 'list' && later.kind === 'list')
    return { ...earlier, items: [...earlier.items, ...later.items] }
  throw refuseNode(later, path, `must be a ${earlier.kind}, as in ${earlier.place.file}`)
}

/** Removes all values with the YAML tag `!reset`, and strips the tags from all other values. */
export function applyMergeTags(node: Node): Node {
  if (node.kind === 'list')
    return { ...node, mark: undefined, items: node.items.map(applyMergeTags) }
  if (node.kind === 'value') return node.mark === undefined ? node : { ...node, mark: undefined }
  const entries = [...node.entries].filter(([, entry]) => entry.mark !== 'reset')
  return {
    ...node,
    mark: undefined,
    entries: new Map(entries.map(([name, entry]) => [name, applyMergeTags(entry)])),
  }
}

function mergeMaps(earlier: MapNode, later: MapNode, path: Path): MapNode {
  const entries = new Map(earlier.entries)
  for (const [name, entry] of later.entries)
    entries.set(name, mergeNodes(entries.get(name), entry, [...path, name]))
  return { ...earlier, entries }
}

function replace(_earlier: Node, later: Node): Node {
  return later
}

/** Either file can have `false` in place of the map. */
function mergeUnlessOff(earlier: Node, later: Node, path: Path): Node {
  if (isNull(later)) return earlier
  return earlier.kind === 'map' && later.kind === 'map' ? mergeMaps(earlier, later, path) : later
}

function joinPairs(earlier: Node, later: Node): Node {
  const removed = new Set(
    [...entriesOf(later)].filter(([, { mark }]) => mark === 'reset').map(([name]) => name),
  )
  const kept = listPairs(earlier).filter(
    (pair) => !removed.has(valueText(pair).split('=', 1)[0] ?? ''),
  )
  return newList([...kept, ...listPairs(later)], later.place)
}

function joinHosts(earlier: Node, later: Node): Node {
  const hosts = listPairs(earlier)
  const known = new Set(hosts.map(valueText))
  return newList(
    [...hosts, ...listPairs(later).filter((host) => !known.has(valueText(host)))],
    later.place,
  )
}

/**
 * Converts name-value pairs, such as labels, to list form. A map becomes a sorted list of
 * `name=value` strings. A list is returned unchanged, and a single value becomes a list of one
 * item.
 */
function listPairs(node: Node): readonly Node[] {
  if (node.kind === 'list') return node.items
  if (node.kind === 'value') return isNull(node) ? [] : [node]
  return [...node.entries]
    .flatMap(([name, value]) => {
      if (value.mark === 'reset') return []
      if (isNull(value)) return [newValue(name, value.place)]
      if (value.kind === 'list' && name.length > HOST_LENGTH_MAX)
        throw refuseNode(
          value,
          [],
          `the name is too long: the limit is ${HOST_LENGTH_MAX} characters`,
        )
      const values = value.kind === 'list' ? value.items : [value]
      return values.map((each) => newValue(`${name}=${valueText(each)}`, each.place))
    })
    .sort((a, b) => (a.text < b.text ? -1 : a.text > b.text ? 1 : 0))
}

function mergeBuild(earlier: Node, later: Node, path: Path): Node {
  return mergeMaps(toBuild(earlier), toBuild(later), path)
}

function toBuild(node: Node): MapNode {
  if (node.kind === 'map') return node
  return newMap(isNull(node) ? [] : [['context', node]], node.place)
}

function mergeDependencies(earlier: Node, later: Node, path: Path): Node {
  return mergeMaps(toDependencies(earlier), toDependencies(later), path)
}

/** Converts `depends_on` from the short list form to the long form. */
export function toDependencies(node: Node): MapNode {
  return namesToMap(node, (place) =>
    newValueMap({ condition: 'service_started', required: true }, place),
  )
}

function mergeNames(earlier: Node, later: Node, path: Path): Node {
  return mergeMaps(namesToMap(earlier), namesToMap(later), path)
}

/**
 * Converts a list of names to a map keyed by those names. The values are empty unless `newEntry`
 * creates them.
 */
export function namesToMap(
  node: Node,
  newEntry: (place: Node['place']) => Node = (place) => newValue(undefined, place),
): MapNode {
  if (node.kind === 'map') return node
  const names = node.kind === 'list' ? node.items : []
  return newMap(
    names.map((name) => [valueText(name), newEntry(name.place)] as const),
    node.place,
  )
}

/**
 * Merges two `logging` sections. If they name different drivers, the later section replaces the
 * earlier one, because options are specific to a driver.
 */
function mergeLogging(earlier: Node, later: Node, path: Path): Node {
  if (isNull(later)) return earlier
  if (earlier.kind !== 'map' || later.kind !== 'map') return later
  const [former, driver] = [findNode(earlier, 'driver'), findNode(later, 'driver')]
  const isSame =
    former === undefined || driver === undefined || valueText(former) === valueText(driver)
  return isSame ? mergeMaps(earlier, later, path) : later
}

/**
 * Merges two lists of address pools. Pools with the same subnet are merged into one, and all others
 * are added.
 */
function mergePools(earlier: Node, later: Node, path: Path): Node {
  if (earlier.kind !== 'list' || later.kind !== 'list') return later
  if (later.items.length > POOLS_MAX)
    throw refuseNode(later, path, `more than ${POOLS_MAX} address pools: use fewer, larger subnets`)
  const pools = new Map<string | undefined, Node>()
  // As in Docker Compose, each pass over `later` replaces the pools of the pass before it. So only
  // the last two passes have an effect.
  for (const former of earlier.items.slice(-2))
    for (const pool of later.items) {
      const subnet = subnetOf(pool)
      if (subnetOf(former) !== subnet && !pools.has(subnet)) pools.set(subnet, pool)
      else pools.set(subnet, newMap(entriesOf(mergePool(former, pool, path)), pool.place))
    }
  return { ...earlier, items: [...pools.values()] }
}

function mergePool(former: Node, pool: Node, path: Path): Node {
  return former.kind === 'map' && pool.kind === 'map' ? mergeMaps(former, pool, path) : pool
}

function subnetOf(pool: Node): string | undefined {
  const subnet = findNode(pool, 'subnet')
  return subnet === undefined ? undefined : valueText(subnet)
}
