/**
 * Turns the certificates of routes into HAProxy's files. A file is named after a digest of its
 * contents and hosts. A renewal therefore adds a new file before it removes the old one.
 */
import type { RouterCertificate } from '../../proto/gen/routes.ts'
import { digestVersion } from '../network/nft-table.ts'
import { isPlainHost } from './route-plan.ts'
import { splitList } from './syntax.ts'

export const CERTIFICATE_LIST = 'certificates.list'
/** The certificate for the hosts that have none. It is the first in the list. */
export const FALLBACK_FILE = 'fallback.pem'

/** This keeps a line of the list short enough for a runtime command. */
const HOSTS_MAX = 20
const BLOCK = /-----BEGIN ([A-Z ]+)-----([A-Za-z\d+/=\s]+)-----END \1-----/g

export type CertificateFile = {
  readonly name: string
  readonly hosts: readonly string[]
  readonly pem: string
}

const planned: WeakMap<RouterCertificate, readonly CertificateFile[]> = new WeakMap()

export function planCertificates(all: Iterable<RouterCertificate>): readonly CertificateFile[] {
  return [...all].flatMap((certificate) => {
    return planned.getOrInsertComputed(certificate, () => listFiles(certificate))
  })
}

/** Returns the contents of the list. `folder` is the way from HAProxy's directory to the files. */
export function formatCertificateList(files: readonly CertificateFile[], folder = ''): string {
  const lines = [`${FALLBACK_FILE} fallback.invalid`, ...files.map(formatListEntry)]
  return lines.map((line) => `${folder}${line}\n`).join('')
}

/** Some clients leave the final dot of a name in their handshake. */
export function formatListEntry({ name, hosts }: CertificateFile): string {
  return [name, ...hosts.flatMap((host) => [host, `${host}.`])].join(' ')
}

function listFiles({ chainPem, keyPem, hosts }: RouterCertificate): readonly CertificateFile[] {
  // Only the blocks are kept. In a runtime command, text after an empty line would be a command.
  const pem = [...`${chainPem}\n${keyPem}`.matchAll(BLOCK)]
    .map(([, kind, body = '']) => {
      const lines = body.replace(/\s/g, '').replace(/.{1,64}/g, '$&\n')
      return `-----BEGIN ${kind}-----\n${lines}-----END ${kind}-----\n`
    })
    .join('')
  return splitList(hosts.filter(isPlainHost), HOSTS_MAX).map((some) => ({
    name: `${digestVersion(`${some.join()} ${pem}`)}.pem`,
    hosts: some,
    pem,
  }))
}
