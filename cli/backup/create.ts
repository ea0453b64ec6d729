/** `tsswarm backup create` downloads a backup that a manager makes and encrypts. */
import { formatBytes } from '../../lib/amount.ts'
import type { MissingImage } from '../../rules/api/backups.ts'
import { MISSING_IMAGES_HEADER } from '../../rules/data/backup-file.ts'
import type { Invocation } from '../command.ts'
import { Prompt } from '../prompt.ts'
import { download } from './download.ts'
import { readNewPassword, toPasswordHeader } from './password.ts'

export async function createBackup(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const [path = ''] = args
  const password = await readNewPassword(world, new Prompt(world))
  const { headers, bytes } = await download(given, {
    open: (call) =>
      given.client.askForBytes(
        'POST /backup/create',
        {},
        { ...call, headers: toPasswordHeader(password) },
      ),
    path,
  })
  const encoded = headers.get(MISSING_IMAGES_HEADER.toLowerCase()) ?? ''
  const missing: readonly MissingImage[] = JSON.parse(
    Buffer.from(encoded, 'base64').toString() || '[]',
  )
  world.print(
    flags.has('json')
      ? JSON.stringify({ File: path, Size: bytes, MissingImages: missing })
      : `Saved the swarm in ${path} (${formatBytes(bytes)}). Volumes have backups of their own.`,
  )
  if (missing.length > 0)
    throw new Error(
      [
        'the backup lacks images that no registry has. Start their nodes or build them again, and repeat the backup:',
        ...missing.map((image) => `  ${image.Name} (${image.Reason})`),
      ].join('\n'),
    )
}
