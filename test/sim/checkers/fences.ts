/**
 * Checks fenced tasks, which an agent must stop when it loses contact with the managers
 * (docs/disconnect.md). Rule D3 has two parts:
 * - While a fenced task's container runs, no other container of its slot may run. This does not
 *   apply if the host was unable to stop the container, for example because its daemon was dead.
 * - An agent must not stop a fenced task on its own while it has contact with the managers.
 *
 * The checker determines the time of the last contact by observing the agent's messages.
 */
import type { AgentMessage, SessionMessage } from '../../../proto/gen/dispatcher.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { slotOf } from './slots.ts'
import { isFenced } from './task-facts.ts'

/**
 * After a host recovers from a crash or stall, it has this long to carry out overdue container
 * stops. The limit is the stop grace period plus a margin.
 */
const STOP_MAX_MS = 15_000
/**
 * Clock drift is bounded: the slowest clock runs at least this fraction of the fastest clock's
 * speed.
 */
const RATE_MIN = 0.9

export type FencedHost = {
  readonly id: string
  /**
   * Whether the host can stop containers: its daemon is running and not stalled, and its runtime
   * responds.
   */
  readonly isAble: boolean
  readonly isCloned: boolean
  readonly running: readonly Task[]
}

/** The messages that one agent process has exchanged with its managers. */
type Contact = {
  readonly instance: string
  readonly sent: Map<number, number>
  isTold: boolean
  /**
   * The send time of the agent's latest acknowledged heartbeat, or else the session's start time.
   * Once the agent has its full task list, this value is copied to `lastMs`, the time of the last
   * contact.
   */
  pendingMs: number | undefined
  lastMs: number | undefined
}

type Process = { readonly id: string; readonly instance: string }

export class FenceChecker {
  /**
   * Maps each host to the time at which its daemon and runtime became responsive. A host is absent
   * from the map while either is down or stalled.
   */
  readonly #ableMs: Map<string, number> = new Map()
  /**
   * Tasks that the checker skips, because their agent might lack the data to stop them in time.
   * This can happen after `--force-new-cluster`, or if the agent's saved state was lost or rolled
   * back.
   */
  readonly #exempt: Set<string> = new Set()
  /** Tasks whose containers are running but that the managers do not know about. */
  readonly #forgotten: Set<string> = new Set()
  /** The agent processes whose hosts shut down. */
  readonly #shuttingDown: Set<string> = new Set()
  readonly #contacts: Map<string, Contact> = new Map()
  /**
   * The tasks that an agent began to stop because it lost contact with the managers, keyed as `node
   * task`. The agent finishes stopping them even if it regains contact.
   */
  readonly #stopped: Set<string> = new Set();

  /**
   * Checks that no newer task runs in the slot of a fenced task that is still running (rule D3 in
   * docs/contributing/invariants.md). A task is fenced if its agent must stop it after losing
   * contact with the managers.
   */
  *inspect(hosts: readonly FencedHost[], nowMs: number): Iterable<string> {
    const slots = new Map<string, { readonly host: FencedHost; readonly task: Task }[]>()
    for (const host of hosts) {
      if (!host.isAble) this.#ableMs.delete(host.id)
      else if (!this.#ableMs.has(host.id)) this.#ableMs.set(host.id, nowMs)
      for (const task of host.running.filter(({ id }) => !this.#forgotten.has(id)))
        slots.set(slotOf(task), [...(slots.get(slotOf(task)) ?? []), { host, task }])
    }
    for (const running of slots.values()) {
      const newest = Math.max(...running.map(({ task }) => task.createdClusterMs))
      for (const { host, task } of running.length > 1 ? running : []) {
        const isJudged = isFenced(task) && task.createdClusterMs < newest && !host.isCloned
        const ableMs = this.#ableMs.get(host.id) ?? nowMs
        if (isJudged && nowMs - ableMs > STOP_MAX_MS && !this.#exempt.has(task.id))
          yield `D3: slot ${slotOf(task)} runs twice, and ${task.id} on ${host.id} is fenced`
      }
    }
  }

  /**
   * Exempts the tasks in `running` from the rule that an agent must stop them after losing contact
   * with the managers. Call it after `--force-new-cluster`, or when an agent's saved state is lost
   * or rolled back. The agent might then lack the data to enforce the deadline.
   */
  exempt(running: readonly Task[]): void {
    for (const { id } of running) this.#exempt.add(id)
  }

  /**
   * Exempts the given tasks from the rule that two tasks of one slot must not overlap. Call it for
   * tasks that the managers have lost all record of, because the managers cannot make a new task
   * wait for those.
   */
  forget(running: readonly Task[]): void {
    for (const { id } of running) this.#forgotten.add(id)
  }

  /**
   * Records when the agent starts a session or sends a heartbeat. Other agent messages are ignored.
   */
  said(process: Process, body: AgentMessage['body'], nowMs: number): void {
    if (body?.kind === 'hello') {
      const before = this.#contacts.get(process.id)
      const lastMs = before?.instance === process.instance ? before.lastMs : undefined
      const { instance } = process
      this.#contacts.set(process.id, {
        instance,
        sent: new Map(),
        isTold: false,
        pendingMs: nowMs,
        lastMs,
      })
    }
    if (body?.kind === 'heartbeat')
      this.#contacts.get(process.id)?.sent.set(body.heartbeat.sequence, nowMs)
  }

  /** Records a message that the agent has received in an established session. */
  told({ id }: Process, body: SessionMessage['body']): void {
    const contact = this.#contacts.get(id)
    if (contact === undefined) return
    if (body?.kind === 'assignments' && body.assignments.full) contact.isTold = true
    if (body?.kind === 'heartbeatAck' && body.heartbeatAck.ready) {
      const sentMs = contact.sent.get(body.heartbeatAck.sequence) ?? 0
      contact.pendingMs = Math.max(contact.pendingMs ?? 0, sentMs)
    }
    if (contact.isTold && contact.pendingMs !== undefined)
      contact.lastMs = Math.max(contact.lastMs ?? 0, contact.pendingMs)
  }

  /** Allows this agent process to stop its fenced tasks, because its host shuts down. */
  shutsDown({ instance }: Process): void {
    this.#shuttingDown.add(instance)
  }

  /**
   * Returns whether a loss of contact with the managers justifies stopping the task. Only fenced
   * tasks qualify: their agent must stop them after a set time without contact.
   *
   * After an agent restart, the time of the last contact is unknown. Any fenced task then qualifies
   * until the agent reaches a manager.
   */
  stops(process: Process, task: Task, nowMs: number): boolean {
    if (!isFenced(task)) return false
    const key = `${process.id} ${task.id}`
    if (this.#isDue(process, task, nowMs)) this.#stopped.add(key)
    return this.#stopped.has(key)
  }

  #isDue({ id, instance }: Process, task: Task, nowMs: number): boolean {
    if (this.#shuttingDown.has(instance)) return true
    const contact = this.#contacts.get(id)
    if (contact?.instance !== instance || contact.lastMs === undefined) return true
    return nowMs - contact.lastMs >= (task.spec?.disconnect?.stopAfterMs ?? 0) * RATE_MIN
  }
}
