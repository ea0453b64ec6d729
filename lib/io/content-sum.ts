/** Computes the short sums by which a client and a node compare files. */
import { createHash } from 'node:crypto'

export type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

export class ContentSum {
  readonly #hash = createHash('sha256')

  /** Yields the pieces, and adds them to the sum. */
  async *pass(pieces: Pieces): AsyncGenerator<Uint8Array> {
    for await (const piece of pieces) {
      this.#hash.update(piece)
      yield piece
    }
  }

  end(): string {
    return this.#hash.digest('hex').slice(0, 32)
  }
}

export async function sumContents(pieces: Pieces): Promise<string> {
  const sum = new ContentSum()
  for await (const _piece of sum.pass(pieces));
  return sum.end()
}

export async function sumLink(target: string): Promise<string> {
  return `link.${await sumContents([Buffer.from(target)])}`
}
