/** Installs the npm packages that only some tests need, such as those of `test/docker/sdk`. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

export const SDK: string = join(import.meta.dirname, '..', 'docker', 'sdk')

/** npm writes this file last, so it shows that an installation is complete. */
const INSTALL = '[ -f node_modules/.package-lock.json ] || npm ci --ignore-scripts --omit=optional'

/** Installs the packages unless they are there. A lock lets test files call this concurrently. */
export async function installPackages(folder: string): Promise<void> {
  await promisify(execFile)('flock', [folder, 'sh', '-c', INSTALL], { cwd: folder })
}

export function installSdkPackages(): Promise<void> {
  return installPackages(SDK)
}
