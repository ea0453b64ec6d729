/**
 * Checks an archive that the user has given against the `SHA256SUMS` beside it, and that list
 * against its signature. `deploy/release.ts` writes both.
 *
 * Only a trusted signature verifies an archive, because whoever changes an archive can also change
 * the list or delete the signature.
 */
import { spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { findConfigFolder } from '../context/store.ts'
import { usageError } from '../usage-error.ts'

export const SUMS_FILE = 'SHA256SUMS'
export const SIGNATURE_FILE = 'SHA256SUMS.sig'
/** This file lists the trusted keys in the format of OpenSSH's allowed signers. */
export const SIGNERS_FILE = 'release-signers'
/** The namespace keeps a signature that the key has made for another purpose from counting. */
export const SIGNATURE_NAMESPACE = 'tsswarm-release'
/** The keys that the maintainer has given to this program, if the file exists. */
export const OWN_SIGNERS: string = join(import.meta.dirname, '..', '..', 'deploy', SIGNERS_FILE)

const SIGNER_LINE = /^(?:[\w@.-]+,)*(?:tsswarm|\*)[, \t].*\bAAAA/m

/** Matches `SUM  NAME`, `SUM *NAME` and `SHA256 (NAME) = SUM`. */
const SUM_LINE = /^(?:([\da-f]+)\s+\*?)?(.*?)(?: = ([\da-f]+))?$/i

type Env = Readonly<Record<string, string | undefined>>

export type Trust = {
  readonly env: Env
  readonly allowsUnsigned: boolean
  /** Gets one line for each archive, which says how far it was checked. */
  readonly say: (text: string) => void
}

/** Returns the SHA-256 of `packed`, the content of `path`. Throws a usage error if a check fails. */
export function verifyArchive(path: string, packed: Uint8Array, trust: Trust): string {
  const [list, signature] = [join(dirname(path), SUMS_FILE), join(dirname(path), SIGNATURE_FILE)]
  const sums = existsSync(list) ? readFileSync(list) : Buffer.alloc(0)
  const wanted = findChecksum(sums, list, basename(path))
  const sha256 = hash('sha256', packed)
  if (wanted !== undefined && wanted !== sha256)
    throw usageError(`${path} does not have the checksum in ${list}: fetch both files again`)
  const signers = listSigners(trust.env)
  const isSigned = wanted !== undefined && existsSync(signature)
  if (signers.length > 0 && isSigned) {
    if (!signers.some((file) => isSignedBy(file, sums, signature, trust.env))) {
      const unusable = signers.find((file) => !SIGNER_LINE.test(readFileSync(file, 'utf8')))
      throw usageError(
        unusable === undefined
          ? `${list} is not signed by a key in ${signers.join(' or ')}: fetch the release again, and do not install this copy`
          : `${unusable} has no line of the form "tsswarm ssh-ed25519 KEY": save the key that way, as UTF-8 without a byte order mark`,
      )
    }
    trust.say(`${path} has the right checksum and a trusted signature`)
  } else if (!trust.allowsUnsigned) {
    const lack = isSigned
      ? `cannot be verified, because no key is trusted: save the release's key in ${join(findConfigFolder(trust.env) ?? '', SIGNERS_FILE)}`
      : `is not signed: put the ${SUMS_FILE} and ${SIGNATURE_FILE} of its release beside it, and keep its name`
    throw usageError(`${path} ${lack}. If you trust its source without that, add --allow-unsigned`)
  } else if (wanted === undefined)
    trust.say(`${path} is not checked, because no ${SUMS_FILE} beside it lists it`)
  else {
    const lack = isSigned ? 'no key is trusted, so its signature is not checked' : 'it is unsigned'
    trust.say(`${path} has the right checksum, but ${lack}`)
  }
  return sha256
}

/** Reads both formats of `sha256sum`. A line that names the file without a whole checksum is refused. */
function findChecksum(sums: Buffer, list: string, name: string): string | undefined {
  const isWide = sums[0] === 0xff && sums[1] === 0xfe
  for (const line of new TextDecoder(isWide ? 'utf-16le' : 'utf-8').decode(sums).split(/[\r\n]+/)) {
    const [, before, listed = '', after] = SUM_LINE.exec(line.trim()) ?? []
    if (basename(listed.replace(/^SHA256 \((.*)\)$/, '$1')) !== name) continue
    const checksum = [before, after].find((word) => word?.length === 64)
    if (checksum === undefined)
      throw usageError(`${list} lists ${name} without a SHA-256 checksum: fetch that file again`)
    return checksum.toLowerCase()
  }
  return undefined
}

/** Tells whether a key in the file `signers` has made the file `signature` for this data. */
export function isSignedBy(
  signers: string,
  data: Uint8Array,
  signature: string,
  env: Env,
): boolean {
  const args = ['-f', signers, '-I', 'tsswarm', '-n', SIGNATURE_NAMESPACE, '-s', signature]
  const { status } = spawnSync('ssh-keygen', ['-Y', 'verify', ...args], { input: data, env })
  if (typeof status !== 'number')
    throw usageError(`ssh-keygen cannot run to check ${signature}: install OpenSSH 8.1 or later`)
  return status === 0
}

function listSigners(env: Env): readonly string[] {
  const folder = findConfigFolder(env)
  return [OWN_SIGNERS, ...(folder ? [join(folder, SIGNERS_FILE)] : [])].filter(existsSync)
}
