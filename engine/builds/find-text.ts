/** Reads the Dockerfile and the ignore rules from the files that a client has sent. */
import { readFile, stat } from 'node:fs/promises'
import { checkFileSize } from '../../lib/dockerfile/limits.ts'
import { decodeText } from '../../lib/text-file.ts'
import { findInRoot } from '../containerd/rootfs.ts'

/** Reads a text file in the folder `root`. The file may use any common encoding. */
export async function findText(root: string, name: string): Promise<string | undefined> {
  const path = await findInRoot(root, name)
  if (path === undefined) return undefined
  const info = await stat(path)
  // Accept only regular files, because reading a device or a pipe might block forever.
  if (!info.isFile()) return undefined
  checkFileSize(name, info.size)
  return decodeText(await readFile(path), name)
}
