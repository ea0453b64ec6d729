/**
 * Tests encryption of the agent's state. Decryption must return the original bytes, and must fail
 * if the ciphertext was altered.
 */
import { expect, test } from 'vitest'
import { newStateSeal } from './state-seal.ts'

const key = new Uint8Array(32).fill(7)
const text = new TextEncoder().encode('PASSWORD=letmein')

test.each([0, 1, 16, 100_000])('a state of %i bytes survives sealing and opening', (length) => {
  const plain = new Uint8Array(length).fill(3)
  const seal = newStateSeal(key)

  expect(new Uint8Array(seal.tryOpen(seal.seal(plain)) ?? [])).toEqual(plain)
})

test('sealed bytes do not contain the plaintext, and differ each time', () => {
  const seal = newStateSeal(key)
  const [one, two] = [Buffer.from(seal.seal(text)), Buffer.from(seal.seal(text))]

  expect(one.includes('letmein')).toBe(false)
  expect(one.equals(two)).toBe(false)
})

test.each([
  ['changed in its nonce', (bytes: Uint8Array) => flip(bytes, 0)],
  ['changed in its body', (bytes: Uint8Array) => flip(bytes, 14)],
  ['changed in its tag', (bytes: Uint8Array) => flip(bytes, bytes.length - 1)],
  ['cut off', (bytes: Uint8Array) => bytes.subarray(0, -1)],
  ['shorter than a tag', (bytes: Uint8Array) => bytes.subarray(0, 20)],
  ['empty', () => new Uint8Array()],
])('a file that is %s cannot be opened', (_, damage) => {
  const seal = newStateSeal(key)

  expect(seal.tryOpen(damage(seal.seal(text)))).toBeUndefined()
})

test('another key cannot open the state', () => {
  const sealed = newStateSeal(key).seal(text)

  expect(newStateSeal(new Uint8Array(32)).tryOpen(sealed)).toBeUndefined()
})

function flip(bytes: Uint8Array, at: number): Uint8Array {
  const copy = Uint8Array.from(bytes)
  copy[at] = (copy[at] ?? 0) ^ 1
  return copy
}
