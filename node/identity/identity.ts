/**
 * Stores a node's identity in `STATE/identity/`: its private key and certificate, its trusted root
 * certificate, and the data it needs to find its cluster after a restart. Each file has mode 0600
 * and is replaced atomically (write, sync, rename). The identity is valid only if `node.json`
 * exists, so that file is written last and removed first. The key and certificate share a file, so
 * they still match after a crash during renewal. `own-identity.ts` renews the certificate.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { removeFileSafely, writeFileSafely } from '../../lib/io/safe-file.ts'
import { Fields } from '../../lib/json/json-fields.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { isIssuedBy, isKeyOf, readClaims } from '../io/certificate.ts'
import { LOG_FOLDER, SET_ASIDE_PREFIX } from '../io/log-folder.ts'
import { IDENTITY_FOLDER, type KeyVault } from './key-vault.ts'

export type Identity = {
  readonly keyPem: string
  readonly certificatePem: string
  readonly rootPem: string
  readonly claims: CertificateClaims
  readonly record: NodeRecord
}

/** The data, apart from keys and certificates, that a node needs after a restart. */
export type NodeRecord = {
  /**
   * The Raft id of the member that the log in `raft/` belongs to, or 0 if this node has no Raft
   * log.
   */
  readonly raftId: number
  /**
   * The epoch (generation number) of the Raft group that this node last belonged to. Each
   * `force-new-cluster` replaces the group and increments the epoch.
   */
  readonly epoch: number
  /**
   * Running `force-new-cluster` on another manager starts a new Raft group without this manager.
   * This field is the new group's epoch (generation number), or 0. If it is nonzero, this manager
   * must not use its Raft log.
   */
  readonly shutOutBy: number
  readonly listenAddr: string
  readonly raftListenAddr: string
  readonly advertiseAddr: string
  /**
   * The network interface that has the advertised address. If the interface gets another address,
   * the node advertises that address instead. Empty if no interface had the advertised address.
   */
  readonly advertiseLink: string
  /**
   * The configured `advertise-addr` value that `init` or `join` overrode. The override ends if the
   * user changes the configured value. Records from version 0.1.0 lack this field.
   */
  readonly overriddenSetting?: string
  /**
   * The IP address where other nodes send overlay network traffic. If empty, they use the source
   * address of this node's connection to the managers.
   */
  readonly dataPathAddr: string
  /** The managers' addresses for control traffic, as `host:port`. */
  readonly managers: readonly string[]
}

/**
 * The file in the state directory that records how much of this manager's Raft log is known to be
 * durable (`manager/wal/mark.ts`).
 */
export const LOG_MARK = 'identity/log.mark'

/**
 * The epoch (generation number) of a new cluster's Raft group. Each `force-new-cluster` replaces
 * the group and increments the epoch.
 */
export const EPOCH_FIRST = 1

/** The folder in the state directory with a manager's usage history. */
export const USAGE_FOLDER = 'usage'

const RECORD_FILE = 'node.json'
const REMEDY =
  'restore the folder, or remove it and join again (on a manager: remove the node from the cluster first)'

/**
 * Whether this state directory contains a node identity. This works even if the node's secrets are
 * locked.
 */
export function hasIdentity({ folder }: KeyVault): boolean {
  return existsSync(join(folder, RECORD_FILE))
}

/**
 * Loads the identity from this state directory. Returns undefined if the node is not in a cluster.
 */
export function loadIdentity(vault: KeyVault): Identity | undefined {
  const { folder } = vault
  if (!hasIdentity(vault)) return undefined
  const pair = vault.read('node.pem')
  if (pair === undefined) throw newDataLoss(folder, 'node.pem')
  const { keyPem, certificatePem } = splitPair(new TextDecoder().decode(pair), folder)
  const rootPem = read(folder, 'root.crt')
  if (!isKeyOf(keyPem, certificatePem))
    throw new SwarmError(
      'data-loss',
      `the key and the certificate in ${folder}/node.pem do not match: ${REMEDY}`,
    )
  if (!isIssuedBy(certificatePem, rootPem))
    throw new SwarmError(
      'data-loss',
      `${folder}/node.pem was not issued by root.crt in the same folder: ${REMEDY}`,
    )
  return {
    keyPem,
    certificatePem,
    rootPem,
    claims: readClaims(certificatePem),
    record: parseRecord(read(folder, RECORD_FILE), folder),
  }
}

