/**
 * Generates the names of tsswarm's kernel objects, such as network links and namespaces. Each name
 * contains a hash that identifies the tsswarm daemon. This avoids collisions between several
 * daemons on one machine, which always share /run/netns and may share a network namespace. The hash
 * also shows which daemon created a leftover object.
 */
import { assert } from '../../lib/assert.ts'

const LINK_NAME_MAX = 15

export function linkPrefix(hash: string): string {
  return `ts${hash}`
}

/**
 * Each task is connected to the host by a veth pair. Returns the interface name for the host's end.
 * `index` is the offset of the task's address in the host's address pool.
 */
export function linkName(hash: string, index: number): string {
  const name = `${linkPrefix(hash)}-${index.toString(36)}`
  assert(name.length <= LINK_NAME_MAX, 'a link has a name the kernel takes', { name })
  return name
}

/** Returns the name of the task's network namespace, a file in /run/netns. */
export function namespaceName(hash: string, taskId: string): string {
  return `ts-${hash}-${taskId}`
}

/**
 * Extracts the task id from a network namespace name. Returns undefined if the namespace is not a
 * task's, or if another tsswarm daemon on this machine owns it.
 */
export function findTaskOfNamespace(hash: string, name: string): string | undefined {
  return findRest(namespaceName(hash, ''), name)
}

/**
 * Returns the name of the namespace that holds a network's bridge and tunnel. The hyphen in `net-`
 * prevents a collision with a task's namespace, because task ids contain no hyphen.
 */
export function segmentName(hash: string, networkId: string): string {
  return namespaceName(hash, `net-${networkId}`)
}

/**
 * Extracts the network id from a namespace name. Returns undefined if the namespace is not a
 * network's, or if another tsswarm daemon on this machine owns it.
 */
export function findNetworkOfNamespace(hash: string, name: string): string | undefined {
  return findRest(segmentName(hash, ''), name)
}

/**
 * Returns the name of the namespace that holds the node's WireGuard links. The hyphen in
 * `encrypted-paths` prevents a collision with a task's namespace, because task ids contain no
 * hyphen.
 */
export function pathsName(hash: string): string {
  return namespaceName(hash, 'encrypted-paths')
}

/**
 * Returns the name of the WireGuard link for a key generation. Each key rotation starts a new
 * generation, and successive generations alternate between two names. These names contain no
 * hyphen, so they cannot collide with the name of a task's link, which always does.
 */
export function pathLinkName(hash: string, generation: number): string {
  return `${linkPrefix(hash)}w${generation % 2}`
}

/** Returns the name of a network link as the task sees it, such as `eth0` for position 0. */
export function taskLinkName(place: number): string {
  return `eth${place}`
}

export function tableName(hash: string): string {
  return `tsswarm-${hash}`
}

/** The name of the nftables table (family inet) inside a task's or a network's namespace. */
export const NAMESPACE_TABLE = 'tsswarm'

function findRest(prefix: string, name: string): string | undefined {
  const rest = name.slice(prefix.length)
  return name.startsWith(prefix) && !rest.includes('-') ? rest : undefined
}
