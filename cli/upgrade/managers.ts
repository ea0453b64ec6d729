/** Reads the swarm during an upgrade or a rolling reboot, through whichever manager answers. */
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, listAt } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { formatProblems, type Problem } from '../machine/checks.ts'
import type { Login } from '../machine/login.ts'
import { askDaemon } from '../machine/remote-daemon.ts'
import type { Swarm } from './fences.ts'
import { judgeSwarm, type Plan } from './plan.ts'

const POLL_MS = 500
const POLL_MAX_MS = 10_000
const HEALTHY_WAIT_MS = 60_000
const ANSWER_WAIT_MS = 60_000

export class Managers {
  readonly #world: World
  #logins: readonly Login[]

  constructor(logins: readonly Login[], world: World) {
    this.#logins = [...new Set(logins)]
    this.#world = world
  }

  get(path: string, last?: Login): Promise<Json> {
    return this.ask((login) => askDaemon(login, path), last)
  }

  /** Asks one manager after the other, and `last` only if no other one answers. */
  async ask<T>(call: (login: Login) => Promise<T>, last?: Login): Promise<T> {
    const failures: string[] = []
    for (const login of this.#logins.toSorted((a, b) => Number(a === last) - Number(b === last)))
      try {
        return await call(login)
      } catch (error) {
        failures.push(messageOf(error))
        this.#logins = [...this.#logins.filter((each) => each !== login), login]
      }
    throw new SwarmError('unavailable', failures.join('\n'))
  }

  async readSwarm(nodes: readonly Json[]): Promise<Swarm> {
    const filters = encodeURIComponent(JSON.stringify({ 'desired-state': ['running'] }))
    const services = listAt(await this.get('/services'))
    return { nodes, services, tasks: listAt(await this.get(`/tasks?filters=${filters}`)) }
  }

  /** Returns the nodes once one of them may be restarted. Throws if that does not happen soon. */
  awaitHealthy(plan: Plan): Promise<readonly Json[]> {
    return this.awaitNodes((nodes) => judgeSwarm(nodes, plan), HEALTHY_WAIT_MS)
  }

  /** Returns the nodes once they have no problem. Throws the last ones after `waitMs`. */
  awaitNodes(
    judge: (nodes: readonly Json[]) => readonly Problem[],
    waitMs: number,
  ): Promise<readonly Json[]> {
    return this.#retry(waitMs, async () => {
      const nodes = listAt(await this.get('/nodes'))
      const problems = judge(nodes)
      if (problems.length === 0) return nodes
      throw new SwarmError('failed-precondition', formatProblems(problems))
    })
  }

  /** Repeats `ask` for up to a minute, because a busy manager may not answer. Use it only to read. */
  awaitAnswer<T>(read: (login: Login) => Promise<T>): Promise<T> {
    return this.#retry(ANSWER_WAIT_MS, () => this.ask(read))
  }

  async #retry<T>(waitMs: number, attempt: () => Promise<T>): Promise<T> {
    const untilMs = this.#world.nowMs() + waitMs
    for (;;) {
      try {
        return await attempt()
      } catch (error) {
        if (this.#world.nowMs() >= untilMs) throw error
      }
      await pause(this.#world)
    }
  }
}

/**
 * Waits between two looks at a host or at the swarm. `lookMs` is the time that the host needed for
 * the last look. A slow host gets longer pauses, so that its daemon has the processor.
 */
export function pause(world: World, lookMs = 0): Promise<void> {
  const pauseMs = Math.min(Math.max(POLL_MS, 2 * lookMs), POLL_MAX_MS)
  return world.sleep(pauseMs, new AbortController().signal)
}
