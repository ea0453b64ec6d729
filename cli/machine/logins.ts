/** Keeps the logins of one command, so that it logs in to each host only once. */
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { formatSshAddress, parseSshAddress, type SshAddress } from '../ssh/address.ts'
import { Login, nameOf } from './login.ts'
import type { Progress } from './progress.ts'
import { listNodes } from './remote-daemon.ts'

export class Logins {
  readonly #world: World
  readonly #progress: Progress
  readonly #attempts = new Map<string, Promise<Login>>()

  constructor(world: World, progress: Progress) {
    this.#world = world
    this.#progress = progress
  }

  /** Returns the login to a host. Await it before the next one, or the questions of `ssh` mix. */
  open(address: SshAddress): Promise<Login> {
    const key = formatSshAddress(address)
    return this.#attempts.getOrInsertComputed(key, () => {
      const say = (line: string): void => this.#progress.say(nameOf(address), line)
      say('logging in')
      return Login.open(address, this.#world.env, say)
    })
  }

  /** Returns the first of a context's managers that answers, and the nodes of its swarm. */
  async openManager(
    context: string,
    addresses: readonly string[],
  ): Promise<{ readonly manager: Login; readonly nodes: readonly Json[] }> {
    const failures: string[] = []
    for (const address of addresses.filter((each) => each.startsWith('ssh://')))
      try {
        const manager = await this.open(parseSshAddress(address))
        return { manager, nodes: await listNodes(manager) }
      } catch (error) {
        failures.push(messageOf(error))
      }
    const summary = `no manager of the context "${context}" answers over SSH. If its swarm is gone, run 'tsswarm context rm ${context}'`
    throw new SwarmError('unavailable', [...failures, summary].join('\n'))
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#attempts.values()].map(async (each) => (await each).close()))
  }
}
