/** Makes the backup file of one state of the swarm, as a stream. */
import { setImmediate as pause } from 'node:timers/promises'
import type { BackupForm, NewBackup } from '../../api/backup/swarm-backups.ts'
import { refusal } from '../../lib/errors.ts'
import { getCluster, getRootCa } from '../../manager/ca/ca.ts'
import { supportsVersion, VOLUMES_SINCE } from '../../manager/model/cluster-version.ts'
import { listUnpublishedImages } from '../../manager/model/images/unpublished.ts'
import { signingRoot } from '../../manager/model/keys/root-ca.ts'
import { saveView } from '../../manager/store/snapshot.ts'
import type { View } from '../../manager/store/view.ts'
import type { KeyAndCertificate } from '../io/signing.ts'
import { VERSION } from '../io/version.ts'
import { encodeCatalog } from './contents.ts'
import { type Cost, getSealedBytes, seal } from './envelope.ts'
import { ImageBlobs, type OpenPart } from './image-blobs.ts'

export type CreateOptions = BackupForm & {
  readonly password: Uint8Array
  readonly openPart: OpenPart
  readonly identity: KeyAndCertificate | undefined
  readonly wallMs: number
  readonly signal: AbortSignal
  readonly cost?: Cost
}

export async function createBackup(view: View, options: CreateOptions): Promise<NewBackup> {
  // Before this version the store does not know the volumes, so a restore could not wait for them.
  if (!supportsVersion(view, VOLUMES_SINCE))
    throw refusal(
      'the swarm has a manager with an older version: upgrade all managers first',
      'failed-precondition',
    )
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
  const start = encodeCatalog(catalog, hasRootKey ? undefined : { keyPem, certificatePem })
  const blobBytes = catalog.blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  const plainBytes = options.hasPlainImages ? blobBytes : 0
  async function* readContents(): AsyncGenerator<Uint8Array, void> {
    yield start
    yield* store
    if (plainBytes === 0) yield* found.read()
  }
  async function* readFile(): AsyncGenerator<Uint8Array, void> {
    yield* seal(readContents(), options.password, options.cost, plainBytes)
    if (plainBytes > 0) yield* found.read()
  }
  const sealedBytes = getSealedBytes(start.length + catalog.storeBytes + blobBytes - plainBytes)
  return { catalog, sizeBytes: sealedBytes + plainBytes, file: readFile() }
}
