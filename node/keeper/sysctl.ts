/**
 * Changes kernel settings under /proc/sys, like `sysctl -w`. It spawns no process and does not need
 * procps, which may not be installed.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'

const ROOT = '/proc/sys'
const PATH = /^(?:net|fs|kernel)(?:\/[A-Za-z0-9_.-]+)+$/

/**
 * Changes a kernel setting such as `net/ipv4/ip_forward`. Throws a SwarmError: `not-found` if the
 * kernel does not have the setting, `permission-denied` if it cannot be changed.
 */
export function writeSysctl(path: string, value: string): void {
  const file = join(ROOT, path)
  if (!PATH.test(path) || path.split('/').includes('..')) {
    throw new SwarmError('invalid-argument', `"${path}" is not a valid kernel setting`)
  }
  if (!existsSync(file)) throw new SwarmError('not-found', `the kernel has no setting ${path}`)
  if (readFileSync(file, 'utf8').trim() === value) return
  try {
    writeFileSync(file, value)
  } catch (cause) {
    throw new SwarmError('permission-denied', `kernel setting ${path} cannot be set to ${value}`, {
      cause,
    })
  }
}
