/**
 * Detects whether this host supports recursive read-only bind mounts, which also make all submounts
 * read-only. This depends on the versions of the kernel and of runc.
 */
import { release } from 'node:os'
import { parseJsonObject, textsAt } from '../../lib/json/json.ts'
import { isAtLeast } from '../containerd/spec/kernel-release.ts'
import type { MountHost } from '../containerd/spec/mounts.ts'
import type { Host } from '../runtime/host.ts'

export async function readMountHost(host: Host): Promise<MountHost> {
  if (!isAtLeast(release(), [5, 12])) return { hasReadOnlyTrees: false }
  // A runc without the `features` command is too old to support recursive read-only mounts.
  const answer = await host.run(['runc', 'features']).catch(() => undefined)
  if (answer?.exitCode !== 0) return { hasReadOnlyTrees: false }
  const options = textsAt(parseJsonObject(answer.stdout, 'the output of runc'), 'mountOptions')
  return { hasReadOnlyTrees: options.includes('rro') }
}
