/**
 * Runs host commands (`ip`, `nft`, `conntrack`, …) on behalf of the daemon, which is slow to fork
 * because it uses a lot of memory. At most 16 commands run concurrently. Commands with the same
 * `key` run one at a time, in arrival order. A command fails if its output is too long or too many
 * commands are queued.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { CommandRequest, CommandResult } from './protocol.ts'
import { Shell } from './shell.ts'

const RUNNING_MAX = 16
const WAITING_MAX = 10_000

type Waiting = {
  readonly request: CommandRequest
  readonly resolve: (result: CommandResult) => void
  readonly reject: (error: SwarmError) => void
}

export class CommandRunner {
  readonly #waiting: Waiting[] = []
  readonly #busyKeys: Set<string> = new Set()
  /**
   * The pool of idle `sh` processes for running commands. A new one is started only if the pool is
   * empty.
   */
  readonly #idle: Shell[] = []

  /**
   * Runs the command and returns its result. Throws a SwarmError:
   * - `not-found` if the program does not exist
   * - `deadline-exceeded` if the command was killed after `timeoutMs`
   * - `resource-exhausted` if more than 10,000 commands are queued or the output exceeds 4 MiB
   */
  run(request: CommandRequest): Promise<CommandResult> {
    if (this.#waiting.length >= WAITING_MAX) {
      return Promise.reject(
        new SwarmError('resource-exhausted', `${WAITING_MAX} commands are already waiting`, {
          retriable: true,
        }),
      )
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ request, resolve, reject })
      this.#startNext()
    })
  }

  #startNext(): void {
    while (this.#busyKeys.size < RUNNING_MAX) {
      const at = this.#waiting.findIndex(({ request }) => !this.#busyKeys.has(request.key))
      const [next] = at < 0 ? [] : this.#waiting.splice(at, 1)
      if (next === undefined) return
      const { key } = next.request
      this.#busyKeys.add(key)
      const shell = this.#takeShell()
      void shell
        .run(next.request)
        .then(next.resolve, next.reject)
        .finally(() => {
          if (!shell.isGone) this.#idle.push(shell)
          this.#busyKeys.delete(key)
          this.#startNext()
        })
    }
  }

  #takeShell(): Shell {
    for (let shell = this.#idle.pop(); shell !== undefined; shell = this.#idle.pop())
      if (!shell.isGone) return shell
    return new Shell()
  }
}
