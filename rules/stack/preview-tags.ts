/**
 * Names the images that are built for a preview (docs/previews.md). The command chooses such a tag,
 * and the node that has built the image removes the tag when no service needs it any more.
 */
export const PREVIEW_TAG = 'tsswarm-preview'
export const TAG_LENGTH_MAX = 128

/** The name of the stack keeps previews from replacing each other's tag in one repository. */
export function toPreviewImage(image: string, stack: string): string {
  const start = image.lastIndexOf(':')
  const hasTag = start > image.lastIndexOf('/')
  const tag = [PREVIEW_TAG, stack, ...(hasTag ? [image.slice(start + 1)] : [])].join('.')
  return `${hasTag ? image.slice(0, start) : image}:${tag.slice(0, TAG_LENGTH_MAX)}`
}

export function isPreviewImage(name: string): boolean {
  return name.includes(`:${PREVIEW_TAG}.`) && !name.includes('@')
}
