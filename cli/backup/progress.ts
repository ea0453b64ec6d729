/** Reports on stderr how far the transfer of a backup is. With `--json`, stderr stays empty. */
import { formatBytes } from '../../lib/amount.ts'
import type { Invocation } from '../command.ts'

const FIRST_REPORT_MS = 1_000
const REPORT_MS = 5_000

/** Passes the bytes on. `getTotal` may learn the size only with the first piece, or never. */
export async function* withProgress(
  { world, flags }: Pick<Invocation, 'world' | 'flags'>,
  pieces: AsyncIterable<Uint8Array>,
  { verb, getTotal }: { readonly verb: string; readonly getTotal: () => number },
): AsyncGenerator<Uint8Array, void> {
  let bytes = 0
  let nextMs = world.nowMs() + FIRST_REPORT_MS
  for await (const piece of pieces) {
    bytes += piece.length
    if (world.nowMs() >= nextMs && !flags.has('json')) {
      const total = getTotal() > 0 ? ` of ${formatBytes(getTotal())}` : ''
      world.warn(`${verb}: ${formatBytes(bytes)}${total}`)
      nextMs = world.nowMs() + REPORT_MS
    }
    yield piece
  }
}
