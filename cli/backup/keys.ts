/**
 * Gets the keys of a destination of backups from a file, from the environment or from the user. They
 * never come from a flag, or from a pipe, which may carry the password for sudo.
 */
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { Flags, World } from '../command.ts'
import type { Prompt } from '../prompt.ts'
import { readBytes } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

const KEY_ID = 'AWS_ACCESS_KEY_ID'
const KEY = 'AWS_SECRET_ACCESS_KEY'
const TOKEN = 'AWS_SESSION_TOKEN'
const BYTES_MAX = 65_536

/** Returns the keys in base64. An empty text means that there are none, or that they stay. */
export type KeySource = (prompt: Prompt, say: (text: string) => void) => Promise<string>

/**
 * Throws at once if the keys cannot be had. Only a new `place` makes it look at the environment, or
 * the keys of a user's other work would replace those of the swarm.
 */
export function findKeySource(
  flags: Flags,
  { env, isStdinTty }: World,
  place: string | undefined = flags.text('backup-to'),
): KeySource {
  const path = flags.text('credentials-file')
  const kind = place === undefined ? undefined : findRepositoryKind(place)
  if (path !== undefined) {
    if (kind === 'folder') throw usageError('a folder has no keys: leave --credentials-file out')
    const bytes = readBytes(path, `--credentials-file ${path}`)
    if (bytes.length === 0 || bytes.length > BYTES_MAX)
      throw usageError(
        `--credentials-file ${path} is ${bytes.length === 0 ? 'empty' : 'too large'}`,
      )
    return async () => bytes.toString('base64')
  }
  if (kind === 'sftp')
    throw usageError(
      "SFTP needs --credentials-file, with a private key and the server's key: make it with '{ cat KEY; ssh-keyscan HOST; } >FILE'",
    )
  if (kind !== 's3') return async () => ''
  if (env[KEY_ID] && env[KEY])
    return async (_prompt, say) => {
      say(`the keys are those in ${KEY_ID} and ${KEY}`)
      if (env[TOKEN]) say(`WARNING: the backups will fail when ${TOKEN} expires`)
      const region = env['AWS_DEFAULT_REGION'] || env['AWS_REGION']
      const names = [KEY_ID, KEY, TOKEN].map((name) => [name, env[name]] as const)
      return encode([...names, ['AWS_DEFAULT_REGION', region]])
    }
  if (!isStdinTty)
    throw usageError(
      `there is no terminal to ask for the keys of ${place}: add --credentials-file, or set ${KEY_ID} and ${KEY}`,
    )
  return async (prompt) =>
    encode([
      [KEY_ID, await ask(prompt, `Access key ID for ${place}`)],
      [KEY, await ask(prompt, 'Secret access key')],
    ])
}

async function ask(prompt: Prompt, what: string): Promise<string> {
  const typed = (await prompt.askSecret(`${what} (not shown): `)).trim()
  if (typed === '') throw usageError('the key is empty')
  return typed
}

function encode(variables: readonly (readonly [string, string | undefined])[]): string {
  const lines = variables.flatMap(([name, value]) => (value ? [`${name}=${value.trim()}\n`] : []))
  return Buffer.from(lines.join('')).toString('base64')
}
