/**
 * OwnIdentity holds this node's current certificate, keys and cluster data. Each change is saved to
 * disk before the node uses it, so a crash never loses anything that the node has sent to others.
 * This class also renews the certificate and updates the trusted root certificates. `identity.ts`
 * defines the files.
 */

import type { Log } from '../../lib/log.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { isIssuedBy, readClaims } from '../io/certificate.ts'
import { isNoSpace } from '../io/disk-space.ts'
import type { MainLoop } from '../io/main-loop.ts'
import type { Signer } from '../io/signing.ts'
import { renewCertificate } from './certificate-requests.ts'
import {
  type Identity,
  loadIdentity,
  type NodeRecord,
  removeIdentity,
  saveIdentity,
  transportOf,
} from './identity.ts'
import type { KeyVault } from './key-vault.ts'

export type OwnIdentityOptions = {
  readonly stateDirectory: string
  readonly vault: KeyVault
  readonly signer: Signer
  readonly loop: Pick<MainLoop, 'now'>
  readonly log: Log
  /** Called after an identity is loaded or saved. */
  readonly onSaved: (claims: CertificateClaims) => void
  /**
   * Called when the certificate or the trusted roots change, so that new connections can use them.
   */
  readonly onRenewed: () => void
}

export class OwnIdentity {
  readonly #options: OwnIdentityOptions
  #present: Identity | undefined

  constructor(options: OwnIdentityOptions) {
    this.#options = options
  }

  /** The current identity, or undefined if the node is not in a cluster. */
  get present(): Identity | undefined {
    return this.#present
  }

  load(): Identity | undefined {
    const identity = loadIdentity(this.#options.vault)
    if (identity !== undefined) this.#use(identity)
    return identity
  }

  save(identity: Identity): void {
    saveIdentity(this.#options.vault, identity)
    this.#use(identity)
  }

  record(change: Partial<NodeRecord>): void {
    const identity = this.#present
    if (identity !== undefined)
      this.save({ ...identity, record: { ...identity.record, ...change } })
  }

  /**
   * Changes the node's record and saves it to disk. If the disk is full, the change applies only in
   * memory, so that the daemon can still start. Use this only for changes that the daemon would
   * detect again after a restart, such as a new IP address.
   */
  recordIfRoom(change: Partial<NodeRecord>): void {
    const identity = this.#present
    if (identity === undefined) return
    try {
      this.record(change)
    } catch (error) {
      if (!isNoSpace(error)) throw error
      this.#use({ ...identity, record: { ...identity.record, ...change } })
    }
  }

  /**
   * Drops the identity from memory. Call this before removing its files, or a later update would
   * recreate them.
   */
  forget(): void {
    this.#present = undefined
  }

  /** Removes all cluster files from this node, including its identity. */
  remove(): void {
    this.forget()
    removeIdentity(this.#options.stateDirectory)
    this.#options.vault.forget()
  }

  /**
   * Gets a new certificate from one of the given managers and saves it. The certificate carries the
   * node's current desired role.
   */
  async renew(
    identity: Identity,
    { managers, renewOwn }: Pick<Parameters<typeof renewCertificate>[0], 'managers' | 'renewOwn'>,
  ): Promise<void> {
    const { signer, loop, log, onRenewed } = this.#options
    const { keyPem, reply } = await renewCertificate({
      managers,
      identity: transportOf(identity),
      held: identity.claims,
      signer,
      wallMs: () => loop.now().wallMs,
      renewOwn,
    })
    const present = this.#present ?? identity
    // A manager announces each change of the roots only once. Roots that arrived during the renewal
    // are kept, because the reply can be older and still contain a retired root.
    const keepsRoots =
      present.rootPem !== identity.rootPem && isIssuedBy(reply.certificatePem, present.rootPem)
    this.save({
      ...present,
      keyPem,
      certificatePem: reply.certificatePem,
      rootPem: keepsRoots ? present.rootPem : reply.rootCertificatePem,
      claims: readClaims(reply.certificatePem),
    })
    log.info({ role: reply.role }, 'certificate renewed')
    onRenewed()
  }

  /**
   * Replaces the trusted root certificates. During a root rotation, `rootPem` contains both the old
   * and the new root.
   */
  trust(rootPem: string): void {
    const { log, onRenewed } = this.#options
    const identity = this.#present
    if (identity === undefined || rootPem === '' || rootPem === identity.rootPem) return
    if (!isIssuedBy(identity.certificatePem, rootPem)) {
      log.warn({}, 'ignored a root certificate that did not sign this node’s certificate')
      return
    }
    this.save({ ...identity, rootPem })
    onRenewed()
  }

  #use(identity: Identity): void {
    this.#present = identity
    this.#options.onSaved(identity.claims)
  }
}
