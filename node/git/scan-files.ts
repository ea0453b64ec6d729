/**
 * Goes through the files of a checkout, without following any link. It removes the links that could
 * lead out of the repository, so nothing can be read through them later. It also finds the pointers
 * that stand for files in Git LFS.
 */
import { lstat, readdir, readFile, readlink, unlink } from 'node:fs/promises'

const POINTER_BYTES_MIN = 100
const POINTER_BYTES_MAX = 1_024
const POINTER =
  /^version https:\/\/(?:git-lfs|hawser)\.github\.com\/spec\/v1\r?\n(?:ext-.*\r?\n)*oid sha256:([\da-f]{64})\r?\nsize (\d+)\s*$/

export type Pointer = {
  /** The path from the checkout's root. Names that are not UTF-8 could become the same text. */
  readonly name: Buffer
  readonly oid: string
  readonly sizeBytes: number
  readonly mode: number
}

export type Scan = { readonly removedLinks: string[]; readonly pointers: Pointer[] }

/** `depth` is the number of folders between the followed repository's root and these files. */
export async function scanFiles(root: string, depth: number): Promise<Scan> {
  const scan: Scan = { removedLinks: [], pointers: [] }
  const visit = async (folders: readonly string[]): Promise<void> => {
    const folder = locate(root, Buffer.from(folders.join('/'), 'latin1'))
    for (const entry of await readdir(folder, { withFileTypes: true, encoding: 'buffer' })) {
      const names = [...folders, entry.name.toString('latin1')]
      const name = Buffer.from(names.join('/'), 'latin1')
      const path = locate(root, name)
      if (entry.isDirectory()) await visit(names)
      else if (entry.isFile()) scan.pointers.push(...(await readPointer(path, name)))
      else if (!staysInside(await readlink(path), depth + folders.length)) {
        await unlink(path)
        scan.removedLinks.push(name.toString())
      }
    }
  }
  await visit([])
  return scan
}

/** Returns the path of a file in `root`. */
export function locate(root: string, name: Buffer): Buffer {
  return Buffer.concat([Buffer.from(`${root}/`), name])
}

/** After a name, `..` could follow another link upwards, so it may only stand at the start. */
function staysInside(target: string, depth: number): boolean {
  const steps = target.split('/').filter((step) => step !== '' && step !== '.')
  const upwards = steps.slice(0, steps.lastIndexOf('..') + 1)
  return (
    !target.startsWith('/') && upwards.length <= depth && upwards.every((step) => step === '..')
  )
}

async function readPointer(path: Buffer, name: Buffer): Promise<readonly Pointer[]> {
  const { size, mode } = await lstat(path)
  if (size < POINTER_BYTES_MIN || size > POINTER_BYTES_MAX) return []
  const [, oid, bytes] = POINTER.exec(await readFile(path, 'latin1')) ?? []
  return oid === undefined ? [] : [{ name, oid, sizeBytes: Number(bytes), mode }]
}
