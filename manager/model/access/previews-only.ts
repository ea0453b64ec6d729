/** Keeps a token for previews only from making a service or a volume that lasts (docs/previews.md). */
import { emptySwarmVolume, type VolumeChange } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { findPreview, isPreviewVolume, isProtectedByUser } from '../stack-settings/previews.ts'
import { findStackName } from '../stacks.ts'
import { type ApiCaller, isInScope, newDenial } from './access.ts'

/** Throws if a write creates or changes a service of the caller's scope that would not expire. */
export function checkOnlyPreviews(caller: ApiCaller, before: View, after: View): void {
  if (!isForPreviews(before, caller)) return
  for (const service of after.services.list()) {
    const { name, labels } = service.spec?.annotations ?? {}
    const stack = findStackName(service)
    // A rollback can end an expiry, and the login of previews with it, and change no service.
    const isChanged = service !== before.services.get(service.id) || findPreview(before, stack)
    if (isChanged && isInScope(caller, labels) && findPreview(after, stack) === undefined)
      throw newDenial(
        caller,
        `may deploy only previews, and service ${name} would not expire: use "tsswarm stack deploy --expires"`,
      )
  }
}

/** An expiry spares a volume that a user has filled or protected, and one that no preview has made. */
export function checkVolumeExpires(
  view: View,
  caller: ApiCaller,
  { name, action }: VolumeChange,
): void {
  const isLasting =
    action?.kind === 'set'
      ? !isPreviewVolume(view, name) ||
        isProtectedByUser({ ...emptySwarmVolume, settings: action.set })
      : ['fill', 'restore', 'adopt'].includes(action?.kind ?? '')
  if (isLasting && isForPreviews(view, caller))
    throw newDenial(
      caller,
      `may deploy only previews, and volume ${name} would not expire: let the preview's services fill it, or ask an administrator`,
    )
}

export function checkMayKeep(view: View, caller: ApiCaller, stack: string): void {
  if (isForPreviews(view, caller))
    throw newDenial(caller, `may deploy only previews: ask an administrator to keep stack ${stack}`)
}

function isForPreviews(view: View, { tokenId }: ApiCaller): boolean {
  return view.tokens.get(tokenId)?.previewsOnly === true
}
