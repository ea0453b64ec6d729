/**
 * Stores the two network settings that must survive a daemon restart. One is the task address pool.
 * The other lists the interfaces that packets must not be forwarded between, because the host did
 * not route between them before tsswarm enabled forwarding.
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
 * Returns the address pool that this node is already using for task interfaces. It is derived from
 * the existing interfaces, or loaded from disk if there are none. Returns undefined if no pool is
 * stored, or if it conflicts with another host network after a reboot.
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
 * the address claims the pool, in case other nodes are starting on the same machine. If two nodes
 * shared a pool, the first to leave would remove the other's gateway.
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
