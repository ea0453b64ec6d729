/**
 * ShieldBook holds the addresses and ports that every node keeps its containers from
 * (docs/contributing/networks.md). All of a manager's sessions share it. A
 * session remembers the table that it sent last, and asks for the difference.
 */
import { isEqual } from '../../lib/equal.ts'
import {
  emptyShieldChange,
  type ShieldChange,
  type ShieldedHost,
  writeShieldedHost,
} from '../../proto/gen/dispatcher.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { CONTROL_PORT, RAFT_PORT } from '../../rules/swarm-ports.ts'
import { isHeldBack } from '../model/cluster-version.ts'
import { findRouting, getRoutingSpec } from '../model/routes/routes.ts'
import { type Change, changedId } from '../store/change.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { newEntrySum, TableVersions } from './table-digests.ts'

/** An immutable table. An entry that has not changed keeps its identity in the next one. */
export type ShieldTable = ReadonlyMap<string, ShieldedHost>

const FLOATING_ID = 'floating'
const NOTHING: ShieldTable = new Map()

export class ShieldBook {
  #table: ShieldTable | undefined
  /** The differences to `#table`. Most sessions ask for the same one. */
  #differences = new WeakMap<ShieldTable, ShieldChange>()
  readonly #sum = newEntrySum(writeShieldedHost)
  readonly #versions = new TableVersions((table: ShieldTable) => `${this.#sum(table.values())}`)

  constructor(view: View) {
    this.reset(view)
  }

  /** Undefined until the upgrade of a swarm with open ports has ended. */
  get table(): ShieldTable | undefined {
    return this.#table
  }

  reset(view: View): void {
    this.#update(view, [
      ...(this.#table?.keys() ?? []),
      ...[...view.nodes.list()].map(({ id }) => id),
    ])
  }

  /** Returns whether the table has changed. */
  apply(view: View, changes: readonly Change[]): boolean {
    const before = this.#table
    const nodeIds = changes.filter(({ table }) => table === 'nodes').map(changedId)
    if (changes.some(({ table }) => table === 'clusters' || table === 'routings')) this.reset(view)
    else if (
      before !== undefined &&
      nodeIds.some((id) => !isEqual(before.get(id), findHost(view, id)))
    )
      this.#update(view, nodeIds)
    return this.#table !== before
  }

  /** Returns the recent table that has this digest. */
  findVersion(digest: string | undefined): ShieldTable | undefined {
    return this.#versions.find(digest)
  }

  /** Returns the message for a node that has `sent`. */
  diff(sent: ShieldTable = NOTHING): ShieldChange {
    const wanted = this.#table
    if (wanted === undefined) return emptyShieldChange
    return this.#differences.getOrInsertComputed(sent, () => ({
      isOn: true,
      isPartial: sent !== NOTHING,
      digest: this.#versions.digestOf(wanted),
      hosts: [...wanted.values()].filter((host) => sent.get(host.id) !== host),
      removedIds: [...sent.keys()].filter((id) => !wanted.has(id)),
    }))
  }

  #update(view: View, nodeIds: readonly string[]): void {
    const before = this.#table
    if (isHeldBack(view, 'closed-ports')) {
      this.#table = undefined
      return
    }
    const table = new Map(before)
    const put = (id: string, host: ShieldedHost | undefined): void => {
      const known = before?.get(id)
      if (host === undefined) table.delete(id)
      else table.set(id, known !== undefined && isEqual(known, host) ? known : host)
    }
    table.delete(FLOATING_ID)
    for (const id of nodeIds) put(id, findHost(view, id))
    const address = isolate(
      'routings',
      findRouting(view)?.id ?? '',
      () => getRoutingSpec(view).floatingAddress,
    )
    if (address) {
      const ports = sortPorts([...table.values()].flatMap((host) => host.ports))
      put(FLOATING_ID, { id: FLOATING_ID, addresses: [address], ports })
    }
    if (before?.size === table.size && [...table].every(([id, host]) => before.get(id) === host))
      return
    this.#table = table
    this.#versions.add(table)
    this.#differences = new WeakMap()
  }
}

function findHost(view: View, id: string): ShieldedHost | undefined {
  const node = view.nodes.get(id)
  return node && isolate('nodes', id, () => toHost(node))
}

function toHost({ id, status, member, description }: Node): ShieldedHost {
  const members = [member?.addr, member?.raftAddr].map((each) => /^(.*):(\d+)$/.exec(each ?? ''))
  // A node that has just joined has reported no listeners yet.
  const { addresses = [], ports = [CONTROL_PORT, RAFT_PORT] } = description?.listeners ?? {}
  const known = [status?.addr, description?.dataPathAddr, ...members.map((each) => each?.[1])]
  return {
    id,
    addresses: [...new Set([...known.flatMap((each) => each || []), ...addresses])].sort(),
    ports: sortPorts([
      ...ports,
      description?.imagePort ?? 0,
      ...members.map((each) => Number(each?.[2] ?? 0)),
    ]),
  }
}

function sortPorts(ports: readonly number[]): readonly number[] {
  return [...new Set(ports)].filter((port) => port > 0).sort((a, b) => a - b)
}
