/** Makes the backup file of one state of the swarm, as a stream. */
import { setImmediate as pause } from 'node:timers/promises'
import type { NewBackup, SavedBlob } from '../../api/backup/swarm-backups.ts'
import { getCluster, getRootCa } from '../../manager/ca/ca.ts'
import { listUnpublishedImages } from '../../manager/model/images/unpublished.ts'
import { signingRoot } from '../../manager/model/keys/root-ca.ts'
import { saveView } from '../../manager/store/snapshot.ts'
import type { View } from '../../manager/store/view.ts'
import { sumBytes } from '../../rules/data/backup-parts.ts'
import type { KeyAndCertificate } from '../io/signing.ts'
import { VERSION } from '../io/version.ts'
import { encodeCatalog } from './contents.ts'
import { type Cost, getSealedBytes, seal } from './envelope.ts'
import { ImageBlobs, type OpenPart } from './image-blobs.ts'

export type CreateOptions = {
  readonly password: Uint8Array
  readonly openPart: OpenPart
  readonly identity: KeyAndCertificate | undefined
  readonly wallMs: number
  readonly signal: AbortSignal
  readonly cost?: Cost
}

export async function createBackup(view: View, options: CreateOptions): Promise<NewBackup> {
  const store: Uint8Array[] = []
  for (const chunk of saveView(view)) {
    store.push(chunk)
    await pause()
  }
  const found = new ImageBlobs(options.openPart, options.signal)
  for (const image of listUnpublishedImages(view)) await found.add(image)
  const catalog = {
    version: VERSION,
    clusterVersion: getCluster(view).clusterVersion,
    createdMs: Math.floor(options.wallMs),
    storeBytes: store.reduce((sum, { length }) => sum + length, 0),
    images: found.images,
    missingImages: found.missing,
    blobs: found.blobs,
  }
  const { keyPem = '', certificatePem = '' } = options.identity ?? {}
  const hasRootKey = signingRoot(getRootCa(view)).keyPem !== ''
  const encode = (blobs: readonly SavedBlob[]): Uint8Array =>
    encodeCatalog({ ...catalog, blobs }, hasRootKey ? undefined : { keyPem, certificatePem })
  async function* readContents(
    listed: readonly SavedBlob[],
    included: readonly SavedBlob[],
  ): AsyncGenerator<Uint8Array, void> {
    yield encode(listed)
    yield* store
    yield* found.read(included)
  }
  const { password, cost } = options
  const { blobs, storeBytes } = catalog
  return {
    catalog,
    sizeBytes: getSealedBytes(encode(blobs).length + storeBytes + sumBytes(blobs)),
    file: seal(readContents(blobs, blobs), password, cost),
    readStart: (listed) => seal(readContents(listed, []), password, cost, sumBytes(listed)),
    readBlobs: (listed) => found.read(listed),
  }
}
