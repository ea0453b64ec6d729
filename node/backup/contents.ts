/**
 * Writes and reads what is inside a backup file (docs/contributing/backup-format.md): a catalog, the
 * snapshot of the store, and the blobs of images. `envelope.ts` encrypts these bytes.
 */
import { createHash } from 'node:crypto'
import { setImmediate as pause } from 'node:timers/promises'
import type { BackupCatalog, SavedBlob } from '../../api/backup/swarm-backups.ts'
import { ByteReader } from '../../engine/images/format/byte-reader.ts'
import { messageOf, refusal } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { flagAt, integerAt, type Json, objectsAt, parseJson, textAt } from '../../lib/json/json.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { newEntry } from '../../manager/store/entry.ts'
import { SnapshotReader } from '../../manager/store/snapshot.ts'
import type { Store } from '../../manager/store/store.ts'
import { migrate } from '../../migrations/store/migrate.ts'
import type { KeyAndCertificate } from '../io/signing.ts'
import { newDamage, newTooNew, unseal } from './envelope.ts'

const LENGTH_BYTES = 4
const CATALOG_BYTES_MAX: number = 64 * 2 ** 20

export function encodeCatalog(catalog: BackupCatalog, managerKey?: KeyAndCertificate): Uint8Array {
  const text = Buffer.from(JSON.stringify({ ...catalog, managerKey }))
  const length = Buffer.alloc(LENGTH_BYTES)
  length.writeUInt32BE(text.length)
  return Buffer.concat([length, text])
}

export type OpenBackup = {
  readonly catalog: BackupCatalog
  readonly store: Store
  /** Lets a new manager call the swarm's external authority. Empty if the store has the root key. */
  readonly managerKey: KeyAndCertificate
  /**
   * Hands each blob to `take`, which must read all of it. Resolves only if the whole file is intact.
   */
  readonly readBlobs: (
    take: (blob: SavedBlob, data: AsyncIterable<Uint8Array>) => Promise<void>,
  ) => Promise<void>
}

/** Reads a backup file up to its images, migrates its state, calls `use`, and then lets go of the file. */
export async function withBackup<T>(
  file: AsyncIterable<Uint8Array>,
  password: Uint8Array,
  use: (backup: OpenBackup) => Promise<T>,
): Promise<T> {
  const reader = new ByteReader(unseal(file, password))
  try {
    const json = await readCatalog(reader)
    const catalog = parseCatalog(json)
    const managerKey = {
      keyPem: textAt(json, 'managerKey', 'keyPem'),
      certificatePem: textAt(json, 'managerKey', 'certificatePem'),
    }
    if (catalog.clusterVersion > CLUSTER_VERSION) throw newTooNew(catalog.version)
    const store = await readStore(reader.stream(catalog.storeBytes), catalog.version)
    const { index, timeMs } = store.view()
    const changes = migrate(store.view(), systemRandom)
    store.apply(index + 1, newEntry(changes, { timeMs, wallMs: catalog.createdMs }))
    const readBlobs: OpenBackup['readBlobs'] = async (take) => {
      for (const blob of catalog.blobs)
        await take(blob, checkBlob(blob, reader.stream(blob.sizeBytes), newDamage))
      if ((await reader.take(1)).length > 0) throw newDamage('it holds more than its catalog lists')
    }
    return await use({ catalog, store, managerKey, readBlobs })
  } finally {
    await reader.close()
  }
}

/** Passes the bytes on, and throws at their end unless they have the blob's size and digest. */
export async function* checkBlob(
  { digest, sizeBytes }: SavedBlob,
  data: AsyncIterable<Uint8Array>,
  newError: (reason: string) => Error,
): AsyncGenerator<Uint8Array, void> {
  const algorithm = digest.startsWith('sha512:') ? 'sha512' : 'sha256'
  const sum = createHash(algorithm)
  let bytes = 0
  for await (const piece of data) {
    bytes += piece.length
    if (bytes > sizeBytes) break
    sum.update(piece)
    yield piece
  }
  if (bytes !== sizeBytes || `${algorithm}:${sum.digest('hex')}` !== digest)
    throw newError(`the part ${digest} of an image does not match its digest`)
}

async function readCatalog(reader: ByteReader): Promise<Json> {
  const start = await reader.take(LENGTH_BYTES)
  const length = start.length === LENGTH_BYTES ? start.readUInt32BE() : 0
  const json =
    length > CATALOG_BYTES_MAX ? undefined : parseJson((await reader.take(length)).toString())
  if (json === undefined) throw newDamage('it has no catalog')
  return json
}

function parseCatalog(json: Json): BackupCatalog {
  return {
    version: textAt(json, 'version'),
    clusterVersion: integerAt(json, 'clusterVersion'),
    createdMs: integerAt(json, 'createdMs'),
    storeBytes: integerAt(json, 'storeBytes'),
    images: objectsAt(json, 'images').map((image) => ({
      name: textAt(image, 'name'),
      isBuilt: flagAt(image, 'isBuilt'),
      mediaType: textAt(image, 'mediaType'),
      ...parseBlob(image),
    })),
    missingImages: objectsAt(json, 'missingImages').map((image) => ({
      name: textAt(image, 'name'),
      reason: textAt(image, 'reason'),
    })),
    blobs: objectsAt(json, 'blobs').map(parseBlob),
  }
}

function parseBlob(json: Json): SavedBlob {
  return { digest: textAt(json, 'digest'), sizeBytes: integerAt(json, 'sizeBytes') }
}

/** The bytes are authenticated, so a failure means that this version does not understand them. */
async function readStore(pieces: AsyncIterable<Uint8Array>, version: string): Promise<Store> {
  const snapshot = new SnapshotReader()
  const decode = <T>(step: () => T): T => {
    try {
      return step()
    } catch (error) {
      throw refusal(
        `this version cannot read the state in the backup (${messageOf(error)}): install tsswarm ${version}, which made it`,
      )
    }
  }
  for await (const piece of pieces) {
    decode(() => snapshot.feed(piece))
    await pause()
  }
  return decode(() => snapshot.finish())
}
