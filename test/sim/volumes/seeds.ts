/**
 * Some seeds are about volumes. Their runs have fewer nodes, services and faults, but each
 * service has a volume, users send requests about volumes, and faults aim at the homes.
 */

export const VOLUME_SEED_EVERY = 6

export function isVolumeSeed(seed: number): boolean {
  return seed % VOLUME_SEED_EVERY === 0
}

/** Returns the first `count` seeds about volumes that are at least `from`. */
export function listVolumeSeeds(from: number, count: number): readonly number[] {
  const first = Math.ceil(from / VOLUME_SEED_EVERY)
  return Array.from({ length: count }, (_, at) => (first + at) * VOLUME_SEED_EVERY)
}
