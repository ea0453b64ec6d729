/** Tests the fields of the Debian package. `test/e2e/install.test.ts` installs it with dpkg. */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DEPENDS, formatDebianVersion, RECOMMENDS } from './deb.ts'

test.each([
  ['29.0.0+1-0-0.3f9c2a1b', '1:1.0.0+20260203040506.3f9c2a1b'],
  ['29.0.0+1-0-0-rc-1.3f9c2a1b', '1:1.0.0~rc.1+20260203040506.3f9c2a1b'],
])('formatDebianVersion() converts %s to %s', (version, expected) => {
  expect(formatDebianVersion(version, Date.UTC(2026, 1, 3, 4, 5, 6))).toBe(expected)
})

test
  .runIf(existsSync('/usr/bin/dpkg'))
  .each(['0.1.0+20260101000000.3f9c2a1b', '29.0.0+20270101000000.5f64694a'])(
  'dpkg finds the package newer than the released %s',
  (old) => {
    const own = formatDebianVersion('29.0.0+1-0-0.3f9c2a1b', 0)

    expect(spawnSync('dpkg', ['--compare-versions', own, 'gt', old]).status).toBe(0)
  },
)

test('the package depends on what the installer requires, and recommends the rest', () => {
  const script = readFileSync(join(import.meta.dirname, '..', 'install.sh'), 'utf8')
  const [libraries = [], required = [], ...optional] = [
    ...script.replaceAll('\\\n', '').matchAll(/\bneed((?: +[\w.-]+:[\w-]+)+)/g),
  ].map(([, pairs = '']) => [...pairs.matchAll(/:(\S+)/g)].map(([, name = '']) => name))
  const namesOf = (list: readonly string[]) => list.join(' ').split(' ')

  expect(required).toContain('containerd')
  expect(optional.flat()).toContain('restic')
  expect(namesOf(DEPENDS)).toEqual(expect.arrayContaining([...libraries, ...required]))
  expect(namesOf([...DEPENDS, ...RECOMMENDS])).toEqual(expect.arrayContaining(optional.flat()))
})
