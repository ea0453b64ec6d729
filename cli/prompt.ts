/** Reads the user's answers from stdin, one line each. `confirm.ts` asks questions for yes or no. */
import { SwarmError } from '../lib/errors.ts'
import { decodeLeniently } from '../lib/text-file.ts'
import { changeWorld, type World } from './command.ts'

const LINE_END = /\r\n?|\n/
const CTRL_C = '\x03'
const CTRL_D = '\x04'

export class Prompt {
  readonly #world: World
  /** All answers share one iterator, because the end of a loop over stdin would close it. */
  readonly #input: AsyncIterator<Uint8Array | string>
  readonly #chunks: Buffer[] = []
  #answered = 0

  constructor(world: World) {
    this.#world = world
    this.#input = world.stdin[Symbol.asyncIterator]()
  }

  /** Returns the next line. The question is shown only on a terminal. */
  async ask(question: string): Promise<string> {
    if (this.#world.isStdinTty) this.#world.write(question)
    const index = this.#answered++
    for (;;) {
      const lines = decodeLeniently(Buffer.concat(this.#chunks)).split(LINE_END)
      const line = lines[index] ?? ''
      if (line.includes(CTRL_C) || line.includes(CTRL_D))
        throw new SwarmError('cancelled', 'no answer was given')
      if (lines.length > index + 1) return line
      const next = await this.#input.next()
      if (next.done) return line
      // Enter is CR in a hidden answer and LF in another. The two must not merge into one line end.
      const isSplit = this.#world.isStdinTty && this.#chunks.at(-1)?.at(-1) === 0x0d
      this.#chunks.push(Buffer.from(isSplit ? '\n' : ''), Buffer.from(next.value))
    }
  }

  /** Like `ask`, but a terminal does not show the typed characters. */
  async askSecret(question: string): Promise<string> {
    const restore = this.#world.terminal?.makeRaw()
    try {
      return applyBackspaces(await this.ask(question))
    } finally {
      restore?.()
      if (this.#world.isStdinTty) this.#world.print('')
    }
  }
}

/** The output may go to a file or a pipe. The question must still be seen, and the answer hidden. */
export function withPromptOnStderr(world: World): World {
  if (world.terminal !== undefined || !world.isStdinTty) return world
  const makeRaw = (): (() => void) => {
    process.stdin.setRawMode(true)
    return () => void process.stdin.setRawMode(false)
  }
  return changeWorld(world, {
    terminal: { makeRaw, size: () => ({ width: 80, height: 24 }), onResize: () => () => undefined },
    write: (text) => void world.writeBytes('stderr', Buffer.from(text)),
    print: world.warn,
  })
}

/** A terminal in raw mode passes backspaces on instead of processing them. */
function applyBackspaces(line: string): string {
  const kept: string[] = []
  for (const letter of line) {
    if (letter === '\x7f' || letter === '\b') kept.pop()
    else kept.push(letter)
  }
  return kept.join('')
}
