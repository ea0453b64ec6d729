/** Tests that the warning about SELinux appears only if the host enforces SELinux. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { findSelinux } from './selinux.ts'

test.each([
  ['enforcing', '1', 1],
  ['permissive', '0', 0],
])('a host with %s SELinux is checked', (_mode, text, count) => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-selinux-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'enforce'), text)

  expect(findSelinux(join(folder, 'enforce'))).toHaveLength(count)
})

test('a host without SELinux has no warning', () => {
  expect(findSelinux('/nonexistent')).toEqual([])
})
