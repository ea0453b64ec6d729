/** Records in the leader's audit log that a preview's time is over, which no API request shows. */
import type { AuditLog } from '../../api/access/audit-log.ts'
import { listPreviews } from '../../manager/model/stack-settings/previews.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'

export type ExpiryAuditOptions = {
  readonly audit: Pick<AuditLog, 'append'>
  readonly nodeId: string
  readonly isLeading: () => boolean
}

/** Returns the function to call for each applied entry. A snapshot has no `changes`. */
export function newExpiryAudit(
  options: ExpiryAuditOptions,
): (changes: readonly Change[] | undefined, view: View) => void {
  let known = new Set<string>()
  return (changes, view) => {
    if (changes?.every(({ table }) => table !== 'stackSettings')) return
    const expired = listPreviews(view).filter(({ preview }) => preview.end === 'expired')
    const fresh = expired.filter(({ preview }) => !known.has(preview.id))
    known = new Set(expired.map(({ preview }) => preview.id))
    for (const { stack } of changes !== undefined && options.isLeading() ? fresh : [])
      recordOwnAction(options, view, { Action: 'expire stack', Object: stack })
  }
}

export function recordOwnAction(
  { audit, nodeId }: ExpiryAuditOptions,
  view: View,
  deed: { readonly Action: string; readonly Object: string; readonly Reason?: string },
): void {
  const Node = view.nodes.get(nodeId)?.description?.hostname ?? nodeId
  const author = { Node, User: '', Role: '', TokenID: '', From: 'swarm' }
  audit.append({ Time: new Date().toISOString(), ...author, ...deed, Result: 'ok', Status: 200 })
}
