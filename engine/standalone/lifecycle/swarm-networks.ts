/**
 * The rules for the addresses of `docker run` containers on swarm networks. To request an address,
 * this node lists the container in its node description, which it sends to the managers. The
 * container waits until the managers assign the address. The address stays reserved for as long as
 * the description lists the container.
 */

import { assert } from '../../../lib/assert.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { emptyNodeDescription } from '../../../proto/gen/objects.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import {
  isOnSwarm,
  listAttachments,
  withAddresses,
  withJoinedNetworks,
  withoutAddresses,
} from '../model/attachments.ts'
import { withLiveLinks } from '../model/links.ts'
import { type Entry, getOptions, getStatus, hasProcess } from './entry.ts'
import { act, call, inTurn, type Plan, type Step, until } from './job.ts'
import type { Table } from './table.ts'

/**
 * How long a container waits for the managers to assign its address on a swarm network. Docker has
 * the same timeout.
 */
const JOIN_MS = 20_000
const POLL_MS = 20

/**
 * Throws a SwarmError if the managers would reject this container's network attachments. The node
 * sends them as part of its node description. One invalid attachment would get the whole
 * description rejected, and the node could then run no tasks.
 */
export function checkAttachments(table: Table, container: StandaloneContainer): void {
  const others = [...table.attachments].flatMap(([id, own]) => (id === container.id ? [] : own))
  const attachments = [...others, ...listAttachments(container)]
  try {
    table.options.checkDescription({ ...emptyNodeDescription, attachments })
  } catch (cause) {
    if (!(cause instanceof SwarmError)) throw cause
    const message = `container ${container.name} cannot be on a network of the swarm: ${cause.message}`
    throw new SwarmError('invalid-argument', message, { cause })
  }
}

/** Asks the managers for the container's addresses, and puts them into its draft. */
export function join(table: Table, entry: Entry): Plan {
  const draft = entry.draft ?? entry.container
  if (!isOnSwarm(draft)) return []
  checkAttachments(table, draft)
  table.setAttachments(entry.id, listAttachments(draft))
  const networks = listAttachments(draft).map(({ network }) => network)
  const deadlineMs = table.now.nowMs + JOIN_MS
  const lookingUp: Step = call({ kind: 'find-addresses', id: entry.id, networks }, (result) => {
    assert(result.kind === 'addresses', 'a lookup has a result')
    const network = networks.find((_, at) => result.found[at] === undefined)
    if (network === undefined) {
      entry.draft = withAddresses(
        draft,
        result.found.flatMap((address) => address ?? []),
      )
      return []
    }
    if (!table.attachments.has(entry.id) || (entry.isEnding && !hasProcess(entry)))
      throw new SwarmError(
        'unavailable',
        `the container left network ${network} before it got an address`,
      )
    if (table.now.nowMs > deadlineMs)
      throw new SwarmError(
        'unavailable',
        `could not attach to network ${network}: no manager assigned an address. Is the network attachable, and can this node reach a manager?`,
      )
    return [until(() => false, table.now.nowMs + POLL_MS), lookingUp]
  })
  return [lookingUp]
}

/** Reports the current name and networks of a container that has addresses to the managers. */
export function hold(table: Table, entry: Entry): void {
  if (hasProcess(entry) || table.attachments.has(entry.id))
    table.setAttachments(entry.id, listAttachments(entry.container))
}

/** Gives up the container's addresses, unless it runs or its policy will start it again. */
export function leaveIfDown(table: Table, entry: Entry): void {
  if (hasProcess(entry) || getStatus(entry).state === 'restarting') return
  table.setAttachments(entry.id, [])
  if (isOnSwarm(entry.container)) table.change(entry, withoutAddresses(entry.container))
}

/**
 * Detaches the container from its swarm networks, and only then releases its addresses, because the
 * managers may reassign them immediately.
 */
export function unlink(table: Table, entry: Entry): Plan {
  if (!isOnSwarm(entry.container)) return []
  table.change(entry, withoutAddresses(entry.container))
  const task = withJoinedNetworks(withLiveLinks(entry.container, table.list()))
  const detaching = call({ kind: 'connect', task, options: getOptions(entry) })
  return [
    table.orWarn(entry.id, 'container still has a link to the swarm', detaching),
    act(() => table.setAttachments(entry.id, [])),
  ]
}

export function leaveSwarm(table: Table): Plan {
  // The addresses are released before the turn, because that ends a wait for the managers.
  return table
    .listEntries()
    .flatMap((entry) => [
      act(() => table.setAttachments(entry.id, [])),
      inTurn(entry, () => (hasProcess(entry) ? unlink(table, entry) : [])),
    ])
}
