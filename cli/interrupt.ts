/** Lets Ctrl-C end a command that prints a stream, such as `logs --follow`, without an error. */
import type { World } from './command.ts'

/** Runs `work` with a signal that Ctrl-C aborts. Errors after that point are ignored. */
export async function untilInterrupted(
  world: World,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const stop = new AbortController()
  const release = world.onInterrupt(() => stop.abort())
  try {
    await work(stop.signal)
  } catch (error) {
    if (!stop.signal.aborted) throw error
  } finally {
    release()
  }
}
