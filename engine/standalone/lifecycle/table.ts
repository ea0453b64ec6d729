/**
 * Table is the state of the machine in `machine.ts`: the containers, the jobs in progress, and the
 * effects that the current input has caused. The rules change a record only through `change`, so
 * every change is saved.
 */

import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { Attachment, Network, NodeDescription } from '../../../proto/gen/objects.ts'
import type { StandaloneContainer, StandaloneStatus } from '../../../proto/gen/standalone.ts'
import type { Now } from '../../runtime/health.ts'
import { type Entry, getStatus, newMissing } from './entry.ts'
import { attempt, type Job, type Plan, type Step } from './job.ts'
import type { Effect } from './messages.ts'

export type MachineOptions = {
  /** Returns this node's local networks, without any I/O. */
  readonly listNetworks: () => readonly Network[]
  /** Throws a SwarmError for a node description that the managers would reject. */
  readonly checkDescription: (description: NodeDescription) => void
  readonly log: Log
}

export class Table {
  readonly options: MachineOptions
  readonly entries: Map<string, Entry> = new Map()
  /** Stand-ins for running containers whose record is damaged. They keep their addresses. */
  readonly unreadable: StandaloneContainer[] = []
  /** The swarm networks on which each container asks the managers for an address. */
  readonly attachments: Map<string, readonly Attachment[]> = new Map()
  readonly jobs: Map<number, Job> = new Map()
  readonly effects: Effect[] = []
  now: Now = { nowMs: 0, wallMs: 0 }
  isClosed = false
  #lastId = 0

  constructor(options: MachineOptions) {
    this.options = options
  }

  newId(): number {
    this.#lastId += 1
    return this.#lastId
  }

  find(id: string): Entry | undefined {
    const entry = this.entries.get(id)
    return entry?.presence === 'listed' ? entry : undefined
  }

  get(id: string): Entry {
    const entry = this.find(id)
    if (entry === undefined) throw newMissing(id)
    return entry
  }

  listEntries(): readonly Entry[] {
    return [...this.entries.values()].filter(({ presence }) => presence === 'listed')
  }

  list(): readonly StandaloneContainer[] {
    return this.listEntries().map(({ container }) => container)
  }

  /**
   * Returns all containers as they will be after the jobs in progress. For example, a container
   * that is being created appears with its future name and addresses.
   */
  listPlanned(): readonly StandaloneContainer[] {
    const planned = [...this.entries.values()].map(({ draft, container }) => draft ?? container)
    return [...planned, ...this.unreadable]
  }

  findNetwork(id: string): Network | undefined {
    return this.options.listNetworks().find((network) => network.id === id)
  }

  getNetwork(id: string): Network {
    const network = this.findNetwork(id)
    if (network === undefined) throw new SwarmError('not-found', `network ${id} not found`)
    return network
  }

  addJob(purpose: Job['purpose'], entry: Entry | undefined, plan: Plan, number?: number): void {
    const id = this.newId()
    this.jobs.set(id, { id, purpose, entry, number, plan, isChanged: true, failure: undefined })
  }

  /** Whether a job with one of these purposes is in progress for the container. */
  hasJob(entry: Entry, ...purposes: readonly Job['purpose'][]): boolean {
    return [...this.jobs.values()].some(
      (job) => job.entry === entry && purposes.includes(job.purpose),
    )
  }

  isBeingRemoved(entry: Entry): boolean {
    return this.hasJob(entry, 'remove', 'auto-remove')
  }

  change(entry: Entry, container: StandaloneContainer): void {
    entry.container = container
    if (!entry.isErased) this.effects.push({ kind: 'save', container })
  }

  changeStatus(entry: Entry, change: Partial<StandaloneStatus>): void {
    this.change(entry, { ...entry.container, status: { ...getStatus(entry), ...change } })
  }

  /** Replaces the container's record after a turn's calls. Its status may have changed meanwhile. */
  commit(entry: Entry, container: StandaloneContainer): void {
    entry.draft = undefined
    this.change(entry, { ...container, status: getStatus(entry) })
  }

  forget(entry: Entry): void {
    entry.presence = 'removed'
    this.entries.delete(entry.id)
  }

  setAttachments(id: string, wanted: readonly Attachment[]): void {
    if (isEqual(wanted, this.attachments.get(id) ?? [])) return
    if (wanted.length === 0) this.attachments.delete(id)
    else this.attachments.set(id, wanted)
    this.effects.push({ kind: 'attachments-changed' })
  }

  emit(
    { container }: Entry,
    action: string,
    attributes: Readonly<Record<string, string>> = {},
  ): void {
    const { wallMs } = this.now
    this.effects.push({ kind: 'event', event: { action, container, attributes, wallMs } })
  }

  /** Returns a step that runs `step`, and only logs `message` if it fails. */
  orWarn(container: string | undefined, message: string, step: Step): Step {
    return attempt([step], (error) => {
      this.options.log.warn({ container, error }, message)
      return []
    })
  }
}
