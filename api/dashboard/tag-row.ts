/** Describes for the dashboard how a service follows its tag. */
import { findFollowed, getTagStatus } from '../../manager/model/following/tag-status.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { TagRow } from '../../rules/api/overview.ts'

/** Returns undefined if the service follows nothing. */
export function toTagRow(service: Service): TagRow | undefined {
  const followed = findFollowed(service)
  if (followed === undefined) return undefined
  const { settings, following } = followed
  const { source, state, message, isChecking } = getTagStatus(followed)
  return {
    Source: source,
    IntervalMs: settings.intervalMs,
    Owner: following.owner?.name ?? '',
    State: state,
    Message: message,
    IsChecking: isChecking,
    Failed: following.failed.map(({ version, reason, wallMs }) => ({
      ID: version,
      Reason: reason,
      Time: wallMs,
    })),
  }
}
