/**
 * Measures the size of a folder as Docker does: the sum of the sizes of all files, not counting the
 * folders themselves. Hard links count once. A separate process walks the tree, because this can
 * take a long time.
 */
import type { Host } from '../runtime/host.ts'

const MEASURE_TIMEOUT_MS = 600_000
const SCRIPT =
  'find "$0" -xdev ! -type d -printf "%s %n %D:%i\\n" | ' +
  'awk \'$2 == 1 || !seen[$3]++ { sum += $1 } END { printf "%.0f", sum }\''

/**
 * Returns the total size of the files in a folder, in bytes. Other file systems that are mounted in
 * the folder are not included.
 */
export async function measureFiles(host: Pick<Host, 'run'>, folder: string): Promise<number> {
  const { stdout } = await host.run(['sh', '-c', SCRIPT, folder], { timeoutMs: MEASURE_TIMEOUT_MS })
  return Number(stdout) || 0
}
