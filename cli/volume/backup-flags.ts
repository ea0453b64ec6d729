/** Reads the flags that say where a backup is stored, and how it gets a consistent copy. */
import { type Json, type JsonObject, parseJson, textAt } from '../../lib/json/json.ts'
import type { Flags } from '../command.ts'
import { usageError } from '../usage-error.ts'

/**
 * Returns `stored` with the changes that the flags ask for. `flag` names the repository. The result
 * is undefined if neither has a repository.
 */
export function readDestination(flags: Flags, flag: string, stored: Json): JsonObject | undefined {
  const repository = flags.text(flag) ?? textAt(stored, 'Repository')
  const password = flags.text('password-secret')
  const credentials = flags.text('credentials-secret')
  if (repository === '' && !flags.isGiven(flag)) {
    if (password === undefined && credentials === undefined) return undefined
    throw usageError(`a secret for backups needs a repository: add --${flag}`)
  }
  const secret = password ?? textAt(stored, 'PasswordSecret')
  if (secret === '') throw usageError('backups are encrypted: add --password-secret')
  // The keys for one server must not go to another one unasked.
  const isSame = repository === textAt(stored, 'Repository')
  return {
    Repository: repository,
    PasswordSecret: secret,
    CredentialsSecret: credentials ?? (isSame ? textAt(stored, 'CredentialsSecret') : ''),
  }
}

export type MethodFlags = {
  readonly command: string
  readonly service: string
  readonly stop: string
}

/** Returns `stored` with the method that the flags name. A new method replaces the other one. */
export function withMethod(stored: JsonObject, flags: Flags, names: MethodFlags): JsonObject {
  const [command, service] = [flags.text(names.command), flags.text(names.service)]
  const stop = flags.choice(names.stop)
  if (stop && command)
    throw usageError(`--${names.command} needs a running task: leave out --${names.stop}`)
  return {
    ...stored,
    ...((stop || command === '') && { Command: undefined, Service: undefined }),
    ...(command && { Command: parseCommand(command), Stop: undefined }),
    ...(service !== undefined && { Service: service }),
    ...(stop !== undefined && { Stop: stop }),
  }
}

/** As in a Dockerfile, a JSON list names a program and its arguments, and a shell runs all else. */
function parseCommand(text: string): readonly Json[] {
  const words = parseJson(text)
  return Array.isArray(words) && words.length > 0 ? words : ['/bin/sh', '-c', text]
}
