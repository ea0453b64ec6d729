/** Explains a download of files that ends early, for `task cp` and `volume look`. */
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'

/** A reply that has begun cannot carry an error any more, so only the daemon's log has the cause. */
export async function* explainBreak(
  download: (onBegin: () => void) => AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  let hasBegun = false
  try {
    yield* download(() => {
      hasBegun = true
    })
  } catch (cause) {
    if (!hasBegun || !isCode(cause, 'unavailable')) throw cause
    throw new SwarmError(
      'unavailable',
      `the download is incomplete: ${messageOf(cause)}\nif the daemon cannot send a file, such as one whose name is not UTF-8, its log names that file`,
      { cause },
    )
  }
}
