/**
 * Finds the cause of a failure in what restic or ssh printed. Exit codes do not help: before version
 * 0.17, restic exits with 1 for every cause.
 */
import { type Code, SwarmError } from '../../../lib/errors.ts'

const DETAIL_LENGTH_MAX = 300
const CHECK_FAILED = /repository contains errors/
const SILENCE = /connection (?:refused|reset|lost)|timed out|timeout|no route to host/i

export type Cause =
  | 'password'
  | 'too-new'
  | 'damaged'
  | 'locked'
  | 'node-full'
  | 'full'
  | 'sftp-failure'
  | 'host-key'
  | 'refused-key'
  | 'no-sftp'
  | 's3-keys'
  | 'clock'
  | 'bucket'
  | 'tls'
  | 'denied'
  | 'not-a-folder'
  | 'missing'
  | 'unreachable'

type Rule = readonly [cause: Cause, sign: RegExp, code: Code, message: string]

/** The first rule that matches a line wins. `REPOSITORY` stands for the repository's address. */
const RULES: readonly Rule[] = [
  [
    'password',
    /wrong password or no key found/,
    'permission-denied',
    'the password of REPOSITORY is wrong: use the one with which the first backup there was made',
  ],
  [
    'too-new',
    /unsupported repository version/,
    'failed-precondition',
    'a newer restic has created REPOSITORY: upgrade restic on this node, or use another node',
  ],
  [
    'damaged',
    /ciphertext verification failed|nonce is invalid|config file has zero size/,
    'data-loss',
    "REPOSITORY is damaged: examine it with 'restic check'",
  ],
  [
    'damaged',
    CHECK_FAILED,
    'data-loss',
    "REPOSITORY has lost data: run 'restic rebuild-index', make a new backup, and remove the backups that 'restic check' still faults",
  ],
  [
    'locked',
    /repository is already locked/,
    'unavailable',
    'REPOSITORY is locked by another program: try again later; the lock of a dead node expires after 30 minutes',
  ],
  [
    'node-full',
    /restic-temp-pack-.{0,500}no space left/,
    'resource-exhausted',
    "the disk of this node's state directory is full, and restic needs about 100 MB there: free some space",
  ],
  [
    'full',
    /no space left|quota exceeded|storage backend has reached|insufficient storage/i,
    'resource-exhausted',
    'there is no space left for REPOSITORY: free some space; the earlier backups are unharmed',
  ],
  [
    'sftp-failure',
    /SSH_FX_FAILURE/,
    'resource-exhausted',
    'the server of REPOSITORY could not store a file: check its free space and the quota of the user',
  ],
  [
    'host-key',
    /host key verification failed/i,
    'permission-denied',
    "the server of REPOSITORY has a key that is not in the secret with the credentials: if you trust it, add the output of 'ssh-keyscan [-p PORT] HOST'",
  ],
  [
    'refused-key',
    /permission denied \(|too many authentication failures/i,
    'permission-denied',
    "the server of REPOSITORY refused the private key: check the user, and add the public key to the user's authorized_keys",
  ],
  [
    'no-sftp',
    /subsystem request failed/,
    'failed-precondition',
    'the server of REPOSITORY offers no SFTP: turn it on there',
  ],
  [
    's3-keys',
    /signature we calculated|access key id you provided|InvalidAccessKeyId|SignatureDoesNotMatch|token has expired|access denied|403 forbidden/i,
    'permission-denied',
    'the server of REPOSITORY refused the S3 keys: check the keys and their rights',
  ],
  [
    'clock',
    /difference between the request time/,
    'failed-precondition',
    "the server of REPOSITORY has another time than this node: set the node's clock",
  ],
  [
    'bucket',
    /specified bucket does not exist|NoSuchBucket/i,
    'not-found',
    'the bucket of REPOSITORY does not exist: create it, or correct its name',
  ],
  [
    'tls',
    /x509: |HTTP response to HTTPS client|tls: first record/,
    'failed-precondition',
    "the server of REPOSITORY has no certificate that this node trusts: add its authority to the node's certificates, or write s3:http://… if it has no TLS",
  ],
  [
    'denied',
    /permission denied|read-only file system|operation not permitted/i,
    'permission-denied',
    'REPOSITORY cannot be read or written: check its rights, and how it is mounted',
  ],
  [
    'not-a-folder',
    /not a directory/,
    'failed-precondition',
    'a part of REPOSITORY is a file: correct the path',
  ],
  [
    'missing',
    /unable to open config file: .{0,1000}(?:no such file|file does not exist|key does not exist)/i,
    'not-found',
    'there is no repository at REPOSITORY: check the address, and for a folder also the node',
  ],
  [
    'unreachable',
    /connection (?:refused|reset|closed|lost)|timed out|timeout|no route to host|unreachable|no such host|could not resolve|dial tcp|ssh command exited|file already closed|broken pipe|: EOF$/i,
    'unavailable',
    'the server of REPOSITORY cannot be reached: check its address, and the network of this node',
  ],
]

/** Returns the cause that one of the lines shows. */
export function findCause(lines: readonly string[]): Cause | undefined {
  return findRule(lines)?.[0]
}

/** Returns whether `error` came from `newFailure` and has one of the causes. */
export function hasCause(error: unknown, ...causes: readonly Cause[]): boolean {
  return error instanceof SwarmError && causes.some((cause) => cause === error.facts['cause'])
}

/** Returns the error for a program that failed. It ends with the program's own words. */
export function newFailure(repository: string, lines: readonly string[]): SwarmError {
  const rule = findRule(lines)
  if (rule === undefined) {
    const line = lines.find((each) => each.includes('Fatal: ')) ?? lines.at(-1) ?? 'it was killed'
    return new SwarmError('unknown', `${repository} cannot be used: ${toDetail(line)}`)
  }
  const [cause, sign, code, message] = rule
  const detail = toDetail(lines.find((line) => sign.test(line)) ?? '')
  const text = `${message.replace('REPOSITORY', () => repository)} (${detail})`
  return new SwarmError(code, text, { facts: { cause } })
}

export function toDetail(line: string): string {
  return line
    .replace(/^Fatal: |^.* returned error, retrying after \S+ /, '')
    .replace(/\p{Cc}+/gu, ' ')
    .trim()
    .slice(0, DETAIL_LENGTH_MAX)
}

function findRule(lines: readonly string[]): Rule | undefined {
  // `restic check` also counts the files that a silent server did not send as errors.
  const isSilent = lines.some((line) => SILENCE.test(line))
  const telling = isSilent ? lines.filter((line) => !CHECK_FAILED.test(line)) : lines
  return RULES.find(([, sign]) => telling.some((line) => sign.test(line)))
}
