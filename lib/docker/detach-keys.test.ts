/**
 * Tests that a terminal's detach key sequence is recognised even if it is split across chunks, and
 * that no other input is lost.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { DetachKeys } from './detach-keys.ts'

/**
 * Feeds in the input chunks one at a time. Returns the input that was forwarded to the process, and
 * whether the detach sequence was recognised.
 */
function typeAll(keys: string, pieces: readonly string[]): readonly [string, boolean] {
  const detach = new DetachKeys(keys)
  let passed = ''
  for (const piece of pieces) {
    const { data, isDetached } = detach.pass(Buffer.from(piece, 'latin1'))
    passed += Buffer.from(data).toString('latin1')
    if (isDetached) return [passed, true]
  }
  return [passed, false]
}

describe('DetachKeys', () => {
  test.each([
    ['', ['ls\r'], 'ls\r', false],
    ['', ['ls\x10\x11more'], 'ls', true],
    ['', ['ls\x10', '\x11'], 'ls', true],
    ['', ['\x10', 'x'], '\x10x', false],
    ['', ['\x10\x10\x11'], '\x10', true],
    ['ctrl-a', ['a\x01'], 'a', true],
    ['ctrl-],q', ['\x1d', 'q'], '', true],
    ['a,b,a,c', ['abac'], '', true],
  ])('with keys "%s" %j passes %j, detached: %s', (keys, pieces, passed, isDetached) => {
    expect(typeAll(keys, pieces)).toEqual([passed, isDetached])
  })

  test.each(['ctrl-p,', 'ctrl-1', 'ab', 'ü'])('refuses "%s"', (keys) => {
    expect(() => new DetachKeys(keys)).toThrow('in detach keys')
  })

  test('finds the key sequence however the input is split into chunks', async () => {
    const text = fc.string({ unit: fc.constantFrom('a', 'b', 'c') })
    await fc.assert(
      fc.property(fc.array(text), (pieces) => {
        const all = pieces.join('')
        const at = all.indexOf('aab')

        const [passed, isDetached] = typeAll('a,a,b', pieces)

        expect(isDetached).toBe(at >= 0)
        // Input that does not contain the detach sequence must be forwarded. Only the last one or
        // two characters may stay in the buffer, because they could be the start of the sequence.
        expect(at < 0 ? all.startsWith(passed) && all.length - passed.length < 3 : passed).toBe(
          at < 0 ? true : all.slice(0, at),
        )
      }),
    )
  })
})
