/**
 * The control loop that ends the verifications of deployments, and rolls a failed one back
 * (docs/failed-deployments.md). The failure is stored first, so a new leader goes on with the
 * rollback. A rollback has no verification, so it is never rolled back itself.
 */
import { SwarmError } from '../../lib/errors.ts'
import { emptyCaller, emptyStackRollback, type WriteRequest } from '../../proto/gen/control.ts'
import type { Stack } from '../../proto/gen/objects.ts'
import type { Verification } from '../../proto/gen/verification.ts'
import { limitText } from '../model/following/state.ts'
import { MANAGERS } from '../model/history/service-history.ts'
import { planUndo } from '../model/history/undo.ts'
import { isRollbackDue, judgeVerification } from '../model/history/verification.ts'
import { listRevisions } from '../model/stacks.ts'
import { type KeyOutcome, NOTHING, newReconciler } from '../orchestrator/reconciler.ts'
import { type Change, changedId, mergeChanges } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'
import type { Reconcile, Round } from '../store/round.ts'

const NOTES_MAX = 20

/** `handleWrite` handles the rollback like a user's request. */
export function newVerificationReconciler(handleWrite: Handle<WriteRequest>): Reconcile {
  const watched = new Set<string>()
  return newReconciler({
    listTouched: ({ view, changed }) => {
      const ids = changed.all ? [...view.stacks.list()].map(({ id }) => id) : changed.ids.stacks
      for (const id of ids) {
        const verification = view.stacks.get(id)?.verification
        if (verification?.state === 'open' || (verification && isRollbackDue(verification)))
          watched.add(id)
        else watched.delete(id)
      }
      return watched
    },
    reconcileKey: (round, id) => {
      const stack = round.view.stacks.get(id)
      const verification = stack?.verification
      if (stack === undefined || verification === undefined) return NOTHING
      if (verification.state === 'open') return verify(round, stack, verification)
      return isRollbackDue(verification)
        ? { changes: rollBack(round, stack, verification, handleWrite) }
        : NOTHING
    },
    subjectOf: (id) => ({ table: 'stacks', id }),
    keysPerRound: 20,
  })
}

function verify(round: Round, stack: Stack, verification: Verification): KeyOutcome {
  const judgement = judgeVerification(round, stack, verification)
  const ended = {
    ...verification,
    troubles: [],
    pages: [],
    endedClusterMs: round.now,
    endedWallMs: round.wallMs,
  }
  switch (judgement.kind) {
    case 'open':
    case 'held':
      return { changes: [], nextMs: judgement.nextMs }
    case 'passed':
    case 'replaced':
      return { changes: [put(stack, { ...ended, state: judgement.kind })] }
    case 'failed': {
      const { culpritId, tasks } = judgement
      const reason = limitText(judgement.reason)
      const obstacle = verification.obstacle || judgement.obstacle
      const found = { ...ended, reason, obstacle, culpritId, tasks }
      return { changes: [put(stack, { ...found, state: 'failed' })] }
    }
    default:
      return judgement satisfies never
  }
}

function rollBack(
  { view, now, wallMs, random }: Round,
  stack: Stack,
  verification: Verification,
  handleWrite: Handle<WriteRequest>,
): readonly Change[] {
  const { name, revision } = stack
  const { formerRevision, culpritId } = verification
  const giveUp = (obstacle: string) => [put(stack, { ...verification, obstacle })]
  if (listRevisions(view, name)[0]?.id !== stack.id) return giveUp('the stack was changed again')
  const undo = planUndo(view, name, formerRevision, culpritId)
  const stackRollback = { ...emptyStackRollback, name, revision: formerRevision }
  const request = { caller: emptyCaller, body: { kind: 'stackRollback', stackRollback } } as const
  const reason = `revision ${revision} failed`
  const context = {
    now,
    wallMs,
    random,
    caller: emptyCaller,
    managers: [],
    author: MANAGERS,
    reason,
  }
  let changes: readonly Change[]
  try {
    changes = mergeChanges(handleWrite(undo.view, request, context).changes)
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    return giveUp(limitText(`the rollback was refused: ${error.message}`))
  }
  const created = changes.flatMap((each) =>
    each.table === 'stacks' && each.kind === 'create' ? each.object.revision : [],
  )
  const rollbackRevision = created.at(-1)
  if (rollbackRevision === undefined)
    return giveUp(undo.notes.at(-1) ?? 'a rollback would change nothing')
  const notes = undo.notes.slice(0, NOTES_MAX)
  return [
    ...changes.filter((each) => changedId(each) !== stack.id),
    put(stack, { ...verification, rollbackRevision, notes }),
  ]
}

function put(stack: Stack, verification: Verification): Change {
  return { kind: 'update', table: 'stacks', object: { ...stack, verification } }
}
