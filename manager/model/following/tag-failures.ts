/**
 * Decides what a failed image means for a service that follows a tag: after the rollback, the
 * digest is not deployed again.
 */
import type { FailedVersion, Following } from '../../../proto/gen/following.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { withFailed } from './state.ts'
import { findTagSettings, isOfSource } from './tag-settings.ts'

export function imageOf(spec: ServiceSpec | undefined): string {
  return spec?.task?.container?.image ?? ''
}

/** Returns an empty string if the image is not pinned. */
export function digestOf(image: string): string {
  return image.split('@')[1] ?? ''
}

/** Returns the image with the first twelve digits of its digest, as histories show it. */
export function formatImage(image: string): string {
  return image.replace(/(@sha\d+:.{12}).*/, '$1')
}

/** Returns whether the following has brought the service's image, and a rollback would remove it. */
export function isFollowedUpdate({ following, spec, previousSpec }: Service): boolean {
  const image = imageOf(spec)
  return following?.deployed === image && imageOf(previousSpec) !== image
}

/** Finds a failure by its digest, because one image can have several tags. */
export function findFailure({ failed }: Following, digest: string): FailedVersion | undefined {
  return failed.find(({ version }) => digestOf(version) === digest)
}

/** Returns the following of a service that a rollback takes to the spec `target`. */
export function afterRollback(
  { following, spec }: Service,
  target: ServiceSpec | undefined,
  { message: reason, wallMs }: { readonly message: string; readonly wallMs: number },
): Following | undefined {
  if (following === undefined) return undefined
  const [version, settings] = [imageOf(spec), findTagSettings(target)]
  // The owner has not agreed to run whatever is pushed to another repository or tag.
  const isAgreed = settings === undefined || isOfSource(settings, version)
  const kept = isAgreed ? following : { ...following, owner: undefined }
  const isLeft = !['', digestOf(imageOf(target))].includes(digestOf(version))
  return isLeft ? withFailed(kept, { version, reason, wallMs }) : kept
}
