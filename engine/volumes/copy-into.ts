/** Copies a folder from an image into a volume, which other processes may be changing meanwhile. */
import { HOUR_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Host } from '../runtime/host.ts'
import { sandboxed } from '../runtime/sandbox.ts'

const SCRIPT = '[ -n "$(ls -A "$2/")" ] || exec cp -a -T "$1" "$2/"'

/**
 * Copies the folder `from` to the folder `to`, including its contents, owner and permissions, but
 * only if `to` is empty. Throws SwarmError `internal` if the copy fails.
 */
export async function copyInto(host: Host, from: string, to: string): Promise<void> {
  const sandbox = { program: 'cp', reads: [from], writes: [to] }
  const command = sandboxed(['sh', '-c', SCRIPT, 'copy', from, to], sandbox)
  const { exitCode, stderr } = await host.run(command, { timeoutMs: HOUR_MS })
  if (exitCode === 0) return
  throw new SwarmError('internal', `cannot copy the image's files to ${to}: ${stderr.trim()}`)
}
