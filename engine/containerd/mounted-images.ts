/**
 * The labels on a container's root snapshot that name the images which it mounts. They make
 * containerd keep those layers for as long as the container exists, even if an image is removed.
 */

const ID_PREFIX = 'io.tsswarm.mounted-image.'

/** Returns the name of the label that holds the top layer of a container's image mount. */
export function layerLabelOf(snapshotter: string, at: number): string {
  return `containerd.io/gc.ref.snapshot.${snapshotter}/${at}`
}

/** Returns the labels for the images of all mounts, which are given in their order. */
export function newMountLabels(
  snapshotter: string,
  images: readonly { readonly imageId: string; readonly chainId: string }[],
): ReadonlyMap<string, string> {
  return new Map(
    images.flatMap(({ imageId, chainId }, at) => [
      [`${ID_PREFIX}${at}`, imageId],
      [layerLabelOf(snapshotter, at), chainId],
    ]),
  )
}

/** Returns the IDs of the images that the labels name. */
export function listMountedImages(labels: ReadonlyMap<string, string>): readonly string[] {
  return [...new Set([...labels].flatMap(([name, id]) => (name.startsWith(ID_PREFIX) ? [id] : [])))]
}
