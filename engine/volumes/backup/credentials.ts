/**
 * Reads the secrets of a backup's destination (docs/backup-repositories.md) in the forms in which people save
 * them. An error never quotes a secret, because any line could be part of a key.
 */
import { refusal } from '../../../lib/errors.ts'
import { decodeCharacters, decodeText } from '../../../lib/text-file.ts'

const CREDENTIALS = 'the secret with the credentials'
const SECRET_BYTES_MAX = 65_536
/** restic would look for keys elsewhere on the node and its network if one of these were missing. */
const S3_REQUIRED = ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']
const S3_REGION = 'AWS_DEFAULT_REGION'
const S3_NAMES = [...S3_REQUIRED, 'AWS_SESSION_TOKEN', S3_REGION]
const S3_LINE = /^(?:export\s+)?(\w+)\s*=(?:\s*(?:"([^"]*)"|'([^']*)'|([^\s"']+)))?(?:\s+#.*)?$/
const CURLY_QUOTE = /[\u2018-\u201F\u00AB\u00BB]/
const PRIVATE_KEY = /^-----BEGIN ([A-Z ]*PRIVATE KEY)-----$.*?^-----END \1-----$/ms
const HOST_KEY =
  /^((?:@cert-authority\s+)?[^\s@]\S*\s+)?((?:ssh|ecdsa)-\S+\s+AAAA[\w+/]+=*)(?:\s|$)/
/** An OpenSSH key names its cipher after this mark. */
const WITHOUT_CIPHER = 'openssh-key-v1\0\0\0\0\x04none'

export type SshCredentials = {
  readonly privateKey: string
  /** The server's keys, in the format of the file `known_hosts`. */
  readonly knownHosts: string
}

/** Returns the password as `restic --password-file` reads it, without white space around it. */
export function parsePassword(bytes: Uint8Array): string {
  const name = 'the secret with the password'
  const password = decodeCharacters(checkSize(bytes, name), name).trim()
  if (password === '') throw refusal(`${name} is missing or empty`)
  return password
}

/** Returns restic's variables for S3. The secret is an env file, or one profile of `aws configure`. */
export function parseS3Credentials(bytes: Uint8Array): Readonly<Record<string, string>> {
  const variables = new Map<string, string>()
  for (const [at, line] of readLines(bytes).entries()) {
    if (/^(?:$|[#;]|\[.*\]$)/.test(line)) continue
    const [, written = '', double, single, plain = ''] = S3_LINE.exec(line) ?? []
    if (CURLY_QUOTE.test(plain))
      throw refusal(`${CREDENTIALS}: line ${at + 1} has curly quotes: remove them`)
    const name = written.toUpperCase().replace(/^(?:AWS_)?REGION$/, S3_REGION)
    const value = double ?? single ?? plain
    if (!S3_NAMES.includes(name))
      throw refusal(
        `${CREDENTIALS}: line ${at + 1} must be NAME=value, with one of the names ${S3_NAMES.join(', ')}`,
      )
    if ((variables.get(name) ?? value) !== value)
      throw refusal(`${CREDENTIALS} has two values for ${name}: keep one`)
    variables.set(name, value)
  }
  const missing = S3_REQUIRED.find((name) => !variables.get(name))
  if (missing !== undefined) throw refusal(`${CREDENTIALS} needs a line ${missing}=…`)
  return Object.fromEntries(variables)
}

/** Reads a private key and the server's public keys, in any order. */
export function parseSshCredentials(bytes: Uint8Array): SshCredentials {
  const text = readLines(bytes).join('\n')
  const [privateKey, label] = PRIVATE_KEY.exec(text) ?? []
  if (privateKey === undefined)
    throw refusal(
      text.includes('PuTTY-User-Key-File')
        ? `${CREDENTIALS} has a key of PuTTY: export it as an OpenSSH key`
        : `${CREDENTIALS} needs a private key, from its BEGIN line to its END line: a login with a password is not supported`,
    )
  const body = Buffer.from(privateKey.split('\n').slice(1, -1).join(''), 'base64')
  const isOpen = label === 'OPENSSH PRIVATE KEY' && body.includes(WITHOUT_CIPHER)
  if (!isOpen && /^-----BEGIN (?:OPENSSH|ENCRYPTED) |^Proc-Type: .*ENCRYPTED/m.test(privateKey))
    throw refusal(`the private key has a passphrase: remove it with 'ssh-keygen -p -N "" -f FILE'`)
  const others = text.replace(privateKey, (key) => key.replace(/.+/g, '')).split('\n')
  const hostKeys = others.flatMap((line, at) => {
    if (line === '' || line.startsWith('#')) return []
    const [, hosts = '* ', key] = HOST_KEY.exec(line) ?? []
    if (key !== undefined) return [`${hosts}${key}\n`]
    throw refusal(
      `${CREDENTIALS}: line ${at + 1} is neither the private key nor a key of the server`,
    )
  })
  if (hostKeys.length === 0)
    throw refusal(`${CREDENTIALS} needs the server's key too: add the output of 'ssh-keyscan HOST'`)
  return { privateKey: `${privateKey}\n`, knownHosts: hostKeys.join('') }
}

function readLines(bytes: Uint8Array): readonly string[] {
  // Files that were joined can each have a byte-order mark, which `trim` removes too.
  const lines = decodeText(checkSize(bytes, CREDENTIALS), CREDENTIALS).split('\n')
  return lines.map((line) => line.trim())
}

function checkSize(bytes: Uint8Array, name: string): Uint8Array {
  if (bytes.length === 0) throw refusal(`${name} is missing or empty`)
  if (bytes.length > SECRET_BYTES_MAX) throw refusal(`${name} exceeds ${SECRET_BYTES_MAX} bytes`)
  return bytes
}
