/** Chooses the release archive for a host, uploads it and runs its installer. */
import { createReadStream } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { constants, gunzipSync } from 'node:zlib'
import { describeReadError } from '../../lib/text-file.ts'
import type { Invocation } from '../command.ts'
import { ARCHITECTURES, type Architecture } from '../release/archive.ts'
import { type Trust, verifyArchive } from '../release/verify.ts'
import { usageError } from '../usage-error.ts'
import type { Login } from './login.ts'
import { Progress } from './progress.ts'

/** Hardened hosts run no programs from /tmp, and others keep it in memory. */
const UPLOAD = '/opt/.tsswarm-upload'
const HEAD_BYTES = 4_096

/** Shell code that sets `$node` to the Node.js of the uploaded release. */
export const FIND_UPLOADED_NODE: string = `node=${UPLOAD}/bin/node`

/** A release archive. The version of one that the user has given is not known. */
export type Release = { readonly path: string; readonly sha256: string; readonly version?: string }

/** Returns how the command line wants these archives to be checked. */
export function readTrust({ flags, world }: Invocation, paths: readonly string[]): Trust {
  const allowsUnsigned = flags.has('allow-unsigned')
  if (allowsUnsigned && paths.length === 0)
    throw usageError('--allow-unsigned needs an archive: name one, or leave the flag out')
  const progress = new Progress(world, flags)
  return { env: world.env, allowsUnsigned, say: (text) => progress.say('release', text) }
}

/** Returns the archives of `--archive` by their processors. Throws if a file fails a check. */
export async function readGivenReleases(
  given: Invocation,
): Promise<ReadonlyMap<Architecture, Release>> {
  const paths = given.flags.list('archive')
  const trust = readTrust(given, paths)
  const releases = new Map<Architecture, Release>()
  for (const path of paths) {
    const packed = await readFile(path).catch((error) => {
      throw usageError(`--archive ${path}: ${describeReadError(error)}`)
    })
    const architecture = findArchitectureOf(packed.subarray(0, HEAD_BYTES))
    if (architecture === undefined)
      throw usageError(
        `--archive ${path} is not a release: give a file like tsswarm-VERSION-linux-x64.tar.gz, or leave the flag out to build one`,
      )
    if (releases.has(architecture))
      throw usageError(`--archive is given twice for ${architecture}: give one for each processor`)
    releases.set(architecture, { path, sha256: verifyArchive(path, packed, trust) })
  }
  return releases
}

/** Reads the name of the archive's top folder, because a file may have been renamed. */
function findArchitectureOf(head: Buffer): Architecture | undefined {
  try {
    const text = gunzipSync(head, { finishFlush: constants.Z_SYNC_FLUSH }).toString('latin1')
    const name = /^tsswarm-[^/\0]+-linux-(\w+)\//.exec(text)?.[1]
    return ARCHITECTURES.find((each) => each === name)
  } catch {
    return undefined
  }
}

/**
 * Unpacks the release on the host, in place of what an earlier run may have left. The host unpacks
 * nothing unless the file that has arrived has the release's checksum.
 */
export async function upload(
  login: Pick<Login, 'run'>,
  { path, sha256 }: Release,
  setDetail: (text: string) => void,
  folder: string = UPLOAD,
): Promise<void> {
  const { size } = await stat(path)
  async function* read(): AsyncGenerator<Buffer> {
    let sent = 0
    for await (const chunk of createReadStream(path)) {
      yield chunk
      sent += chunk.length
      setDetail(`${Math.floor((100 * sent) / size)}%`)
    }
  }
  const script = `set -e
rm -rf ${folder}
mkdir -p ${folder}
packed=${folder}/.archive
cat >$packed
sum=$(sha256sum <$packed)
[ "\${sum%% *}" = ${sha256} ] ||
  { echo 'the archive has arrived with another checksum: run the command again' >&2; exit 1; }
tar -xzf $packed --no-same-owner --strip-components=1 -C ${folder}
rm $packed
${folder}/bin/node --version 2>/dev/null || ${folder}/deploy/packages.sh --dnf libatomic:libatomic1
${folder}/bin/node --version`
  await login.run(`unpacking ${path}`, script, read())
}

/** Runs the uploaded installer, and returns what it says about features that the host lacks. */
export async function install(login: Login): Promise<readonly string[]> {
  const output = await login.run('the installer', `${UPLOAD}/deploy/install.sh 2>&1`)
  return output.split('\n').filter((line) => /^(?:WARNING: |Without )/.test(line))
}

export async function removeUpload(login: Login, folder: string = UPLOAD): Promise<void> {
  await login.run('removing the upload', `rm -rf ${folder}`)
}
