/**
 * Gives the images that a preview builds their own tags (docs/previews.md). With the tags in the
 * file, a pull request would replace the image that production runs or follows.
 */
import type { Project } from '../../lib/compose/project.ts'
import { at, type Json, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import { fullNameOf, imageOf } from '../../lib/stack/map-build.ts'
import { toPreviewImage } from '../../lib/stack/preview-tags.ts'
import type { Flags } from '../command.ts'
import type { StoredSettings } from './stored-settings.ts'

/** It gives the image another digest than production's build of the same files, which must stay. */
export const IMAGE_LABEL = 'tsswarm.built-for'

export function isPreviewOf(flags: Flags, { Preview, Services }: StoredSettings): boolean {
  return flags.isGiven('expires') || (Preview !== undefined && Services.length > 0)
}

/** Returns the project unchanged unless this deployment builds images for a preview. */
export function withPreviewImages(
  project: Project,
  {
    flags,
    stack,
    stored,
  }: { readonly flags: Flags; readonly stack: string; readonly stored: StoredSettings },
): Project {
  if (!isPreviewOf(flags, stored) || flags.has('no-build')) return project
  const services = Object.entries(objectAt(project.model, 'services'))
  const built = new Set(
    services
      .filter(([, service]) => at(service, 'build') !== undefined)
      .flatMap(([key, service]) => [
        imageOf(stack, key, service),
        ...textsAt(service, 'build', 'tags'),
      ])
      .filter((image) => !image.includes('@'))
      .map(fullNameOf),
  )
  if (built.size === 0) return project
  const toOwn = (image: string): string =>
    built.has(fullNameOf(image)) ? toPreviewImage(image, stack) : image
  const toBuild = (build: Json): Json => ({
    ...objectAt(build),
    tags: textsAt(build, 'tags').map(toOwn),
    labels: { ...objectAt(build, 'labels'), [IMAGE_LABEL]: stack },
  })
  const own = services.map(([key, service]) => {
    const build = at(service, 'build')
    if (build === undefined && textAt(service, 'image') === '') return [key, service]
    const image = toOwn(imageOf(stack, key, service))
    return [key, { ...objectAt(service), image, ...(build && { build: toBuild(build) }) }]
  })
  return { ...project, model: { ...project.model, services: Object.fromEntries(own) } }
}
