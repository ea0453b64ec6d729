/** Tests how a daemon tells its own host from a clone. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import {
  findCloneSign,
  type HostMarks,
  loadHostMarks,
  readHardware,
  saveHostMarks,
} from './host-marks.ts'

const SAVED: HostMarks = { hardware: ['uuid', 'card'], folder: '7', hostname: 'h2', mac: 'a' }
const folder = mkdtempSync(join(tmpdir(), 'tsswarm-marks-'))

afterAll(() => rmSync(folder, { recursive: true }))

test.each<[string, boolean, Partial<HostMarks>, 'same' | 'new']>([
  ['a reboot', false, {}, 'same'],
  ['a new address and name', false, { hostname: 'h9' }, 'new'],
  ['a new name while the link is down', false, { hostname: 'h9', mac: '' }, 'new'],
  ['a new card', false, { hardware: ['uuid', 'other'], mac: 'b' }, 'new'],
  ['a new UUID', false, { hardware: ['other', 'card'] }, 'same'],
  ['hardware that cannot be read', false, { hardware: [] }, 'same'],
  ['a state directory on a new disk', false, { folder: '8' }, 'same'],
  ['a copied machine with a static address', true, { hardware: ['other'] }, 'same'],
  ['a copied state directory', true, { folder: '8' }, 'new'],
  ['a copied system container', true, { hostname: 'h9', mac: 'b' }, 'new'],
])('%s counts as a clone: %s', (_name, isClone, change, address) => {
  expect(findCloneSign(SAVED, { ...SAVED, ...change }, address === 'same') !== undefined).toBe(
    isClone,
  )
})

test('only the marks of hardware that outlast a reboot are read', () => {
  const put = (path: string, text: string): void => {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), `${text}\n`)
  }
  for (const [name, type] of Object.entries({ card: '0', random: '1', virtual: '0' })) {
    put(`net/${name}/address`, name)
    put(`net/${name}/addr_assign_type`, type)
    if (name !== 'virtual') put(`net/${name}/device`, '')
  }
  put('dmi/id/product_uuid', '12-AB')
  expect(readHardware(folder)).toEqual(['12-ab', 'card'])
  put('dmi/id/product_uuid', 'FF-FF')
  expect(readHardware(folder)).toEqual(['card'])
})

test('saved marks are read back, and damaged ones lock no host out', () => {
  const path = join(folder, 'host.json')
  saveHostMarks(path, SAVED)
  expect(loadHostMarks(path)).toEqual(SAVED)
  writeFileSync(path, '{"hardware":')
  expect(loadHostMarks(path)).toBeUndefined()
})
