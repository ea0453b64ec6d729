/** `tsswarm backup create` downloads a backup that a manager makes and encrypts. */
import { formatBytes } from '../../lib/amount.ts'
import { messageOf } from '../../lib/errors.ts'
import { listAt, parseJson, textAt } from '../../lib/json/json.ts'
import { MISSING_IMAGES_HEADER } from '../../rules/backup-file.ts'
import type { Invocation } from '../command.ts'
import { Prompt } from '../prompt.ts'
import { readNewPassword, toPasswordHeader } from './password.ts'
import { withProgress } from './progress.ts'
import { saveFile } from './save-file.ts'

export async function createBackup(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const [path = ''] = args
  const password = await readNewPassword(world, new Prompt(world))
  const stop = new AbortController()
  let headers: ReadonlyMap<string, string> | undefined
  const getTotal = (): number => Number(headers?.get('content-length'))
  async function* download(): AsyncGenerator<Uint8Array, void> {
    try {
      yield* client.stream('/tsswarm/v1/backup', {
        method: 'POST',
        headers: toPasswordHeader(password),
        signal: stop.signal,
        onBegin: (begun) => {
          headers = begun
        },
      })
    } catch (error) {
      if (stop.signal.aborted) throw new Error('the backup was cancelled, and no file was written')
      if (headers === undefined) throw error
      throw new Error(
        `the backup broke off, and no file was written. Try again, or see the manager's log: ${messageOf(error)}`,
      )
    }
  }
  const release = world.onInterrupt(() => stop.abort())
  await saveFile(path, withProgress(given, download(), { verb: 'Saving', getTotal })).finally(
    release,
  )
  const encoded = headers?.get(MISSING_IMAGES_HEADER.toLowerCase()) ?? ''
  const missing = listAt(parseJson(Buffer.from(encoded, 'base64').toString()))
  world.print(
    flags.has('json')
      ? JSON.stringify({ File: path, Size: getTotal(), MissingImages: missing })
      : `Saved the swarm in ${path} (${formatBytes(getTotal())}). Volumes have backups of their own.`,
  )
  if (missing.length > 0)
    throw new Error(
      [
        'the backup lacks images that no registry has. Start their nodes or build them again, and repeat the backup:',
        ...missing.map((image) => `  ${textAt(image, 'Name')} (${textAt(image, 'Reason')})`),
      ].join('\n'),
    )
}
