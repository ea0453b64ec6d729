/**
 * Encodes the `raft.key` file, which holds the keys that encrypt this manager's Raft log. Each key
 * is stored as a 4-byte id and a 32-byte value, with the current key last. As a special case, a
 * file with only the initial key (id 1) omits the id.
 */
import { randomBytes } from 'node:crypto'
import { KEY_BYTES } from '../../lib/crypto.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { DataKeys } from '../../manager/wal/seal.ts'
import type { KeyVault } from './key-vault.ts'

const ID_BYTES = 4
const FIRST_ID = 1

export function readDataKeys(bytes: Uint8Array): DataKeys {
  if (bytes.length === KEY_BYTES) return { currentId: FIRST_ID, keys: new Map([[FIRST_ID, bytes]]) }
  const eachBytes = ID_BYTES + KEY_BYTES
  if (bytes.length === 0 || bytes.length % eachBytes !== 0)
    throw new SwarmError(
      'data-loss',
      `raft.key on this node contains no keys: it has ${bytes.length} bytes`,
    )
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const keys = new Map<number, Uint8Array>()
  for (let at = 0; at < bytes.length; at += eachBytes)
    keys.set(view.getUint32(at), bytes.subarray(at + ID_BYTES, at + eachBytes))
  return { currentId: [...keys.keys()].at(-1) ?? FIRST_ID, keys }
}

/**
 * Loads the Raft log's encryption keys from the vault (this node's secret storage), creating the
 * first key if there is none.
 */
export function loadDataKeys(vault: Pick<KeyVault, 'loadKey'>): DataKeys {
  return readDataKeys(vault.loadKey('raft.key'))
}

/** Adds a key that encrypts all new data from now on. Older keys are kept to decrypt older data. */
export function addDataKey(bytes: Uint8Array): Uint8Array {
  const { currentId, keys } = readDataKeys(bytes)
  const all = [...keys, [currentId + 1, randomBytes(KEY_BYTES)] as const]
  return Buffer.concat(
    all.flatMap(([id, key]) => {
      const head = Buffer.alloc(ID_BYTES)
      head.writeUInt32BE(id)
      return [head, key]
    }),
  )
}
