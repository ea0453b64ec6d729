/**
 * Removes duplicate list entries, such as a port that two Compose files both publish. The later
 * entry replaces the earlier one and takes its position.
 */
import {
  findNode,
  findText,
  mapChildren,
  type Node,
  type Path,
  refuseNode,
  valueText,
} from './node.ts'
import { newPathTable } from './path-table.ts'
import { parseVolume } from './short-volume.ts'

/** Returns the key that identifies a list entry. Entries with the same key are duplicates. */
type KeyOf = (item: Node, path: Path) => string

const KEYS = newPathTable<KeyOf>({
  'networks.*.labels': nameOfPair,
  'services.*.annotations': nameOfPair,
  'services.*.build.additional_contexts': nameOfPair,
  'services.*.build.args': nameOfPair,
  'services.*.build.labels': nameOfPair,
  'services.*.build.platforms': nameOfPair,
  'services.*.build.tags': nameOfPair,
  'services.*.cap_add': nameOfPair,
  'services.*.cap_drop': nameOfPair,
  'services.*.configs': (item) => targetOfFile(item, ''),
  'services.*.deploy.labels': nameOfPair,
  'services.*.devices': targetOfDevice,
  'services.*.dns': nameOfPair,
  'services.*.dns_opt': nameOfPair,
  'services.*.dns_search': nameOfPair,
  'services.*.env_file': (item) => findText(findNode(item, 'path')) ?? valueText(item),
  'services.*.environment': nameOfPair,
  'services.*.expose': valueText,
  'services.*.labels': nameOfPair,
  'services.*.links': nameOfPair,
  'services.*.networks.*.aliases': nameOfPair,
  'services.*.networks.*.link_local_ips': nameOfPair,
  'services.*.ports': keyOfPort,
  'services.*.profiles': nameOfPair,
  'services.*.secrets': (item) => targetOfFile(item, '/run/secrets'),
  'services.*.sysctls': nameOfPair,
  'services.*.tmpfs': nameOfPair,
  'services.*.volumes': targetOfVolume,
})

export function removeDuplicates(node: Node, path: Path = []): Node {
  if (node.kind !== 'list') return mapChildren(node, path, removeDuplicates)
  const keyOf = KEYS.find(path)
  if (keyOf === undefined) return node
  // A Map keeps a key's position when its value is replaced, so a later duplicate takes the earlier
  // entry's place.
  const items = new Map<string, Node>()
  for (const [index, item] of node.items.entries())
    items.set(keyOf(item, [...path, `[${index}]`]), item)
  return items.size === node.items.length ? node : { ...node, items: [...items.values()] }
}

function nameOfPair(item: Node, path: Path): string {
  if (item.kind !== 'value') throw refuseNode(item, path, 'must be a string')
  const equals = item.text.indexOf('=')
  return equals < 0 ? item.text : item.text.slice(0, equals)
}

function targetOfFile(item: Node, folder: string): string {
  if (item.kind === 'value') return `${folder}/${item.text}`
  const source = findNode(item, 'source')
  return (
    findText(findNode(item, 'target')) ??
    `${folder}/${source === undefined ? '' : valueText(source)}`
  )
}

function targetOfDevice(item: Node, path: Path): string {
  if (item.kind === 'value') {
    const [source = '', target] = item.text.split(':')
    return target ?? source
  }
  const place = findText(findNode(item, 'target')) ?? findText(findNode(item, 'source'))
  if (place === undefined) throw refuseNode(item, path, 'source is missing')
  return place
}

function targetOfVolume(item: Node, path: Path): string {
  const target =
    item.kind === 'value'
      ? findText(findNode(parseVolume(item, path), 'target'))
      : findText(findNode(item, 'target'))
  if (target === undefined) throw refuseNode(item, path, 'the mount has no target')
  return target
}

function keyOfPort(item: Node, path: Path): string {
  if (item.kind !== 'map') return valueText(item)
  const part = (name: string): string | undefined => {
    const node = findNode(item, name)
    return node === undefined ? undefined : valueText(node)
  }
  const target = part('target')
  if (target === undefined) throw refuseNode(item, path, 'the port has no target')
  const host = part('host_ip') ?? '0.0.0.0'
  return `${host}:${part('published') ?? ''}:${target}/${part('protocol') ?? 'tcp'}`
}
