/**
 * Reads the secret with which git logs in (docs/deploy-from-git.md). An error never
 * quotes the secret.
 */
import { refusal } from '../../lib/errors.ts'
import { listTrustedAuthorities } from '../../lib/io/trusted-authorities.ts'
import { decodeText } from '../../lib/text-file.ts'

const NAME = 'the secret with the credentials'
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g
/** Most Git servers identify a token by itself, but they want some user name beside it. */
const TOKEN_USER = 'x-access-token'
const LOGIN = /^(?:([^\s:\p{C}]+):)?([^\s\p{C}]+)$/u

export type HttpsCredentials = {
  readonly login: { readonly user: string; readonly token: string } | undefined
  /** The certificates of the server's CA, in PEM format. Empty if the host's own list applies. */
  readonly authorities: string
}

/** Returns the certificates in a secret, and its other text with the same line numbers. */
export function splitAuthorities(bytes: Uint8Array = new Uint8Array()): {
  readonly authorities: string
  readonly rest: string
} {
  const text = decodeText(bytes, NAME)
  return {
    authorities: (text.match(CERTIFICATE) ?? []).map((each) => `${each}\n`).join(''),
    rest: text.replace(CERTIFICATE, (each) => each.replace(/.+/g, '')),
  }
}

/** Returns credentials for another server. They have only the CAs of the secret and of the host. */
export function withoutLogin(bytes: Uint8Array | undefined): Uint8Array | undefined {
  const { authorities } = splitAuthorities(bytes)
  if (authorities === '') return undefined
  return Buffer.from(authorities + listTrustedAuthorities().join('\n'))
}

/** Reads a line `TOKEN` or `USER:TOKEN`, and certificates. Either may be absent. */
export function parseHttpsCredentials(bytes: Uint8Array, url = ''): HttpsCredentials {
  const { authorities, rest: text } = splitAuthorities(bytes)
  const rest = text.trim()
  if (rest === '' && authorities !== '') return { login: undefined, authorities }
  const isBitbucket = URL.parse(url)?.hostname === 'bitbucket.org'
  const [, user = isBitbucket ? 'x-token-auth' : TOKEN_USER, token] = LOGIN.exec(rest) ?? []
  if (token !== undefined) return { login: { user, token }, authorities }
  throw refusal(
    rest.includes('PRIVATE KEY')
      ? `${NAME} holds a private key, but the repository has an HTTPS address: use its SSH address, or a token`
      : `${NAME} must have one line, TOKEN or USER:TOKEN, apart from certificates`,
  )
}
