/**
 * Checks rules that involve several keys of one Compose object, such as mutually exclusive keys.
 * The schema checks key names and types, and `consistency.ts` checks references between objects.
 */

import { findAddress } from '../cidr.ts'
import { mapOrRefuse } from './faults/refusal-list.ts'
import { entriesOf, findNode, findText, isNull, itemsOf, type Node, refuseNode } from './node.ts'

const EXTERNAL_KEYS = new Set(['name', 'external'])

export function validateObjects(project: Node): void {
  const checks: Readonly<Record<string, (node: Node, path: readonly string[]) => void>> = {
    volumes: checkExternal,
    configs: (node, path) => checkSource(node, path, ['file', 'environment', 'content']),
    secrets: (node, path) => checkSource(node, path, ['file', 'environment']),
    services: checkService,
  }
  mapOrRefuse(Object.entries(checks), ([section, check]) =>
    mapOrRefuse(entriesOf(findNode(project, section)), ([name, node]) =>
      check(node, [section, name]),
    ),
  )
}

/** Whether a network, volume, secret or config is marked as external. */
export function isExternal(node: Node): boolean {
  const external = findNode(node, 'external')
  return external?.kind === 'value' && external.text === 'true'
}

function checkExternal(volume: Node, path: readonly string[]): void {
  if (!isExternal(volume)) return
  for (const [name, entry] of entriesOf(volume))
    if (!EXTERNAL_KEYS.has(name) && !name.startsWith('x-'))
      throw refuseNode(entry, path, `${name} and external are mutually exclusive`)
}

function checkSource(node: Node, path: readonly string[], keys: readonly string[]): void {
  const used = keys.filter((key) => entriesOf(node).has(key))
  const list = `${keys.slice(0, -1).join(', ')} or ${keys.at(-1)}`
  if (used.length > 1) throw refuseNode(node, path, `only one of ${list} may be set`)
  const isElsewhere = entriesOf(node).has('driver') || entriesOf(node).has('external')
  if (used.length === 0 && !isElsewhere) throw refuseNode(node, path, `${list} must be set`)
}

function checkService(service: Node, path: readonly string[]): void {
  for (const [index, port] of itemsOf(findNode(service, 'ports')).entries()) {
    const host = findText(findNode(port, 'host_ip'))
    if (host !== undefined && findAddress(host) === undefined)
      throw refuseNode(port, [...path, 'ports', `[${index}]`], `"${host}" is not an IP address`)
  }
  for (const [index, watch] of itemsOf(findNode(service, 'develop', 'watch')).entries())
    if (findText(findNode(watch, 'path')) === '')
      throw refuseNode(watch, [...path, 'develop', 'watch', `[${index}]`], 'path must not be empty')
  const reserved = ['deploy', 'resources', 'reservations', 'devices']
  for (const keys of [reserved, ['gpus']])
    for (const [index, device] of itemsOf(findNode(service, ...keys)).entries())
      if (!isNull(findNode(device, 'count')) && !isNull(findNode(device, 'device_ids')))
        throw refuseNode(
          device,
          [...path, ...keys, `[${index}]`],
          'count and device_ids are mutually exclusive',
        )
}
