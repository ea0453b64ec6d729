/**
 * The control loop that ends the verifications of changes, and rolls a failed one back
 * (docs/failed-deployments.md). The failure is stored first, so a new leader goes on with the
 * rollback. A rollback gets a verification of its own, but is never rolled back itself.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import { emptyCaller, emptyStackRollback, type WriteRequest } from '../../proto/gen/control.ts'
import type { Service, Stack } from '../../proto/gen/objects.ts'
import type { Verification } from '../../proto/gen/verification.ts'
import { nameOfSpec } from '../../proto/object-name.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { getReplicas } from '../model/autoscaling/replicas.ts'
import { limitText } from '../model/following/state.ts'
import { wasUndone } from '../model/history/deployment-progress.ts'
import { getFormerSpec, isRestorable } from '../model/history/former-specs.ts'
import { runsAgain } from '../model/history/one-time.ts'
import { getChangedMs } from '../model/history/result.ts'
import { MANAGERS } from '../model/history/service-history.ts'
import {
  isUpgraded,
  listWaysBack,
  listWaysForward,
  planUndo,
  undoUpdate,
} from '../model/history/undo.ts'
import {
  isPending,
  isStack,
  judgeVerification,
  removesStack,
  type Subject,
} from '../model/history/verification.ts'
import { nameOfNode } from '../model/node.ts'
import { keepServiceGuards, keepStackGuards } from '../model/routes/kept-guards.ts'
import { formatNames } from '../model/routes/status.ts'
import { endRevisions, listRevisions, listStackServices } from '../model/stacks.ts'
import { keepsFailure } from '../model/update-status.ts'
import { listMounted } from '../model/volumes/homes.ts'
import { type KeyOutcome, NOTHING, newReconciler } from '../orchestrator/reconciler.ts'
import { type Change, changedId, mergeChanges } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Handle } from '../store/handler.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { end, isBeingRestored, openForService, toChange } from './requests.ts'

const NOTES_MAX = 20
/** A new stack that has failed stays this long, so that the command can read the cause and its logs. */
const REMOVAL_MS = 5 * SECOND_MS
/** A judgement reads all tasks, so a large service is judged at most once a second. */
const LARGE_REPLICAS = 500

/** `handleWrite` handles the rollback of a stack like a user's request. */
export function newVerificationReconciler(handleWrite: Handle<WriteRequest>): Reconcile {
  /** The keys are `stacks/ID` and `services/ID`. These few are checked after each change. */
  const stacks = new Set<string>()
  const judgedMs = new Map<string, number>()
  return newReconciler({
    listTouched: (round) => {
      const { view, changed } = round
      const ids = changed.all ? [...view.stacks.list()].map(({ id }) => id) : changed.ids.stacks
      for (const id of ids)
        if (isPending(view.stacks.get(id))) stacks.add(`stacks/${id}`)
        else stacks.delete(`stacks/${id}`)
      for (const [key, ms] of judgedMs) if (round.now >= ms + SECOND_MS) judgedMs.delete(key)
      return [...stacks, ...listTouchedServices(round).map(({ id }) => `services/${id}`)]
    },
    reconcileKey: (round, key) => {
      const { table, id } = parseKey(key)
      const subject = round.view[table].get(id)
      const verification = subject?.verification
      if (subject === undefined || verification === undefined || !isPending(subject)) return NOTHING
      if (verification.state !== 'open')
        return isStack(subject)
          ? undoStack(round, subject, verification, handleWrite)
          : { changes: [toChange(undoService(round, subject, verification))] }
      const lastMs = judgedMs.get(key)
      if (lastMs !== undefined) return { changes: [], nextMs: lastMs + SECOND_MS }
      if (!isStack(subject) && getReplicas(subject) >= LARGE_REPLICAS) judgedMs.set(key, round.now)
      return verify(round, subject, verification)
    },
    subjectOf: parseKey,
    keysPerRound: 20,
  })
}

function parseKey(key: string): { readonly table: 'stacks' | 'services'; readonly id: string } {
  const [table, id = ''] = key.split('/')
  return { table: table === 'stacks' ? table : 'services', id }
}

function listTouchedServices({ view, changed: { all, ids } }: Round): readonly Service[] {
  if (all) return [...view.services.list()].filter(isPending)
  const touched = new Set(ids.services)
  for (const id of ids.tasks) touched.add(view.tasks.get(id)?.serviceId ?? '')
  if (ids.nodes.size + ids.volumes.size > 0)
    for (const { id, verification } of view.services.by('verified', 'open'))
      if (verification?.awaitsData || verification?.troubles[0]) touched.add(id)
  return [...touched].flatMap((id) => view.services.get(id) ?? []).filter(isPending)
}

function verify(round: Round, subject: Subject, verification: Verification): KeyOutcome {
  const store = (next: Verification) => ({
    changes: [toChange({ ...subject, verification: next })],
  })
  const judgement = judgeVerification(round, subject, verification)
  switch (judgement.kind) {
    case 'open':
    case 'held':
      return verification.awaitsData && !awaitsData(round, subject)
        ? store({ ...verification, awaitsData: false, startedClusterMs: round.now })
        : { changes: [], nextMs: judgement.nextMs }
    case 'passed': {
      const notes = [...verification.notes, ...listUnreached(round.view, subject, verification)]
      return store({ ...end(round, verification, 'passed'), notes })
    }
    case 'replaced':
      return store(end(round, verification, judgement.kind))
    case 'failed': {
      const { culpritId, tasks } = judgement
      const isUndone =
        verification.isAtomic || (!isStack(subject) && wasUndone(subject, verification))
      const obstacle = isUndone ? '' : verification.obstacle || judgement.obstacle
      const reason = limitText(judgement.reason)
      const failed = { ...end(round, verification, 'failed'), reason, obstacle, culpritId, tasks }
      const advice = listNotes(round, { ...subject, verification: failed }, failed)
      const notes = [...verification.notes, ...advice]
      return store({ ...failed, notes: notes.slice(0, NOTES_MAX) })
    }
    default:
      return judgement satisfies never
  }
}

