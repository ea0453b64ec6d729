/**
 * Selects the images that a node can remove. Images used by containers are kept. For each service
 * with a container on this node, its two most recent images are also kept, to allow a rollback.
 * Other images are removed after a long period without use, or sooner if the disk fills up.
 * `pruner.ts` does the removal.
 */

export type ImageUse = {
  readonly name: string
  /** When the image was last used, in wall-clock milliseconds. */
  readonly usedMs: number
  /** The time at which each service last used the image, by service ID. */
  readonly services: ReadonlyMap<string, number>
}

export type ImageUser = { readonly image: string; readonly serviceId: string }

const KEPT_PER_SERVICE = 2

/** Returns the images that can be removed, least recently used first. */
export function listRemovable(
  images: readonly ImageUse[],
  containers: readonly ImageUser[],
): readonly ImageUse[] {
  const kept = new Set(containers.map(({ image }) => image))
  for (const serviceId of new Set(containers.map((container) => container.serviceId))) {
    const latest = images
      .filter(({ services }) => services.has(serviceId))
      .sort((a, b) => usedBy(b, serviceId) - usedBy(a, serviceId))
    for (const { name } of latest.slice(0, KEPT_PER_SERVICE)) kept.add(name)
  }
  return images.filter(({ name }) => !kept.has(name)).sort((a, b) => a.usedMs - b.usedMs)
}

function usedBy({ services }: ImageUse, serviceId: string): number {
  return services.get(serviceId) ?? 0
}
