/** Installs the npm packages that the programs in `test/docker/sdk` need. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

export const SDK: string = join(import.meta.dirname, '..', 'docker', 'sdk')

/** npm writes this file last, so it shows that an installation is complete. */
const INSTALL = '[ -f node_modules/.package-lock.json ] || npm ci --ignore-scripts --omit=optional'

/** Installs the packages unless they are there. A lock lets test files call this concurrently. */
export async function installSdkPackages(): Promise<void> {
  await promisify(execFile)('flock', [SDK, 'sh', '-c', INSTALL], { cwd: SDK })
}
