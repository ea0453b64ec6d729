/** Records in the leader's audit log that it has rolled a change back, which no API request shows. */
import { isStack, type Subject } from '../../manager/model/history/verification.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import { nameOf } from '../../proto/object-name.ts'
import { type ExpiryAuditOptions, recordOwnAction } from './expiry-audit.ts'

/** Returns the function to call for each applied entry. A snapshot has no `changes`. */
export function newRollbackAudit(
  options: ExpiryAuditOptions,
): (changes: readonly Change[] | undefined, view: View) => void {
  let known = new Set<string>()
  return (changes, view) => {
    const changed = changes?.flatMap((each) =>
      each.kind !== 'remove' && (each.table === 'stacks' || each.table === 'services')
        ? each.object
        : [],
    )
    if (changed?.length === 0) return
    const undone = (changed ?? [...view.stacks.list(), ...view.services.list()]).flatMap(listUndone)
    const fresh = undone.filter(({ key }) => !known.has(key))
    if (changed === undefined) known = new Set()
    for (const { key } of undone) known.add(key)
    for (const { kind, name, reason } of changed !== undefined && options.isLeading() ? fresh : [])
      recordOwnAction(options, view, { Action: `roll back ${kind}`, Object: name, Reason: reason })
  }
}

function listUndone(subject: Subject) {
  const [kind, name, verifications] = isStack(subject)
    ? ['stack', subject.name, [subject.verification]]
    : ['service', nameOf(subject), subject.history.map((each) => each.verification)]
  return verifications.flatMap((each) =>
    each?.rollbackRevision
      ? { key: `${subject.id} ${each.rollbackRevision}`, kind, name, reason: each.reason }
      : [],
  )
}
