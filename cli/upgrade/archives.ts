/**
 * Reads the archives that the user has given to `tsswarm upgrade`. Each one is read to its end, so
 * a damaged file is refused before any host sees it.
 */
import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gunzip } from 'node:zlib'
import { messageOf } from '../../lib/errors.ts'
import { readText } from '../../lib/io/read-text.ts'
import { readTar } from '../../lib/io/tar.ts'
import { parseJson, textAt } from '../../lib/json/json.ts'
import { describeReadError } from '../../lib/text-file.ts'
import { ARCHITECTURES, type Architecture } from '../release/archive.ts'
import { usageError } from '../usage-error.ts'

/** Every release, however old, names the newest format of the store that it supports in this file. */
export const CLUSTER_VERSION_FILE = 'manager/model/cluster-version.js'

/** The release that the nodes are to run. */
export type Target = {
  readonly version: string
  readonly clusterVersion: number
  readonly paths: ReadonlyMap<Architecture, string>
}

type Archive = Omit<Target, 'paths'> & { readonly architecture: Architecture }

/** Throws a usage error unless the files are whole archives of one release. */
export async function readTarget(files: readonly string[]): Promise<Target> {
  const paths = new Map<Architecture, string>()
  let release = { version: '', clusterVersion: 0 }
  for (const path of files) {
    const { architecture, ...own } = await readArchive(path)
    if (paths.has(architecture))
      throw usageError(`two archives are for ${architecture}: give one for each processor`)
    if (paths.size > 0 && own.version !== release.version)
      throw usageError(
        `the archives have the versions ${release.version} and ${own.version}: give archives of one version`,
      )
    paths.set(architecture, path)
    release = own
  }
  return { ...release, paths }
}

/** Returns the number in the text of `CLUSTER_VERSION_FILE`, or 0 if it has none. */
export function parseClusterVersion(source: string): number {
  return Number(/\bconst CLUSTER_VERSION\b[^=\n]*= (\d+)/.exec(source)?.[1] ?? 0)
}

async function readArchive(path: string): Promise<Archive> {
  const packed = await readFile(path).catch((error: unknown) => {
    throw usageError(`${path}: ${describeReadError(error)}`)
  })
  checkSum(path, packed)
  const refuse = (reason: string): Error =>
    usageError(
      `${path} is not a whole release archive (${reason}): give a file like tsswarm-VERSION-linux-x64.tar.gz`,
    )
  const { processor, texts } = await unpack(packed).catch((error: unknown) => {
    throw refuse(messageOf(error))
  })
  const architecture = ARCHITECTURES.find((each) => each === processor)
  const version = textAt(parseJson(texts.get('package.json') ?? ''), 'version')
  const clusterVersion = parseClusterVersion(texts.get(CLUSTER_VERSION_FILE) ?? '')
  // The version becomes the name of a folder on the hosts.
  if (architecture === undefined || !/^\d[\w.+-]*$/.test(version) || clusterVersion === 0)
    throw refuse('it has other files')
  return { architecture, version, clusterVersion }
}

async function unpack(
  packed: Buffer,
): Promise<{ processor: string | undefined; texts: ReadonlyMap<string, string> }> {
  const texts = new Map<string, string>()
  let processor: string | undefined
  const tar = await promisify(gunzip)(packed, { chunkSize: 1 << 20 })
  for await (const { entry, data } of readTar([tar])) {
    const [, own, name] = /^tsswarm-[^/]+-linux-(\w+)\/(.*)/.exec(entry.name) ?? []
    processor ??= own
    if (name === 'package.json' || name === CLUSTER_VERSION_FILE) texts.set(name, await text(data))
  }
  return { processor, texts }
}

/** Compares the file with its line in a SHA256SUMS beside it, if there is one. */
function checkSum(path: string, packed: Buffer): void {
  const list = join(dirname(path), 'SHA256SUMS')
  const lines = [...readText(list).matchAll(/^([\da-f]{64}) [ *](?:\.\/)?(.*?)\r?$/gm)]
  const wanted = lines.find(([, , name]) => name === basename(path))?.[1]
  if (wanted !== undefined && wanted !== createHash('sha256').update(packed).digest('hex'))
    throw usageError(`${path} does not have the checksum in ${list}: fetch both files again`)
}
