/**
 * The Random interface provides random numbers for IDs, tokens and jitter. In production, they come
 * from the kernel's secure generator (`lib/io/random.ts`).
 *
 * This file also has a seeded generator for the simulator. It uses xoshiro128**, with the seed
 * expanded by splitmix32. Each part of a simulation gets its own generator from `split(name)`.
 * Drawing more numbers in one part therefore does not change the numbers in the others.
 */

export interface Random {
  bytes(length: number): Uint8Array
  /** Returns a random integer in [0, `below`). `below` must be between 1 and 2^32. */
  integer(below: number): number
}

export interface SeededRandom extends Random {
  /**
   * Returns a new, independent generator. `name` identifies the part of the simulation that will
   * use it.
   */
  split(name: string): SeededRandom
  /** Returns a random number in [0, 1). */
  fraction(): number
}

/**
 * Returns a generator that always gives the same numbers for the same seed. It is only for the
 * simulator and tests.
 */
export function newSeededRandom(seed: number | string): SeededRandom {
  const text = String(seed)
  let mix = 0x9e3779b9
  for (let i = 0; i < text.length; i++) mix = Math.imul(mix ^ text.charCodeAt(i), 0x01000193) >>> 0
  const splitmix = (): number => {
    mix = (mix + 0x9e3779b9) >>> 0
    let z = mix
    z = Math.imul(z ^ (z >>> 16), 0x85ebca6b)
    z = Math.imul(z ^ (z >>> 13), 0xc2b2ae35)
    return (z ^ (z >>> 16)) >>> 0
  }
  let a = splitmix()
  let b = splitmix()
  let c = splitmix()
  let d = splitmix() | 1
  const rotl = (x: number, k: number): number => ((x << k) | (x >>> (32 - k))) >>> 0
  const next = (): number => {
    const result = Math.imul(rotl(Math.imul(b, 5) >>> 0, 7), 9) >>> 0
    const t = (b << 9) >>> 0
    c = (c ^ a) >>> 0
    d = (d ^ b) >>> 0
    b = (b ^ c) >>> 0
    a = (a ^ d) >>> 0
    c = (c ^ t) >>> 0
    d = rotl(d, 11)
    return result
  }
  return {
    bytes: (length) => {
      const out = new Uint8Array(length)
      for (let i = 0; i < length; i++) out[i] = next() & 0xff
      return out
    },
    integer: (below) => Math.floor((next() / 2 ** 32) * below),
    fraction: () => next() / 2 ** 32,
    split: (name) => newSeededRandom(`${text}/${name}`),
  }
}