/** A host goes on serving while its daemon is down or cut off, and learns of no new guard. */
function listUnreached(
  view: View,
  subject: Subject,
  { formerRevision }: Verification,
): readonly string[] {
  const away = [...view.nodes.list()].filter(
    ({ status }) => status?.state !== 'ready' && !hasReason(status, 'shut-down'),
  )
  if (away.length === 0) return []
  const { notes } = isStack(subject)
    ? keepStackGuards(
        view,
        subject.name,
        listRevisions(view, subject.name).find(({ revision }) => revision === formerRevision)
          ?.services ?? [],
      )
    : keepServiceGuards(
        view,
        subject.spec,
        subject.history.find(({ number }) => number === formerRevision)?.spec ??
          subject.previousSpec,
      )
  if (notes.length === 0) return []
  const names = formatNames(away.map(nameOfNode))
  return [
    `${names} could not be reached, and may still serve the earlier routes and ports without the new guards: start the daemon there, or switch the host off`,
  ]
}

/** Returns the advice for a failure. That for the deployment of a stack comes with its rollback. */
function listNotes({ view }: Round, subject: Subject, failed: Verification): readonly string[] {
  const { change, specVersions, culpritId } = failed
  if (change === 'deployment' && !isStack(subject)) return listWaysBack(view, subject)
  // If only a route fails after a rollback, any of its services may be the cause.
  return (change === 'rollback' ? [...specVersions.keys()] : [])
    .filter((id) => culpritId === '' || id === culpritId)
    .flatMap((id) => view.services.get(id) ?? [])
    .flatMap((service) => listWaysForward(view, service))
}

function awaitsData({ view }: Round, subject: Subject): boolean {
  return (
    !isStack(subject) && listMounted(view, subject).some(({ volume }) => isBeingRestored(volume))
  )
}

/** Returns the service after its rollback, or with the reason why it stays. */
function undoService(round: Round, service: Service, verification: Verification): Service {
  const { view, now, wallMs } = round
  const undone = wasUndone(service, verification)
    ? service
    : rollBackService(round, service, verification)
  if (typeof undone === 'string')
    return { ...service, verification: { ...verification, obstacle: limitText(undone) } }
  const noted = {
    ...undone,
    verification: {
      ...(undone.verification ?? verification),
      rollbackRevision: undone.specVersion,
    },
  }
  const after = new Draft(view)
  after.apply([toChange(noted)])
  return openForService({ before: view, after: after.view, now, wallMs }, noted) ?? noted
}

function rollBackService(
  round: Round,
  service: Service,
  verification: Verification,
): Service | string {
  const { view } = round
  const { formerRevision, culpritId, reason, specVersions, startedClusterMs } = verification
  if (getChangedMs(service) > startedClusterMs) return 'the service was changed again'
  if (keepsFailure(service.spec)) return 'its failure_action asks to keep it'
  const entry = service.history.find(({ number }) => number === formerRevision)
  if (formerRevision !== service.previousSpecVersion && !(entry && isRestorable(service, entry)))
    return `revision ${formerRevision} is no longer stored`
  const former = getFormerSpec(view, service, formerRevision).spec
  // Tasks that the failed changes have not reached stay up to date with their own count of restarts.
  const forceUpdate = (entry?.spec ?? former).task?.forceUpdate ?? 0
  const spec = { ...former, task: former.task && { ...former.task, forceUpdate } }
  if (runsAgain(view, service, spec)) return 'a rollback would run it again'
  if (culpritId === '' && isUpgraded(view, service, spec))
    return "its new version may have converted the database's files"
  // A rollback undoes the update, but not the scaling that has happened since.
  const mode = specVersions.get(service.id) === service.specVersion ? spec.mode : service.spec?.mode
  const previous = { previousSpec: { ...spec, mode }, previousSpecVersion: formerRevision }
  return undoUpdate(round, { ...service, ...previous }, `because ${reason}`)
}

function undoStack(
  { view, now, wallMs, random }: Round,
  stack: Stack,
  verification: Verification,
  handleWrite: Handle<WriteRequest>,
): KeyOutcome {
  const { name, revision } = stack
  const { formerRevision, culpritId, endedClusterMs } = verification
  const store = (more: Partial<Verification>) =>
    toChange({ ...stack, verification: { ...verification, ...more } })
  const giveUp = (obstacle: string) => ({ changes: [store({ obstacle })] })
  if (listRevisions(view, name)[0]?.id !== stack.id) return giveUp('the stack was changed again')
  const isKeptSince = ({ spec, history }: Service): boolean =>
    history[0]?.author !== MANAGERS &&
    keepsFailure(spec) &&
    stack.services.some((each) => nameOfSpec(each) === nameOfSpec(spec) && !keepsFailure(each))
  if (listStackServices(view, name).some(isKeptSince))
    return giveUp('a failure_action has asked to keep it since')
  if (removesStack(verification)) {
    const nextMs = endedClusterMs + REMOVAL_MS
    if (now < nextMs) return { changes: [], nextMs }
    const removals = listStackServices(view, name).map(
      ({ id }): Change => ({ kind: 'remove', table: 'services', id }),
    )
    return { changes: [...removals, ...endRevisions(view, name)] }
  }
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
  const notes = [...undo.notes, ...undo.advice].slice(0, NOTES_MAX)
  const others = changes.filter((each) => changedId(each) !== stack.id)
  return { changes: [...others, store({ rollbackRevision, notes })] }
}
