/**
 * Copies a volume through the archive API of both daemons. On each side, a container mounts the
 * volume and never starts, so its image needs no program. The data is streamed, and is never stored
 * on the user's computer.
 */
import { SwarmError } from '../../lib/errors.ts'
import { encodeTar, readTar, type TarEntry, writeTar } from '../../lib/io/tar.ts'
import { TAR_TYPES } from '../../lib/io/tar-header.ts'
import { listAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import { ARCHIVE_UPLOAD } from '../image/archive.ts'
import { printStatuses } from '../image/transfer.ts'
import { ignoreMissing, type Run, until } from './run.ts'
import { findNamed } from './swarms.ts'
import { isWriter, nameOfContainer, type VolumeCopy } from './volumes.ts'

/** The name of the container and of its image. A run removes what a killed one has left. */
const HOLDER = 'tsswarm-migrate-volume'
const FOLDER = 'volume'
const ARCHIVE = `/containers/${HOLDER}/archive`

type Copier = Pick<Run, 'client' | 'signal'> & {
  readonly world: Pick<Run['world'], 'warn'>
  readonly docker: Pick<Run['docker'], 'at'>
}
type Owner = Pick<TarEntry, 'uid' | 'gid' | 'mode'>

export async function copyVolume(
  run: Copier,
  { name, labels, fromId, toId }: VolumeCopy,
  show: (text: string) => void,
): Promise<void> {
  const { signal } = run
  const [from, to] = [run.docker.at(fromId), run.client.atNode(toId)]
  // A mount would create a missing volume.
  await from.get(`/volumes/${name}`)
  await checkNoWriter(from, name)
  await to.post('/volumes/create', { body: { Name: name, Labels: labels } })
  await withHolder(from, name, undefined, async () => {
    const [owner] = await listFirst(from, signal)
    await withHolder(to, name, owner, async () => {
      if ((await listFirst(to, signal)).length > 1)
        throw new SwarmError(
          'failed-precondition',
          `the new volume ${name} is not empty: if the node has the setting docker-engine, turn that off`,
        )
      await sendFiles(run, { name, from, to }, show)
    })
  })
  await checkNoWriter(from, name)
}

/** Waits until the managers know of the copies. They would refuse a service without them. */
export function untilReported(run: Run, copies: readonly VolumeCopy[]): Promise<void> {
  return until(run, async () => {
    const volumes = await run.client.ask('GET /volumes', {})
    const isKnown = ({ name, toId }: VolumeCopy): boolean =>
      (findNamed(volumes, name)?.Nodes ?? []).some((node) => node.NodeID === toId)
    const late = copies.find((copy) => !isKnown(copy))
    return late && `the managers do not know the volume ${late.name}`
  })
}

/** Deletes a volume on all nodes, and waits until the managers have forgotten its home. */
export async function removeVolume(run: Run, name: string): Promise<void> {
  await until(run, async () => {
    const status = findNamed(await run.client.ask('GET /volumes', {}), name)
    const places = [...(status?.Nodes ?? []), status?.Home ?? []].flat()
    for (const place of places) {
      const node = run.client.atNode(place.NodeID)
      await removeHolder(node)
      await node.delete(`/volumes/${name}`).catch(ignoreMissing)
    }
    return places.length === 0 ? undefined : `tsswarm still has the volume ${name}`
  })
}

async function sendFiles(
  { world, signal: given }: Copier,
  { name, from, to }: { readonly name: string; readonly from: Client; readonly to: Client },
  show: (text: string) => void,
): Promise<void> {
  const over = new AbortController()
  const call = { query: { path: `/${FOLDER}` }, signal: AbortSignal.any([given, over.signal]) }
  let bytes = 0
  async function* count(data: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const piece of data) {
      bytes += piece.length
      show(`${Math.round(bytes / 1e6)} MB`)
      yield piece
    }
  }
  const archive = writeTar(async ({ add }) => {
    for await (const { entry, data } of readTar(from.stream(ARCHIVE, call)))
      if (entry.kind !== 'other') await add(toInner(entry, name), count(data))
      else world.warn(`warning: the pipe or device ${inner(entry.name)} of ${name} is left out`)
  })
  try {
    await to.upload(ARCHIVE, { ...call, headers: { 'Content-Type': 'application/x-tar' } }, archive)
  } finally {
    // Docker locks the container until nobody reads its archive any more.
    over.abort()
  }
}

async function checkNoWriter(node: Client, name: string): Promise<void> {
  const writer = listAt(await node.get('/containers/json')).find((each) => isWriter(each, name))
  if (writer !== undefined)
    throw new SwarmError(
      'failed-precondition',
      `the container ${nameOfContainer(writer)} writes to volume ${name} in Docker: stop it first`,
    )
}

/**
 * Mounts the volume in a container while `work` runs. An archive cannot change the folder that it is
 * unpacked into. So the image has a folder of that `owner`, from which an empty volume takes its own.
 */
async function withHolder(
  node: Client,
  name: string,
  owner: Owner | undefined,
  work: () => Promise<void>,
): Promise<void> {
  const { uid = 0, gid = 0, mode = 0o755 } = owner ?? {}
  const header = { name: `${FOLDER}/`, type: TAR_TYPES.folder, uid, gid, mode }
  const layer = async function* (): AsyncGenerator<Uint8Array> {
    yield encodeTar([{ header, data: new Uint8Array() }])
  }
  const mount = {
    Type: 'volume',
    Source: name,
    Target: `/${FOLDER}`,
    ReadOnly: owner === undefined,
    VolumeOptions: { NoCopy: owner === undefined },
  }
  await removeHolder(node)
  try {
    const call = { ...ARCHIVE_UPLOAD, query: { fromSrc: '-', repo: HOLDER } }
    await printStatuses(node.uploadForStream('/images/create', call, layer()), undefined, false)
    await node.post('/containers/create', {
      query: { name: HOLDER },
      body: { Image: HOLDER, Cmd: ['none'], HostConfig: { NetworkMode: 'none', Mounts: [mount] } },
    })
    await work()
  } catch (error) {
    // The first error says what went wrong. The next run removes what is left.
    await removeHolder(node).catch(() => undefined)
    throw error
  }
  await removeHolder(node)
}

async function removeHolder(node: Client): Promise<void> {
  await node.delete(`/containers/${HOLDER}`, { force: '1' }).catch(ignoreMissing)
  await node.delete(`/images/${HOLDER}`).catch(ignoreMissing)
}

/** Returns the volume's own folder, and its first file if it has one. */
async function listFirst(node: Client, given: AbortSignal): Promise<readonly TarEntry[]> {
  const over = new AbortController()
  const signal = AbortSignal.any([given, over.signal])
  const entries: TarEntry[] = []
  try {
    const files = node.stream(ARCHIVE, { query: { path: `/${FOLDER}` }, signal })
    for await (const { entry } of readTar(files)) if (entries.push(entry) === 2) break
    return entries
  } finally {
    over.abort()
  }
}

/** Returns the entry with names that start at the volume's folder. */
function toInner(entry: TarEntry, volume: string): TarEntry {
  if (`${entry.name}${entry.target}`.includes('\uFFFD'))
    throw new SwarmError(
      'failed-precondition',
      `the name ${inner(entry.name)} in volume ${volume} is not UTF-8: rename the file`,
    )
  const target = entry.kind === 'same' ? inner(entry.target) : entry.target
  return { ...entry, name: inner(entry.name), target }
}

function inner(path: string): string {
  return `.${path.slice(FOLDER.length)}`
}
