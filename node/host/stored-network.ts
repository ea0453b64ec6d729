/**
 * Stores the two network settings that must survive a daemon restart:
 * - The address pool for tasks.
 * - The interfaces on which IP forwarding was off before tsswarm turned it on. Firewall rules keep
 *   blocking traffic between them.
 */
import { join } from 'node:path'
import {
  type ClosedLinks,
  findClosedLinks,
  NONE_CLOSED,
} from '../../engine/network/blocked-forwarding.ts'
import type { Kernel, KernelView } from '../../engine/network/kernel.ts'
import { choosePool, gatewayOf, isFree, poolOf } from '../../engine/network/pool.ts'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { replaceFile } from '../../lib/io/safe-file.ts'

const STORED_FILE = 'network.json'

export type StoredNetwork = { readonly pool: string; readonly closedLinks: ClosedLinks }
type StoreOptions = { readonly kernel: Kernel; readonly stateDirectory: string }

/**
 * Returns this node's existing network settings, or undefined if it needs a new address pool for
 * tasks. The pool is derived from an existing task's IP address, or else loaded from disk.
 *
 * After a reboot, the pool on disk is ignored if it overlaps one of the host's routes.
 */
export function findStored(options: StoreOptions, view: KernelView): StoredNetwork | undefined {
  const remembered = readStored(options)
  const [link] = view.links
  const pool = link === undefined ? remembered?.pool : poolOf(link.address)
  if (pool === undefined) return undefined
  const known = remembered?.closedLinks ?? NONE_CLOSED
  // If the host no longer has the tasks' gateway address, the host has rebooted. A reboot resets
  // the IP forwarding settings. In that case, read those settings from the kernel again.
  const isNew = !view.addresses.includes(gatewayOf(pool))
  if (isNew && link === undefined && !isFree(pool, view.routes)) return undefined
  const place = { pool, closedLinks: isNew ? findClosedLinks(view) : known }
  if (isNew) writeStored(options, place)
  return place
}

/**
 * Chooses a free address pool for tasks, assigns the pool's gateway address on the host, and saves
 * the pool to disk.
 *
 * Two nodes on one machine must not share a pool, because a node removes the gateway address when
 * it leaves the swarm. The kernel refuses to assign the same address twice. So if two nodes choose
 * the same pool at once, one of them fails and picks another pool.
 */
export async function createStored(
  options: StoreOptions,
  view: KernelView,
): Promise<StoredNetwork> {
  const taken = [...view.routes]
  let pool = choosePool(taken)
  while (!(await options.kernel.claimGateway(gatewayOf(pool)))) {
    taken.push(pool)
    pool = choosePool(taken)
  }
  const place = { pool, closedLinks: findClosedLinks(view) }
  writeStored(options, place)
  return place
}

function readStored({ stateDirectory }: StoreOptions): StoredNetwork | undefined {
  return findJsonFile(join(stateDirectory, STORED_FILE), (fields) => {
    const closedLinks = fields.has('closedLinks')
      ? fields.object('closedLinks', (closed) => ({
          links: closed.texts('links'),
          bridges: closed.texts('bridges'),
        }))
      : NONE_CLOSED
    return { pool: fields.text('pool'), closedLinks }
  })
}

function writeStored({ stateDirectory }: StoreOptions, place: StoredNetwork): void {
  replaceFile(join(stateDirectory, STORED_FILE), JSON.stringify(place))
}
