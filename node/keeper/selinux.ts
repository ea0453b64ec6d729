/**
 * Warns on hosts that enforce SELinux, because containers run without SELinux labels. Docker
 * behaves the same way without its `selinux-enabled` option.
 */
import { readText } from '../../lib/io/read-text.ts'

/** This file exists if SELinux is active. It contains 1 if SELinux is enforced. */
const ENFORCE_PATH = '/sys/fs/selinux/enforce'

/**
 * Returns a list with one warning for the user if this host enforces SELinux, because containers
 * run without SELinux labels. Otherwise returns an empty list. Only tests pass `path`.
 */
export function findSelinux(path: string = ENFORCE_PATH): readonly string[] {
  if (readText(path).trim() !== '1') return []
  return [
    'SELinux is enforcing, and containers run without SELinux labels: if it denies them something, ' +
      'see "SELinux" in deploy/README.md',
  ]
}
