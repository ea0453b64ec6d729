/**
 * KeyVault stores the node's secrets in `STATE/identity/`: its private key, and the keys that
 * encrypt its data on disk. Normally, each secret has its own plaintext file of mode 0600. With
 * autolock, a manager instead stores all secrets in a single file, encrypted with the swarm's
 * unlock key. The node cannot read that file until an operator enters the key.
 *
 *   identity/node.pem, raft.key, agent.key  ◀─ setLock() ─▶  identity/locked
 *
 * If the node crashes while switching between these two forms, one of them is still complete.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { KEY_BYTES } from '../../lib/crypto.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import { removeFileSafely, writeFileSafely } from '../../lib/io/safe-file.ts'
import { newStateSeal } from '../io/state-seal.ts'

export type SecretName = 'node.pem' | 'raft.key' | 'agent.key'

/**
 * A crash can leave the node's keys on disk in both plaintext and encrypted form. This file decides
 * which form is valid: the plaintext if the file exists, and the encrypted form otherwise. So this
 * file is written last when decrypting, and removed first when encrypting.
 */
const MARKER_SECRET: SecretName = 'node.pem'
const NAMES: readonly SecretName[] = [MARKER_SECRET, 'raft.key', 'agent.key']
export const IDENTITY_FOLDER = 'identity'
const LOCKED_FILE = 'locked'
const ENCODING = 'base64'

type Lock = { readonly key: Uint8Array; readonly secrets: Map<SecretName, Uint8Array> }

export class KeyVault {
  readonly folder: string
  /**
   * The unlock key and the secrets that it decrypted. Undefined if the secrets are stored
   * unencrypted, or have not been unlocked yet.
   */
  #lock: Lock | undefined

  constructor(stateDirectory: string) {
    this.folder = join(stateDirectory, IDENTITY_FOLDER)
  }

  /** Whether `unlock` must be called before secrets can be read. */
  get isLocked(): boolean {
    return this.#lock === undefined && this.#has(LOCKED_FILE) && !this.#has(MARKER_SECRET)
  }

  /** Whether the secrets on disk are encrypted with the unlock key. */
  get isSealed(): boolean {
    return this.#lock !== undefined
  }

  /**
   * Decrypts the node's keys into memory only. Returns false if `key` is not the swarm's unlock
   * key.
   */
  unlock(key: Uint8Array): boolean {
    const secrets = openSecrets(readFileSync(this.#path(LOCKED_FILE)), key)
    if (secrets === undefined) return false
    this.#lock = { key, secrets }
    // A crash during encryption can leave plaintext key files behind. Remove them.
    this.#removeFiles()
    return true
  }

  /**
   * Stores the secrets encrypted with `key`, or as plaintext files if `key` is undefined. Returns
   * false if they were already stored that way.
   */
  setLock(key: Uint8Array | undefined): boolean {
    if (isEqual(this.#lock?.key, key)) {
      // Remove any stale encrypted file left behind by a crash.
      if (key === undefined) removeFileSafely(this.#path(LOCKED_FILE))
      return false
    }
    const secrets = new Map<SecretName, Uint8Array>()
    for (const name of NAMES) {
      const secret = this.read(name)
      if (secret !== undefined) secrets.set(name, secret)
    }
    if (key === undefined) {
      this.#lock = undefined
      for (const [name, secret] of [...secrets].toReversed()) this.write(name, secret)
      removeFileSafely(this.#path(LOCKED_FILE))
    } else {
      this.#lock = { key, secrets }
      this.#seal(this.#lock)
      this.#removeFiles()
    }
    return true
  }

  read(name: SecretName): Uint8Array | undefined {
    if (this.#lock !== undefined) return this.#lock.secrets.get(name)
    return this.#has(name) ? readFileSync(this.#path(name)) : undefined
  }

  loadKey(name: 'raft.key' | 'agent.key'): Uint8Array {
    const known = this.read(name)
    if (known === undefined) {
      const made = randomBytes(KEY_BYTES)
      this.write(name, made)
      return made
    }
    if (known.length >= KEY_BYTES) return known
    throw new SwarmError(
      'data-loss',
      `${this.#path(name)} is not a valid key: it has ${known.length} bytes instead of ${KEY_BYTES}`,
    )
  }

  /** Writes the secret durably. After a crash, either the old or the new secret is on disk. */
  write(name: SecretName, secret: Uint8Array): void {
    mkdirSync(this.folder, { recursive: true, mode: 0o700 })
    if (this.#lock === undefined) {
      writeFileSafely(this.#path(name), secret)
      return
    }
    this.#lock.secrets.set(name, secret)
    this.#seal(this.#lock)
  }

  /**
   * Drops the unlock key and the decrypted secrets from memory. Called when the node's identity is
   * removed from disk.
   */
  forget(): void {
    this.#lock = undefined
  }

  #seal({ key, secrets }: Lock): void {
    const texts = [...secrets].map(([name, secret]) => [
      name,
      Buffer.from(secret).toString(ENCODING),
    ])
    const plain = Buffer.from(JSON.stringify(Object.fromEntries(texts)))
    writeFileSafely(this.#path(LOCKED_FILE), newStateSeal(key).seal(plain))
  }

  #removeFiles(): void {
    for (const name of NAMES) removeFileSafely(this.#path(name))
  }

  #has(name: string): boolean {
    return existsSync(this.#path(name))
  }

  #path(name: string): string {
    return join(this.folder, name)
  }
}

/**
 * Decrypts the secrets. Returns undefined if the key is wrong or the data is damaged. These two
 * cases cannot be distinguished.
 */
function openSecrets(sealed: Uint8Array, key: Uint8Array): Map<SecretName, Uint8Array> | undefined {
  const plain = newStateSeal(key).tryOpen(sealed)
  if (plain === undefined) return undefined
  const texts: Readonly<Record<string, string>> = JSON.parse(new TextDecoder().decode(plain))
  return new Map(
    NAMES.flatMap((name) => {
      const text = texts[name]
      return text === undefined ? [] : [[name, Buffer.from(text, ENCODING)] as const]
    }),
  )
}
