/** Saves a backup file that a daemon sends, with progress. Ctrl-C or a cut connection leaves none. */
import { messageOf } from '../../lib/errors.ts'
import type { Call } from '../client.ts'
import type { Invocation } from '../command.ts'
import { withProgress } from './progress.ts'
import { saveFile } from './save-file.ts'

export type Download = {
  readonly open: (call: Call) => AsyncIterable<Uint8Array>
  readonly path: string
}
export type Downloaded = { readonly headers: ReadonlyMap<string, string>; readonly bytes: number }

export async function download(
  given: Pick<Invocation, 'world' | 'flags'>,
  { open, path }: Download,
): Promise<Downloaded> {
  const stop = new AbortController()
  let headers: ReadonlyMap<string, string> | undefined
  let bytes = 0
  const onBegin = (begun: ReadonlyMap<string, string>): void => {
    headers = begun
  }
  async function* read(): AsyncGenerator<Uint8Array, void> {
    try {
      for await (const piece of open({ signal: stop.signal, onBegin })) {
        bytes += piece.length
        yield piece
      }
    } catch (error) {
      if (stop.signal.aborted) throw new Error('the backup was cancelled, and no file was written')
      if (headers === undefined) throw error
      throw new Error(
        `the backup broke off, and no file was written. Try again, or see the daemon's log: ${messageOf(error)}`,
      )
    }
  }
  const getTotal = (): number => Number(headers?.get('content-length'))
  const release = given.world.onInterrupt(() => stop.abort())
  await saveFile(path, withProgress(given, read(), { verb: 'Saving', getTotal })).finally(release)
  return { headers: headers ?? new Map(), bytes }
}
