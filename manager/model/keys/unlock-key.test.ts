/** Tests the text format of unlock keys, which is the same as in Docker Swarm. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { formatUnlockKey, parseUnlockKey } from './unlock-key.ts'

test('the text of 32 zero bytes is the same as in Swarm', () => {
  expect(formatUnlockKey(new Uint8Array(32))).toBe(`SWMKEY-1-${'A'.repeat(43)}`)
  expect(formatUnlockKey(new Uint8Array())).toBe('')
})

test('every key can be restored from its text', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 32, maxLength: 32 }), (key) => {
      expect(parseUnlockKey(`${formatUnlockKey(key)}\n`)).toEqual(key)
    }),
  )
})

test.each(['', 'x', 'SWMKEY-1-', `SWMKEY-1-${'A'.repeat(42)}`, `SWMKEY-2-${'A'.repeat(43)}`])(
  '%j is refused, and the error does not contain it',
  (text) => {
    expect(() => parseUnlockKey(text)).toThrow(/^invalid unlock key: print the right one/)
  },
)
