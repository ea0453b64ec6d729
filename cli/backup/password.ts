/** Gets the password of a backup file from the environment or from the user, never from a flag. */
import { BACKUP_PASSWORD_HEADER, checkNewPassword } from '../../rules/data/backup-file.ts'
import type { World } from '../command.ts'
import type { Prompt } from '../prompt.ts'
import { usageError } from '../usage-error.ts'

const VARIABLE = 'TSSWARM_BACKUP_PASSWORD'

export async function readPassword(world: World, prompt: Prompt): Promise<string> {
  const given = world.env[VARIABLE] ?? ''
  if (given !== '') return given
  if (!world.isStdinTty)
    throw usageError(`there is no terminal to ask for the backup's password: set ${VARIABLE}`)
  const typed = await prompt.askSecret('Password of the backup: ')
  if (typed === '') throw usageError('the password is empty')
  return typed
}

/** A typed password is asked for twice, because a slip would make the backup useless. */
export async function readNewPassword(world: World, prompt: Prompt): Promise<string> {
  const password = await readPassword(world, prompt)
  checkNewPassword(Buffer.from(password))
  if (!world.env[VARIABLE] && (await prompt.askSecret('Repeat the password: ')) !== password)
    throw usageError('the passwords differ')
  return password
}

export function toPasswordHeader(password: string): Readonly<Record<string, string>> {
  return { [BACKUP_PASSWORD_HEADER]: Buffer.from(password).toString('base64') }
}
