/**
 * Finds the password that opens a repository of volumes after its secret has got a new value, and
 * lets the new one open it too. No password is ever removed from a repository.
 */
import { refusal } from '../../../lib/errors.ts'
import { type Json, listAt } from '../../../lib/json/json.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import { parsePassword } from './credentials.ts'
import { hasCause } from './failures.ts'
import type { Repository } from './repository.ts'

/** restic gives up after 20 keys, and then opens the repository with none of the others. */
const KEYS_MAX = 15

/** Returns the access with the newest password that `probe` accepts, or else with the present one. */
export async function chooseAccess(
  access: BackupAccess,
  probe: (access: BackupAccess) => Promise<void>,
): Promise<BackupAccess> {
  if (access.formerPasswords.length === 0) return access
  const former = access.formerPasswords.map((password) => ({ ...access, password }))
  for (const each of [access, ...former]) {
    try {
      parsePassword(each.password)
    } catch {
      continue
    }
    try {
      await probe(each)
      return each
    } catch (error) {
      if (hasCause(error, 'missing')) break
      if (!hasCause(error, 'password')) throw error
    }
  }
  return access
}

/** Lets `password` open the repository too. */
export async function addPassword(repository: Repository, password: Uint8Array): Promise<void> {
  const answer = `${parsePassword(password)}\n`
  let count = 0
  const onJson = (keys: Json): void => {
    count = listAt(keys).length
  }
  await repository.runUnlocking(['key', 'list', '--json'], { onJson })
  if (count >= KEYS_MAX)
    throw refusal(
      `${repository.address} has ${count} passwords, and cannot get the new one: remove some with 'restic key remove'`,
      'resource-exhausted',
    )
  await repository.runUnlocking(['key', 'add'], { answer })
}
