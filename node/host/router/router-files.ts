/**
 * Writes HAProxy's files into the router's directory, and lets HAProxy check them first. The
 * directory is in memory, and only root can read it. The files are always complete and current,
 * because the keeper starts HAProxy from them after a crash.
 */
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  CERTIFICATE_LIST,
  type CertificateFile,
  FALLBACK_FILE,
  formatCertificateList,
} from '../../../engine/router/certificates.ts'
import { JAIL } from '../../../engine/router/config.ts'
import { CONFIG_FILE, LISTENERS } from '../../../engine/router/process.ts'
import { lazyApiSigner } from '../../io/lazy-signer.ts'
import type { KeeperClient } from '../../keeper/client/keeper-client.ts'

const CHECKED = 'check'

type Written = { readonly pieces: readonly string[]; readonly encoded: readonly Buffer[] }

export class RouterFiles {
  readonly #directory: string
  readonly #keeper: Pick<KeeperClient, 'run'>
  readonly #written = new Map<string, Written>()
  /** The certificates that the directory has, and no others. */
  #listed: readonly CertificateFile[] | undefined

  constructor(directory: string, keeper: Pick<KeeperClient, 'run'>) {
    this.#directory = directory
    this.#keeper = keeper
  }

  /** Creates the directory, with the certificate for the hosts that have none. */
  async open(): Promise<void> {
    if (existsSync(join(this.#directory, FALLBACK_FILE))) return
    this.#written.clear()
    this.#listed = undefined
    for (const name of [JAIL, CHECKED])
      mkdirSync(join(this.#directory, name), { recursive: true, mode: 0o700 })
    const nowMs = Date.now()
    const { certificatePem, keyPem } = await lazyApiSigner.issue(
      {
        usage: 'server',
        commonName: 'tsswarm has no certificate for this host',
        hosts: ['fallback.invalid'],
        nowMs,
        notAfterMs: undefined,
      },
      await lazyApiSigner.createCa(nowMs),
    )
    this.#write(FALLBACK_FILE, `${certificatePem.trimEnd()}\n${keyPem}`)
  }

  /** Returns HAProxy's output if it refuses these files. */
  async check(
    files: ReadonlyMap<string, string>,
    certificates: readonly CertificateFile[],
  ): Promise<string | undefined> {
    for (const { name, pem } of certificates) this.#write(name, pem)
    this.#write(join(CHECKED, CERTIFICATE_LIST), formatCertificateList(certificates, '../'))
    for (const [name, text] of files) this.#write(join(CHECKED, name), text)
    const { exitCode, stdout, stderr } = await this.#keeper.run([
      ...['env', `${LISTENERS.http}=:1`, `${LISTENERS.https}=:2`],
      ...['haproxy', '-c', '-C', join(this.#directory, CHECKED), '-f', CONFIG_FILE],
    ])
    return exitCode === 0 ? undefined : `${stderr}${stdout}`
  }

  write(files: ReadonlyMap<string, readonly string[]>): void {
    for (const [name, pieces] of files) this.#writePieces(name, pieces)
  }

  /** Lists these certificates for HAProxy, and removes all others. */
  writeCertificates(certificates: readonly CertificateFile[]): void {
    if (certificates === this.#listed) return
    this.#listed = undefined
    for (const { name, pem } of certificates) this.#write(name, pem)
    this.#write(CERTIFICATE_LIST, formatCertificateList(certificates))
    const kept = new Set([FALLBACK_FILE, ...certificates.map(({ name }) => name)])
    for (const name of readdirSync(this.#directory)) {
      if (!name.endsWith('.pem') || kept.has(name)) continue
      rmSync(join(this.#directory, name))
      this.#written.delete(name)
    }
    this.#listed = certificates
  }

  #write(name: string, text: string): void {
    this.#writePieces(name, [text])
  }

  #writePieces(name: string, pieces: readonly string[]): void {
    const last = this.#written.get(name)
    const isKept = (piece: string, at: number): boolean => last?.pieces[at] === piece
    if (last?.pieces.length === pieces.length && pieces.every(isKept)) return
    const encoded = pieces.map(
      (piece, at) => (isKept(piece, at) ? last?.encoded[at] : undefined) ?? Buffer.from(piece),
    )
    const path = join(this.#directory, name)
    writeFileSync(`${path}.new`, Buffer.concat(encoded), { mode: 0o600 })
    renameSync(`${path}.new`, path)
    this.#written.set(name, { pieces, encoded })
  }
}
