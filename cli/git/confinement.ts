/**
 * Keeps a deployment on a manager within the files of its commit. The leader has removed the links
 * that lead out of them (`node/git/scan-files.ts`), so it is enough to look at the text of each path.
 */
import { basename, dirname, resolve } from 'node:path'
import type { FileReader } from '../../lib/compose/read-file.ts'
import { refusal } from '../../lib/errors.ts'
import { isWithin } from '../stack/folders/read-source.ts'
import { newFileReader } from '../stack/read-files.ts'
import type { MissingFiles } from './missing-files.ts'

/** The loader also looks for these names in the folders above the project. */
const COMPOSE_FILE = /^(?:docker-)?compose\.ya?ml$/

/** Returns a function that reads only files in `root`. */
export function newConfinedReader(root: string, missing: MissingFiles): FileReader {
  const read = newFileReader(undefined)
  return (given) => {
    const path = resolve(root, given)
    missing.checkFile(path)
    if (isWithin(path, root)) return read(path)
    if (isWithin(root, dirname(path)) && COMPOSE_FILE.test(basename(path))) return undefined
    throw refusal(`${given} is outside of the repository: use a file of the repository`)
  }
}
