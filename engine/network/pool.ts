/**
 * Allocates addresses for the links between a host and its tasks. The addresses come from one
 * private /20 subnet, the pool. The host searches `SEARCH_RANGES` for a subnet that overlaps none
 * of its routes, and saves that choice. The search avoids 10.0.0.0/9, which overlay networks use by
 * default.
 */
import { assert } from '../../lib/assert.ts'
import {
  addressAt,
  findSubnet,
  formatAddress,
  formatSubnet,
  getSubnet,
  overlaps,
  type Subnet,
} from '../../lib/cidr.ts'
import { SwarmError } from '../../lib/errors.ts'

const POOL_PREFIX_LENGTH = 20
export const POOL_SIZE: number = 2 ** (32 - POOL_PREFIX_LENGTH)

/**
 * The offset of the gateway address in the address pool. Tasks get the addresses after it, except
 * the pool's last address.
 */
const GATEWAY_INDEX = 1

/**
 * The private ranges that are searched for a free address pool, in this order. The search starts at
 * 172.29.0.0 to stay away from the commonly used parts of 172.16.0.0/12. Docker uses the beginning
 * of that range for its own networks, Compose's manual uses 172.28.0.0/16 in its examples, and AWS
 * uses 172.31.0.0/16.
 */
const SEARCH_RANGES = [
  '172.29.0.0/16',
  '172.30.0.0/16',
  '172.24.0.0/14',
  '172.28.0.0/16',
  '192.168.0.0/16',
  '10.128.0.0/9',
] as const

/**
 * Returns the first free address pool, such as `172.29.0.0/20`. `routes` contains the IPv4 and IPv6
 * subnets that are in use.
 */
export function choosePool(routes: readonly string[]): string {
  for (const searched of SEARCH_RANGES) {
    const range = getSubnet(searched)
    for (let index = 0; index < 2 ** (32 - range.prefixLength); index += POOL_SIZE) {
      const pool = formatSubnet({
        address: addressAt(range, index),
        prefixLength: POOL_PREFIX_LENGTH,
      })
      if (isFree(pool, routes)) return pool
    }
  }
  throw new SwarmError(
    'resource-exhausted',
    'no private /20 is free for the tasks: the routes of this node overlap with all of them',
  )
}

export function isFree(pool: string, routes: readonly string[]): boolean {
  return !routes.some((route) => {
    const subnet = findSubnet(route)
    return subnet !== undefined && overlapsPool(subnet, getSubnet(pool))
  })
}

/**
 * Returns the address pool that contains a task's address. Each host has its own pool for its
 * tasks.
 */
export function poolOf(address: string): string {
  return formatSubnet(getSubnet(`${address}/${POOL_PREFIX_LENGTH}`))
}

/** Returns a pool's gateway address, such as `172.29.0.1`. Tasks use it to reach their host. */
export function gatewayOf(pool: string): string {
  return atIndex(pool, GATEWAY_INDEX)
}

/**
 * Returns the next free address after `last`, wrapping around at the end of the pool, or undefined
 * if all are in use. Allocating in rotation keeps the address of a removed task from being reused
 * soon.
 */
export function findFreeAddress(
  pool: string,
  taken: ReadonlySet<string>,
  last: string | undefined,
): string | undefined {
  const first = GATEWAY_INDEX + 1
  const count = POOL_SIZE - 1 - first
  const start = last === undefined ? first : indexIn(pool, last) + 1
  for (let step = 0; step < count; step++) {
    const address = atIndex(pool, first + ((start - first + step) % count))
    if (!taken.has(address)) return address
  }
  return undefined
}

export function indexIn(pool: string, address: string): number {
  const subnet = getSubnet(pool)
  const index = Number(getSubnet(`${address}/32`).address.value - subnet.address.value)
  assert(index >= 0 && index < POOL_SIZE, 'the address lies in the pool', { pool, address })
  return index
}

function atIndex(pool: string, index: number): string {
  return formatAddress(addressAt(getSubnet(pool), index))
}

/**
 * Whether a route's subnet overlaps the address pool. A default route does not count, because it
 * overlaps everything.
 */
function overlapsPool(subnet: Subnet, pool: Subnet): boolean {
  return subnet.prefixLength > 0 && overlaps(subnet, pool)
}
