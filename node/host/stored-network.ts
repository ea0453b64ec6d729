/**
 * Stores the two network settings that must survive a daemon restart:
 * - The address pool for tasks.
 * - The interfaces that had IP forwarding turned off before tsswarm enabled it. The host must still
 *   not forward packets between them.
 */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ClosedLinks, findClosedLinks, NONE_CLOSED } from '../../agent/network/closed-links.ts'
import type { Kernel, KernelView } from '../../agent/network/kernel.ts'
import { choosePool, gatewayOf, isFree, poolOf } from '../../agent/network/pool.ts'
import { Fields } from '../../lib/json-fields.ts'

const STORED_FILE = 'network.json'

export type StoredNetwork = { readonly pool: string; readonly closedLinks: ClosedLinks }
type StoreOptions = { readonly kernel: Kernel; readonly stateDirectory: string }

/**
 * Returns this node's existing network settings, including the address pool for task interfaces.
 * The pool is derived from the existing task interfaces, or loaded from disk if there are none.
 * Returns undefined if there is no pool to reuse: either none is stored, or another network took
 * its addresses after a reboot.
 */
export function findStored(options: StoreOptions, view: KernelView): StoredNetwork | undefined {
  const remembered = readStored(options)
  const [link] = view.links
  const pool = link === undefined ? remembered?.pool : poolOf(link.address)
  if (pool === undefined) return undefined
  const known = remembered?.closedLinks ?? NONE_CLOSED
  // A missing gateway address means that the host was rebooted. A reboot also resets the kernel's
  // forwarding settings, so they must be read again.
  const isNew = !view.addresses.includes(gatewayOf(pool))
  if (isNew && link === undefined && !isFree(pool, view.routes)) return undefined
  const place = { pool, closedLinks: isNew ? findClosedLinks(view) : known }
  if (isNew) writeStored(options, place)
  return place
}

/**
 * Chooses a free address pool, adds its gateway address to the kernel, and stores the pool. Adding
 * the address acts as a lock: it fails if another node on this machine has just chosen the same
 * pool. Nodes must not share a pool, because the first one to leave would remove the gateway that
 * both use.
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
  try {
    const fields = new Fields(JSON.parse(readFileSync(join(stateDirectory, STORED_FILE), 'utf8')))
    const closedLinks = fields.has('closedLinks')
      ? fields.object('closedLinks', (closed) => ({
          links: closed.texts('links'),
          bridges: closed.texts('bridges'),
        }))
      : NONE_CLOSED
    return { pool: fields.text('pool'), closedLinks }
  } catch {
    return undefined
  }
}

function writeStored({ stateDirectory }: StoreOptions, place: StoredNetwork): void {
  const path = join(stateDirectory, STORED_FILE)
  writeFileSync(`${path}.new`, JSON.stringify(place), { mode: 0o600 })
  renameSync(`${path}.new`, path)
}
