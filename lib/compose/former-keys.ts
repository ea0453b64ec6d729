/**
 * Renames the former spellings of tsswarm's keys. This happens before files are merged, so a file
 * can override another one that has the other spelling.
 */
import {
  entriesOf,
  findNode,
  type MapNode,
  mapChildren,
  type Node,
  newMap,
  type Path,
  refuseNode,
  withEntry,
} from './node.ts'

const OWN = 'x-tsswarm'

/** Each row has the path of a mapping, a former key in it, and the present place of its value. */
const RENAMED: readonly (readonly [Path, string, Path])[] = [
  [[], 'x-tsswarm-follow', [OWN, 'follow']],
  [[], 'x-tsswarm-registries', [OWN, 'registries']],
  [[OWN, 'registries', '*'], 'renew_every', ['renew_interval']],
  [['volumes', '*', OWN, 'backup'], 'every', ['interval']],
  [['volumes', '*', OWN, 'backup'], 'check_every', ['check_interval']],
]

/** Returns the file with the present keys. Throws if it has both spellings of one. */
export function renameFormerKeys(file: MapNode, notices: Set<string>): Node {
  return RENAMED.reduce(
    (renamed, [parent, former, present]) => {
      const visit = (node: Node, path: Path): Node => {
        const step = parent[path.length]
        if (node.kind !== 'map') return node
        if (step !== undefined)
          return mapChildren(node, path, (child, at) =>
            step === '*' || step === at.at(-1) ? visit(child, at) : child,
          )
        const value = findNode(node, former)
        if (value === undefined) return node
        if (findNode(node, ...present) !== undefined)
          throw refuseNode(
            value,
            path,
            `${former} is the former name of ${present.join('.')}: remove it`,
          )
        return withValue(withEntry(node, former, undefined), present, value)
      }
      return visit(renamed, [])
    },
    withoutAnchor(file, notices),
  )
}

/** A top-level `x-tsswarm` may only hold a YAML anchor with the settings of services or volumes. */
function withoutAnchor(file: MapNode, notices: Set<string>): Node {
  const [own, follow] = [findNode(file, OWN), findNode(file, OWN, 'follow')]
  const isBranch = follow?.mark || (entriesOf(follow).size > 0 && !findNode(follow, 'version'))
  if (own === undefined || own.mark || isBranch || findNode(own, 'registries')) return file
  notices.add(`the top-level ${OWN} has no effect without follow.repository or registries`)
  return withEntry(file, OWN, undefined)
}

function withValue(node: Node | undefined, [name, ...rest]: Path, value: Node): Node {
  if (name === undefined) return value
  const map = node?.kind === 'map' ? node : newMap([], value.place)
  return withEntry(map, name, withValue(findNode(map, name), rest, value))
}
