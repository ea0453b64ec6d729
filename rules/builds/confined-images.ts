/**
 * Names the images of confined builds, which callers make who may only deploy a stack
 * (docs/builds.md#builds-with-a-token). The node renames each tag, so such a build cannot take a name
 * that anybody else uses. No registry has these repositories, and a stack's name has no dot.
 */
import {
  formatFamiliar,
  type ImageReference,
  parseReference,
} from '../../lib/docker/image-reference.ts'
import { PREVIEW_TAG, TAG_LENGTH_MAX } from '../stack/preview-tags.ts'

export const CONFINED_TAG = 'tsswarm-stack'
/** The label of each image and cache mount of a confined build. Its value is the stack. */
export const CONFINED_LABEL = 'tsswarm.build.stack'
const REPOSITORY_START = 'tsswarm.'
const CONFINED_NAME = /^(?:docker\.io\/library\/)?tsswarm\.[^/]*$/

/** `shop-web` of the stack `shop` becomes `tsswarm.shop-web:tsswarm-stack.shop`. */
export function toConfinedImage(image: string, stack: string): string {
  const familiar = formatFamiliar(parseReference(image))
  const colon = familiar.lastIndexOf(':')
  const words = familiar
    .slice(0, colon)
    .toLowerCase()
    .split(/[/:[\]]+/)
  const repository = words.filter((word) => word !== '').join('.')
  const given = `.${familiar.slice(colon + 1)}`.replace(`.${PREVIEW_TAG}.${stack}`, '')
  const tag = `${CONFINED_TAG}.${stack}${/^(?:\.latest)?$/.test(given) ? '' : given.replace(/^\.?/, '.')}`
  return `${REPOSITORY_START}${repository}:${tag.slice(0, TAG_LENGTH_MAX)}`
}

/** Returns whether a name is in a repository of confined builds. It may have a digest. */
export function isConfinedImage(name: string): boolean {
  return CONFINED_NAME.test(name) && (name.includes(`:${CONFINED_TAG}.`) || name.includes('@'))
}

/** Returns the stack that the tag of a confined build names, whether or not the image exists. */
export function findConfinedStack({ repository, tag = '' }: ImageReference): string | undefined {
  const [start, stack] = tag.split('.')
  return start === CONFINED_TAG && repository.startsWith(`library/${REPOSITORY_START}`)
    ? stack
    : undefined
}

export function isConfinedTag(name: string): boolean {
  return isConfinedImage(name) && !name.includes('@')
}
