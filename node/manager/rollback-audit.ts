/** Records in the leader's audit log that it has rolled a deployment back, which no API request shows. */
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import type { ExpiryAuditOptions } from './expiry-audit.ts'

/** Returns the function to call for each applied entry. A snapshot has no `changes`. */
export function newRollbackAudit({
  audit,
  nodeId,
  isLeading,
}: ExpiryAuditOptions): (changes: readonly Change[] | undefined, view: View) => void {
  let known = new Set<string>()
  return (changes, view) => {
    if (changes?.every(({ table }) => table !== 'stacks')) return
    const undone = [...view.stacks.list()].filter((each) => each.verification?.rollbackRevision)
    const fresh = undone.filter(({ id }) => !known.has(id))
    known = new Set(undone.map(({ id }) => id))
    for (const { name, verification } of changes !== undefined && isLeading() ? fresh : [])
      audit.append({
        Time: new Date().toISOString(),
        Node: view.nodes.get(nodeId)?.description?.hostname ?? nodeId,
        User: '',
        Role: '',
        TokenID: '',
        From: 'swarm',
        Action: 'roll back stack',
        Object: name,
        Result: 'ok',
        Status: 200,
        Reason: verification?.reason ?? '',
      })
  }
}
