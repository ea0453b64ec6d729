/**
 * Reports the steps of several hosts on stderr, one line each. A long step is reported again from
 * time to time. With `--json`, stderr is kept for the error.
 */
import type { Flags, World } from '../command.ts'

const REMINDER_MS = 10_000

export class Progress {
  readonly #world: World
  readonly #isQuiet: boolean

  constructor(world: World, flags: Pick<Flags, 'has'>) {
    this.#world = world
    this.#isQuiet = flags.has('json')
  }

  say(host: string, text: string): void {
    if (!this.#isQuiet) this.#world.warn(`${host}: ${text}`)
  }

  /** Reports a step until `work` ends. `work` may describe how far it is. */
  async during<T>(
    host: string,
    step: string,
    work: (setDetail: (text: string) => void) => Promise<T>,
  ): Promise<T> {
    const sinceMs = this.#world.nowMs()
    let detail = ''
    this.say(host, step)
    const timer = setInterval(() => {
      const seconds = Math.round((this.#world.nowMs() - sinceMs) / 1_000)
      this.say(host, `still ${step} (${detail}${seconds} s)`)
    }, REMINDER_MS)
    try {
      return await work((text) => {
        detail = `${text}, `
      })
    } finally {
      clearInterval(timer)
    }
  }
}
