/**
 * The Random interface, and a seeded generator for the simulator. Random numbers are used for IDs,
 * tokens and jitter. In production they come from the kernel's secure generator
 * (`node/io/random.ts`). The seeded generator is xoshiro128**, and its seed is expanded with
 * splitmix32. `split(name)` returns an independent generator, so that extra draws in one part of a
 * simulation do not change the numbers in other parts.
 */

export interface Random {
  bytes(length: number): Uint8Array
  /** Returns a random integer in [0, `below`). `below` must be between 1 and 2^32. */
  integer(below: number): number
}

export interface SeededRandom extends Random {
  /** Returns an independent generator for the named part of the simulation. */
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
