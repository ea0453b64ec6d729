/**
 * Gives the images that a preview builds their own tags (docs/previews.md). With the tags in the
 * file, a pull request could replace the image that production runs or follows.
 */

import { join } from 'node:path'
import type { Project } from '../../lib/compose/project.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { IMAGE } from '../../lib/docker/spec-paths.ts'
import { replaceImages } from '../../lib/dockerfile/replace-images.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  at,
  type Json,
  labelsAt,
  listAt,
  objectAt,
  parseJson,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { BUILT_FOR_LABEL } from '../../rules/builds/image-stack.ts'
import { type Build, fullNameOf, imageOf } from '../../rules/stack/map-build.ts'
import { toPreviewImage } from '../../rules/stack/preview-tags.ts'
import { type ContextFiles, locateDockerfile } from '../build/pack-context.ts'
import type { Flags, Invocation } from '../command.ts'
import { readText } from '../text/read-text.ts'
import type { StoredSettings } from './stored-settings.ts'

export function isPreviewOf(flags: Flags, { Preview, Services }: StoredSettings): boolean {
  return flags.isGiven('expires') || (Preview !== undefined && Services.length > 0)
}

/** Maps the full name of a built image in the file to the name that the preview gives it. */
export type OwnImages = ReadonlyMap<string, string>

/** Returns no names unless this deployment builds images for a preview. */
export async function chooseOwnImages(
  { flags, client }: Pick<Invocation, 'flags' | 'client'>,
  { model }: Project,
  { stack, stored }: { readonly stack: string; readonly stored: StoredSettings },
): Promise<OwnImages> {
  if (!isPreviewOf(flags, stored) || flags.has('no-build')) return new Map()
  const built = Object.entries(objectAt(model, 'services'))
    .filter(([, service]) => at(service, 'build') !== undefined)
    .flatMap(([key, service]) => [
      { image: imageOf(stack, key, service), isWritten: textAt(service, 'image') !== '' },
      ...textsAt(service, 'build', 'tags').map((image) => ({ image, isWritten: true })),
    ])
    .filter(({ image }) => !image.includes('@'))
  if (built.length === 0) return new Map()
  const taken = new Set(
    listAt(await client.get('/services'))
      .filter((service) => textAt(service, 'Spec', 'Labels', STACK_LABEL) !== stack)
      .map((service) => findFullName(textAt(service, 'Spec', ...IMAGE).replace(/@.*/, ''))),
  )
  // An image without a name in the file always gets the preview's tag, so that it is removed later.
  const own = built.filter(
    ({ image, isWritten }) =>
      !isWritten || taken.has(fullNameOf(image)) || !namesPreview(image, stack),
  )
  return new Map(own.map(({ image }) => [fullNameOf(image), toPreviewImage(image, stack)]))
}

/** Returns the files of a build, changed to use the preview's images where they name the file's. */
export function withOwnBases(files: ContextFiles, build: Build, images: OwnImages): ContextFiles {
  if (images.size === 0) return files
  const { given, args } = readDockerfile(files, build)
  const own = findFullName(build.image)
  const text = replaceImages(given, args, (image) => {
    const other = images.get(findFullName(image))
    // An image that builds on its own earlier version has no such version in a new preview.
    return other !== undefined && ![other, image].some((each) => findFullName(each) === own)
      ? other
      : undefined
  })
  if (text === given) return files
  return { ...locateDockerfile(build.folder, { text }), ownRules: files.ownRules }
}

/** Returns the full names of the other images that a build starts from or copies from. */
export function listBases(files: ContextFiles, build: Build): readonly string[] {
  const { given, args } = readDockerfile(files, build)
  const bases: string[] = []
  replaceImages(given, args, (image) => void bases.push(findFullName(image)))
  return bases.filter((base) => base !== findFullName(build.image))
}

function readDockerfile(files: ContextFiles, build: Build) {
  const path = join(build.folder, files.dockerfile)
  const args = labelsAt(parseJson(new Map(build.query).get('buildargs') ?? '{}'))
  return { given: files.extra?.text ?? readText(path, path), args }
}

/** The tag `pr-42` names the preview `shop-pr-42` too, but `42` could be a version. */
function namesPreview(image: string, stack: string): boolean {
  const toWords = (text: string): string => `-${text.toLowerCase().replaceAll(/[^a-z\d]+/g, '-')}-`
  const words = stack.split(/[-_.]/)
  const end = toWords(words.slice(-2).join('-'))
  const isInTag = /[a-z]/.test(end) && toWords(parseReference(image).tag ?? '').includes(end)
  return isInTag || toWords(image).includes(toWords(stack))
}

/** Returns an empty string for a text that is not the name of an image. */
function findFullName(image: string): string {
  try {
    return fullNameOf(image)
  } catch (error) {
    if (error instanceof SwarmError) return ''
    throw error
  }
}

export function withOwnImages(project: Project, stack: string, images: OwnImages): Project {
  if (images.size === 0) return project
  const services = Object.entries(objectAt(project.model, 'services'))
  const toOwn = (image: string): string => images.get(findFullName(image)) ?? image
  const toBuild = (build: Json): Json => ({
    ...objectAt(build),
    tags: textsAt(build, 'tags').map(toOwn),
    // The label gives another digest than production's build of the same files, which must stay.
    labels: { ...objectAt(build, 'labels'), [BUILT_FOR_LABEL]: stack },
  })
  const own = services.map(([key, service]) => {
    const build = at(service, 'build')
    if (build === undefined && textAt(service, 'image') === '') return [key, service]
    const image = toOwn(imageOf(stack, key, service))
    return [key, { ...objectAt(service), image, ...(build && { build: toBuild(build) }) }]
  })
  return { ...project, model: { ...project.model, services: Object.fromEntries(own) } }
}
