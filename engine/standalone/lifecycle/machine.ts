/**
 * The pure state machine for this node's `docker run` containers. It takes an input and the time,
 * and returns the effects that `engine/standalone/standalone-containers.ts` carries out.
 *
 * A request, an exit or a due restart becomes a job (`job.ts`). After each input, the machine
 * advances all jobs as far as they can go. Jobs take turns to change a container. A job that waits
 * for an exit has no turn, so a `docker kill` can overtake a slow `docker stop`.
 */

import { defined } from '../../../lib/assert.ts'
import type { Attachment } from '../../../proto/gen/objects.ts'
import {
  emptyStandaloneContainer,
  type StandaloneContainer,
} from '../../../proto/gen/standalone.ts'
import type { Now } from '../../runtime/health.ts'
import type { Exit } from '../../runtime/runtime.ts'
import type { Entry } from './entry.ts'
import {
  findProbeMs,
  finishProbe,
  probeIfDue,
  stopChecks,
  withLatestChecks,
} from './health-checks.ts'
import { act, advance, finishCall, inTurn, type Job, type Plan } from './job.ts'
import type { Effect, Input, Request } from './messages.ts'
import { removeNetwork } from './networks.ts'
import { recover } from './recovery.ts'
import { autoRemove } from './removal.ts'
import { planRequest } from './requests.ts'
import { create, reserve } from './settings.ts'
import { restartIfDue } from './start.ts'
import { noteExit, noteOomKill } from './stop.ts'
import { leaveSwarm } from './swarm-networks.ts'
import { type MachineOptions, Table } from './table.ts'

export class ContainerMachine {
  readonly #table: Table
  /**
   * The exits that arrive before the `recover` request. They are applied after it, because its list
   * of containers can be older and would mark an exited container as running.
   */
  #earlyExits: Exit[] | undefined = []

  constructor(options: MachineOptions) {
    this.#table = new Table(options)
  }

  step(input: Input, now: Now): readonly Effect[] {
    const table = this.#table
    table.now = now
    this.#accept(input)
    // A job's progress can end the wait of any other job.
    for (let hasMoved = true; hasMoved;) {
      hasMoved = false
      for (const job of table.jobs.values()) {
        while (advance(job, now.nowMs, table.effects)) hasMoved = true
        if (job.plan.length === 0) this.#finish(job)
      }
    }
    return table.effects.splice(0)
  }

  /** Returns when the machine needs its next `tick`, on the monotonic clock, or else Infinity. */
  findDueMs(): number {
    const { jobs, entries, isClosed } = this.#table
    let dueMs = Number.POSITIVE_INFINITY
    for (const { plan } of jobs.values())
      if (plan[0]?.kind === 'until') dueMs = Math.min(dueMs, plan[0].untilMs)
    for (const entry of isClosed ? [] : entries.values())
      dueMs = Math.min(dueMs, entry.restartMs ?? dueMs, findProbeMs(entry) ?? dueMs)
    return dueMs
  }

  get(id: string): StandaloneContainer {
    return this.#table.get(id).container
  }

  list(): readonly StandaloneContainer[] {
    return this.#table.list()
  }

  /** Returns the containers as clients see them. */
  listShown(): readonly StandaloneContainer[] {
    return this.#table.listEntries().map(withLatestChecks)
  }

  /** Returns all containers that have a name and addresses, including those being created. */
  listPlanned(): readonly StandaloneContainer[] {
    return this.#table.listPlanned()
  }

  listAttachments(): readonly Attachment[] {
    return [...this.#table.attachments.values()].flat()
  }

  #accept(input: Input): void {
    const table = this.#table
    switch (input.kind) {
      case 'request':
        try {
          this.#admit(input.number, input.request)
        } catch (error) {
          table.effects.push({ kind: 'refused', number: input.number, error })
        }
        break
      case 'request-closed':
        table.find(input.id)?.readers.delete(input.number)
        for (const job of table.jobs.values())
          if (job.number === input.number) table.jobs.delete(job.id)
        break
      case 'call-done':
        finishCall(defined(table.jobs.get(input.job), 'a call has a job'), input.result)
        break
      case 'probe-done':
        finishProbe(table, input)
        break
      case 'exited':
        if (this.#earlyExits === undefined) this.#noteExit(input.exit)
        else this.#earlyExits.push(input.exit)
        break
      case 'oom-killed': {
        const entry = table.find(input.id)
        if (entry !== undefined && !table.isClosed)
          table.addJob('oom', entry, [inTurn(entry, () => noteOomKill(table, entry, input.atMs))])
        break
      }
      case 'tick':
        for (const entry of table.isClosed ? [] : table.entries.values()) {
          restartIfDue(table, entry)
          probeIfDue(table, entry)
        }
        break
      case 'close':
        table.isClosed = true
        for (const entry of table.entries.values()) stopChecks(table, entry)
        break
      default:
        input satisfies never
    }
  }

  #admit(number: number, request: Request): void {
    const table = this.#table
    const add = (plan: Plan, entry?: Entry): void => table.addJob(request.kind, entry, plan, number)
    if (request.kind === 'recover') {
      add(recover(table, request.found))
      for (const exit of this.#earlyExits ?? []) this.#noteExit(exit)
      this.#earlyExits = undefined
    } else if (request.kind === 'create') {
      const entry = reserve(table, request.container, request.endpoints)
      add(create(table, entry), entry)
    } else if (request.kind === 'remove-network') add(removeNetwork(table, request.networkId))
    else if (request.kind === 'leave-swarm') add(leaveSwarm(table))
    else {
      const entry = table.get(request.id)
      if (request.kind === 'attach') entry.readers.add(number)
      add(planRequest(table, entry, request), entry)
    }
  }

  #noteExit(exit: Exit): void {
    const table = this.#table
    const entry = table.find(exit.taskId)
    if (entry === undefined || table.isClosed) return
    const handling = inTurn(entry, () => noteExit(table, entry, exit))
    table.addJob('exit', entry, [handling, act(() => autoRemove(table, entry))])
  }

  #finish({ id, number, entry, isChanged, failure }: Job): void {
    const { jobs, effects, options } = this.#table
    jobs.delete(id)
    const container = entry?.container ?? emptyStandaloneContainer
    if (failure === undefined) {
      if (number !== undefined)
        effects.push({ kind: 'answered', number, answer: { isChanged, container } })
    } else if (number !== undefined) effects.push({ kind: 'refused', number, error: failure.error })
    else options.log.error({ container: container.id, ...failure }, 'work on a container failed')
  }
}
