/**
 * Tests that `pins.json` and package.json agree with package-lock.json. After you change a
 * dependency, rewrite them with `vitest run pins.test.ts -u`, and run `npm install`.
 */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { type Pin, toDependency } from './pinned-packages.ts'

type Entry = { readonly version: string; readonly integrity?: string }

/** Libraries depend on some packages that contain nothing but types. */
const TYPES_ONLY = /node_modules\/(?:@types\/|undici-types$)/

const readJson = (path: string) => JSON.parse(readFileSync(new URL(path, import.meta.url), 'utf8'))

test('pins.json has the libraries and the Node.js of the lock file', async () => {
  const lock = readJson('../../package-lock.json')
  const entries: readonly (readonly [string, Entry])[] = Object.entries(lock.packages)
  const pinOf = ([path, { version, integrity }]: readonly [string, Entry]) => ({
    path,
    version,
    integrity,
  })
  const nodeOf = (name: string) =>
    entries.map(pinOf).find(({ path }) => path === `node_modules/node-linux-${name}`)
  const libraries = entries
    .filter(([path]) => path !== '' && !TYPES_ONLY.test(path))
    .filter(([, entry]) => ['dev', 'optional', 'devOptional'].every((mark) => !(mark in entry)))
    .map(pinOf)
  const pins = { node: { x64: nodeOf('x64'), arm64: nodeOf('arm64') }, libraries }

  expect(libraries.filter(({ integrity }) => !integrity?.startsWith('sha512-'))).toEqual([])
  await expect(`${JSON.stringify(pins, undefined, 2)}\n`).toMatchFileSnapshot('pins.json')
})

test('package.json names each pin, because npm would install newer indirect libraries', async () => {
  const manifest = readJson('../../package.json')
  const { node, libraries } = readJson('pins.json')
  const pins: readonly Pin[] = [node.arm64, node.x64, ...libraries]
  const indirect = pins
    .map(toDependency)
    .filter(([name]) => !(name in manifest.dependencies))
    .sort(([left], [right]) => left.localeCompare(right, 'en'))
  const wanted = { ...manifest, optionalDependencies: Object.fromEntries(indirect) }

  await expect(`${JSON.stringify(wanted, undefined, 2)}\n`).toMatchFileSnapshot(
    '../../package.json',
  )
})
