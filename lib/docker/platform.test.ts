/** Tests the spellings of platforms, and which images a host runs. */
import { expect, test } from 'vitest'
import {
  baselineOf,
  formatPlatform,
  type ImagePlatform,
  isSamePlatform,
  listRunnable,
  parseHostPlatform,
  parsePlatform,
  runsOn,
} from './platform.ts'

const HOST = { os: 'linux', architecture: 'x86_64' }

function raw(text: string): ImagePlatform {
  const [os = '', architecture = '', variant = ''] = text.split('/')
  return { os, architecture, variant }
}

test.each([
  ['linux/x86_64', 'linux/amd64'],
  ['Linux/X86-64/v1', 'linux/amd64'],
  ['linux/amd64/v3', 'linux/amd64/v3'],
  ['linux/arm64/v8', 'linux/arm64'],
  ['linux/aarch64/8', 'linux/arm64'],
  ['linux/arm64/v8.0', 'linux/arm64'],
  ['linux/arm64/9.0', 'linux/arm64/v9'],
  ['linux/arm', 'linux/arm/v7'],
  ['linux/arm/6', 'linux/arm/v6'],
  ['linux/armel', 'linux/arm/v6'],
  ['linux/armv7l', 'linux/arm/v7'],
  ['linux/i386', 'linux/386'],
  ['linux', 'linux/amd64'],
  ['aarch64', 'linux/arm64'],
  ['windows(10.0.17763)/amd64', 'windows/amd64'],
  ['wasi/wasm32', 'wasi/wasm32'],
])('parsePlatform reads %s as %s', (text, expected) => {
  expect(formatPlatform(parsePlatform(text, HOST))).toBe(expected)
})

test.each(['foobar', '', 'linux/', '/amd64', 'linux/*', 'a/b/c/d', 'linux/amd64,linux/arm64'])(
  'parsePlatform refuses "%s"',
  (text) => {
    expect(() => parsePlatform(text, HOST)).toThrow(`invalid platform "${text}"`)
  },
)

test.each([
  ['linux/amd64/v2', 'linux/amd64/v3', true],
  ['linux/amd64/v3', 'linux/amd64/v2', false],
  ['linux/amd64/v2', 'linux/amd64', false],
  ['linux/386', 'linux/x86_64', true],
  ['linux/amd64', 'linux/386', false],
  ['linux/arm64/8', 'linux/arm64', true],
  ['linux/arm64/v9', 'linux/arm64', false],
  ['linux/arm/v5', 'linux/arm64', true],
  ['linux/arm', 'linux/arm/v6', false],
  ['linux/arm64', 'linux/amd64', false],
  ['linux/s390x', 'linux/s390x', true],
  ['linux/amd64/odd', 'linux/amd64/v4', false],
  ['windows/amd64', 'linux/amd64', false],
  ['', 'linux/amd64', true],
])('an image for "%s" runs on %s: %s', (image, host, expected) => {
  expect(runsOn(raw(image), raw(host))).toBe(expected)
})

test('listRunnable prefers the highest level, and 64 bits to 32', () => {
  const names = ['386', 'amd64', 'arm64', 'amd64/v4', 'amd64/v2']
  const entries = names.map((name) => ({ name, platform: raw(`linux/${name}`) }))

  const runnable = listRunnable(entries, raw('linux/amd64/v3'))

  expect(runnable.map(({ name }) => name)).toEqual(['amd64/v2', 'amd64', '386'])
})

test('isSamePlatform ignores the spelling, but not the level', () => {
  expect(isSamePlatform(raw('linux/aarch64'), raw('linux/arm64/v8'))).toBe(true)
  expect(isSamePlatform(raw('linux/amd64'), raw('linux/amd64/v2'))).toBe(false)
})

const V2 = 'fpu pni ssse3 cx16 sse4_1 sse4_2 popcnt lahf_lm'
const V3 = `${V2} fma movbe xsave avx f16c abm bmi1 avx2 bmi2`

test.each([
  ['x64', 'fpu avx2', 'linux/amd64', 'linux/amd64'],
  ['x64', `${V2} avx`, 'linux/amd64/v2', 'linux/amd64'],
  ['x64', V3, 'linux/amd64/v3', 'linux/amd64'],
  ['x64', `${V3} avx512f avx512dq avx512cd avx512bw avx512vl`, 'linux/amd64/v4', 'linux/amd64'],
  ['arm64', '', 'linux/arm64', 'linux/arm64'],
  ['arm', '', 'linux/arm/v7', 'linux/arm/v7'],
])('a host with %s and the flags "%s" is %s, and builds for %s', (arch, flags, own, built) => {
  const host = parseHostPlatform(arch, `model\t\t: 1\nflags\t\t: ${flags}\nbugs\t\t:\n`)

  expect([host, baselineOf(host)].map(formatPlatform)).toEqual([own, built])
})