/** Saves the identity durably. After a crash, either the old or the new identity is on disk. */
export function saveIdentity(vault: KeyVault, identity: Identity): void {
  const { folder } = vault
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  writeFileSafely(join(folder, 'root.crt'), identity.rootPem)
  vault.write('node.pem', Buffer.from(`${identity.certificatePem.trim()}\n${identity.keyPem}`))
  writeFileSafely(join(folder, RECORD_FILE), `${JSON.stringify(identity.record, undefined, 2)}\n`)
}

/**
 * Removes the keys, Raft logs, usage history and task state of the node's former cluster. Also
 * finishes an interrupted removal.
 */
export function removeIdentity(stateDirectory: string): void {
  // Remove the file that holds the Raft id before removing the Raft log. If a crash left the id
  // without the log, the manager would forget its vote and could vote twice in one term.
  removeFileSafely(join(stateDirectory, IDENTITY_FOLDER, RECORD_FILE))
  // Also remove the old Raft logs that were set aside. Their encryption key is removed too, so they
  // would be unreadable.
  for (const name of existsSync(stateDirectory) ? readdirSync(stateDirectory) : [])
    if (name === LOG_FOLDER || name === USAGE_FOLDER || name.startsWith(SET_ASIDE_PREFIX))
      rmSync(join(stateDirectory, name), { recursive: true, force: true })
  rmSync(join(stateDirectory, 'agent'), { recursive: true, force: true })
  rmSync(join(stateDirectory, IDENTITY_FOLDER), { recursive: true, force: true })
}

/** Returns the keys and certificates for this node's TLS connections. */
export function transportOf({
  certificatePem,
  keyPem,
  rootPem,
}: Identity): Pick<Identity, 'certificatePem' | 'keyPem' | 'rootPem'> {
  return { certificatePem, keyPem, rootPem }
}

function read(folder: string, name: string): string {
  try {
    return readFileSync(join(folder, name), 'utf8')
  } catch (cause) {
    throw newDataLoss(folder, name, cause)
  }
}

function newDataLoss(folder: string, name: string, cause?: unknown): SwarmError {
  return new SwarmError('data-loss', `${folder}/${name} cannot be read: ${REMEDY}`, { cause })
}

function splitPair(
  text: string,
  folder: string,
): { readonly keyPem: string; readonly certificatePem: string } {
  const blocks = text.match(/-----BEGIN ([A-Z ]+)-----[^-]+-----END \1-----\n?/g) ?? []
  // Keep all certificates in the file. The node's own certificate may be followed by intermediates,
  // which link it to a root that other nodes trust.
  const certificatePem = blocks.filter((block) => block.includes('BEGIN CERTIFICATE')).join('')
  const keyPem = blocks.find((block) => block.includes('PRIVATE KEY'))
  if (certificatePem === '' || keyPem === undefined)
    throw new SwarmError(
      'data-loss',
      `${folder}/node.pem is missing the certificate or the key: ${REMEDY}`,
    )
  return { keyPem, certificatePem }
}

function parseRecord(text: string, folder: string): NodeRecord {
  try {
    const fields = new Fields(JSON.parse(text))
    return {
      raftId: fields.integer('raftId'),
      epoch: fields.integer('epoch'),
      shutOutBy: fields.integer('shutOutBy'),
      listenAddr: fields.text('listenAddr'),
      raftListenAddr: fields.text('raftListenAddr'),
      advertiseAddr: fields.text('advertiseAddr'),
      advertiseLink: fields.has('advertiseLink') ? fields.text('advertiseLink') : '',
      ...(fields.has('overriddenSetting') && {
        overriddenSetting: fields.text('overriddenSetting'),
      }),
      dataPathAddr: fields.text('dataPathAddr'),
      managers: fields.texts('managers'),
    }
  } catch (cause) {
    throw new SwarmError('data-loss', `${folder}/${RECORD_FILE} is damaged: ${REMEDY}`, { cause })
  }
}
