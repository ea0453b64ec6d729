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
export function newExpiryAudit({
  audit,
  nodeId,
  isLeading,
}: ExpiryAuditOptions): (changes: readonly Change[] | undefined, view: View) => void {
  let known = new Set<string>()
  return (changes, view) => {
    if (changes?.every(({ table }) => table !== 'stackSettings')) return
    const expired = listPreviews(view).filter(({ preview }) => preview.end === 'expired')
    const fresh = expired.filter(({ preview }) => !known.has(preview.id))
    known = new Set(expired.map(({ preview }) => preview.id))
    for (const { stack } of changes !== undefined && isLeading() ? fresh : [])
      audit.append({
        Time: new Date().toISOString(),
        Node: view.nodes.get(nodeId)?.description?.hostname ?? nodeId,
        User: '',
        Role: '',
        TokenID: '',
        From: 'swarm',
        Action: 'expire stack',
        Object: stack,
        Result: 'ok',
        Status: 200,
      })
  }
}
