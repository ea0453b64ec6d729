/**
 * Reads a backup file to verify it, or to restore it on this host. Both read every byte with the same
 * code. `manager/restore` decides what the restored state is, and `node/node.ts` starts its manager.
 */
import type { BackupReport, BackupUpload, SavedImage } from '../../api/backup/swarm-backups.ts'
import type { LocalImages } from '../../engine/runtime/node-stores.ts'
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { systemClock } from '../../lib/io/clock.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { type TarWriter, writeTar } from '../../lib/io/tar.ts'
import type { Log } from '../../lib/log.ts'
import { getCluster, getRootCa, newNode } from '../../manager/ca/ca.ts'
import { listSigners, signingRoot, trustedRoots } from '../../manager/model/keys/root-ca.ts'
import { type Forecast, forecastRestore } from '../../manager/restore/forecast.ts'
import { type OldNodes, sortOldNodes } from '../../manager/restore/old-nodes.ts'
import { replaceJoinTokens } from '../../manager/restore/paused-access.ts'
import { listRestoreChanges } from '../../manager/restore/restored-state.ts'
import { newEntry } from '../../manager/store/entry.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyNodeDescription, type Node } from '../../proto/gen/objects.ts'
import { readClaims } from '../io/certificate.ts'
import { newExternalSigner } from '../io/external-ca.ts'
import type { Signer } from '../io/signing.ts'
import { signCertificate } from '../manager/sign-certificate.ts'
import type { RestoredCluster } from '../membership/cluster-creation.ts'
import { toOldNode } from './answering.ts'
import { type OpenBackup, withBackup } from './contents.ts'

export type RestoreOptions = {
  readonly images: Pick<LocalImages, 'load'> | undefined
  readonly signer: Signer
  readonly log: Log
}

type Placed = { readonly host: Node; readonly old: OldNodes }

/** Reads the whole file, and says what its restore on `host`, or on any new host, would do. */
export function checkBackup(upload: BackupUpload, host: Node | undefined): Promise<BackupReport> {
  return withBackup(upload.file, upload.password, async (backup) => {
    const view = backup.store.view()
    const forecast = forecastFor(backup, place(view, host ?? newAnyHost(view), upload))
    await backup.readBlobs(async (_, data) => {
      for await (const _piece of data);
    })
    const { secrets, configs, tokens, certificates } = view
    const counts = {
      secrets: countNames(secrets.list()),
      configs: countNames(configs.list()),
      tokens: tokens.size,
      certificates: certificates.size,
    }
    const nodes = [...view.nodes.list()].map(toOldNode)
    return { catalog: backup.catalog, clusterId: getCluster(view).id, counts, forecast, nodes }
  })
}

/**
 * Returns the restored state and this host's certificate, for the caller to save. It changes only
 * the host's images, and those only after the last byte of the file has been verified.
 */
export function prepareRestore(
  upload: BackupUpload,
  newHost: Node,
  options: RestoreOptions,
): Promise<RestoredCluster> {
  return withBackup(upload.file, upload.password, async (backup) => {
    const { store } = backup
    const view = store.view()
    const { host, old } = place(view, newHost, upload)
    const certificates = await certify(backup, host.id, options)
    await loadImages(backup, options)
    const { certificatePem, claims } = certificates
    const own = { ...host, certificatePem, certificateExpiresMs: claims.notAfterMs }
    const wallMs = systemClock.wallMs()
    const changes = listRestoreChanges(view, own, old, wallMs)
    const times = { timeMs: view.timeMs, wallMs }
    store.apply(view.index + 1, newEntry(changes, times))
    store.apply(view.index + 2, newEntry([replaceJoinTokens(store.view(), systemRandom)], times))
    return { store, certificates }
  })
}

/** Returns a host without a name or labels, which has the platform of an old manager. */
function newAnyHost(view: View): Node {
  const [manager] = view.nodes.by('manager', 'manager')
  const node = newNode('', 'manager', { availability: 'active', certificatePem: '', expiresMs: 0 })
  return {
    ...node,
    description: { ...emptyNodeDescription, platform: manager?.description?.platform },
  }
}

function place(view: View, host: Node, { survivors }: BackupUpload): Placed {
  const old = sortOldNodes(view, host, survivors)
  return { old, host: { ...host, id: old.self?.id ?? newId(systemRandom) } }
}

function forecastFor({ store, catalog }: OpenBackup, placed: Placed): Forecast {
  const view = store.view()
  const missingImages = catalog.missingImages.map(({ name }) => name)
  const forecast = forecastRestore(view, { ...placed, missingImages, wallMs: systemClock.wallMs() })
  const { spec } = getCluster(view)
  const root = signingRoot(getRootCa(view))
  const urls = spec === undefined || root.keyPem !== '' ? [] : listSigners(spec, root)
  const warnings = [
    ...catalog.missingImages.map(({ name, reason }) => `the backup lacks image ${name}: ${reason}`),
    ...(urls.length > 0 ? [`the restore needs the external authority ${urls.join(' or ')}`] : []),
    ...forecast.warnings,
  ]
  return { ...forecast, warnings }
}

async function certify(
  { store, managerKey }: OpenBackup,
  nodeId: string,
  { signer, log }: RestoreOptions,
): Promise<RestoredCluster['certificates']> {
  const view = store.view()
  const rootPem = trustedRoots(getRootCa(view))
  const { keyPem, csrPem } = await signer.createRequest()
  const externalSigner = newExternalSigner(() => ({ ...managerKey, rootPem }))
  const certificatePem = await signCertificate(
    { signer, externalSigner, log, wallMs: () => systemClock.wallMs() },
    getCluster(view),
    { csrPem, nodeId, role: 'manager' },
  )
  return { keyPem, certificatePem, rootPem, claims: readClaims(certificatePem) }
}

/** A load saves the whole archive before it imports from it, and the archive ends only if the file is intact. */
async function loadImages(
  { catalog, readBlobs }: OpenBackup,
  { images }: RestoreOptions,
): Promise<void> {
  if (catalog.images.length === 0) return readBlobs(async () => undefined)
  if (images === undefined)
    throw refusal('the backup has images, and the runtime "process" has none: use containerd')
  const archive = writeTar(async (tar) => {
    await readBlobs(({ digest, sizeBytes }, data) =>
      addFile(tar, `blobs/${digest.replace(':', '/')}`, { sizeBytes, data }),
    )
    const index = Buffer.from(JSON.stringify({ manifests: catalog.images.map(toIndexEntry) }))
    await addFile(tar, 'index.json', { sizeBytes: index.length, data: [index] })
  })
  const builtNames = catalog.images.filter(({ isBuilt }) => isBuilt).map(({ name }) => name)
  await images.load(archive, new AbortController().signal, { builtNames })
}

function addFile(
  tar: TarWriter,
  name: string,
  {
    sizeBytes,
    data,
  }: { readonly sizeBytes: number; readonly data: Parameters<TarWriter['add']>[1] },
): Promise<void> {
  const entry = { name, sizeBytes, mode: 0o600, uid: 0, gid: 0, modifiedMs: 0, target: '' }
  return tar.add({ ...entry, kind: 'file' }, data)
}

function toIndexEntry({ name, mediaType, digest, sizeBytes: size }: SavedImage): object {
  return { mediaType, digest, size, annotations: { 'io.containerd.image.name': name } }
}

/** Each version of a secret or config is an object of its own. */
function countNames(
  objects: Iterable<{
    readonly spec?: { readonly annotations?: { readonly name: string } | undefined } | undefined
  }>,
): number {
  return new Set([...objects].map(({ spec }) => spec?.annotations?.name)).size
}
