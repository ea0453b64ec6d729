/**
 * Confines the effect of a bug to one object. If a reconciler throws while processing an object,
 * that object is skipped and the reconciler continues with the rest. The leader reports the
 * exception. Reconcilers have no expected errors, so every exception is a bug.
 */
import { messageOf } from '../../lib/errors.ts'
import type { Change } from '../store/change.ts'
import type { Problem } from '../store/round.ts'
import type { TableName } from '../store/view.ts'

/** The object that a reconciler is handling. If an exception occurs, this object is skipped. */
export type Subject = { readonly table: TableName; readonly id: string }

export type Isolated = {
  readonly changes: readonly Change[]
  readonly problems: readonly Problem[]
}

/**
 * Calls `reconcileOne` for each object and returns all the changes. An object is skipped if the
 * call throws.
 */
export function isolated<T>(
  objects: Iterable<T>,
  subjectOf: (object: T) => Subject,
  reconcileOne: (object: T) => readonly Change[],
): Isolated {
  const changes: Change[] = []
  const problems: Problem[] = []
  for (const object of objects) {
    try {
      for (const change of reconcileOne(object)) changes.push(change)
    } catch (error) {
      const reason = messageOf(error)
      problems.push({ ...subjectOf(object), reason })
    }
  }
  return { changes, problems }
}
