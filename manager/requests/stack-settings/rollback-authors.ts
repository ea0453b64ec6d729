/**
 * Records the authors of the specs that a write stores, and checks a rollback with the rights of
 * those whose specs it restores (docs/access.md). `model/history/spec-authors.ts` has the rules.
 */
import type { WriteRequest } from '../../../proto/gen/control.ts'
import { emptySpecAuthors, type Service, type SpecAuthors } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { toClaims } from '../../model/claims/inputs.ts'
import { CLAIMS } from '../../model/claims/table.ts'
import { judgeService } from '../../model/history/result.ts'
import { MANAGERS, occasionOf, withRevision } from '../../model/history/service-history.ts'
import {
  getNextAuthors,
  readSpecAuthors,
  readStackAuthors,
} from '../../model/history/spec-authors.ts'
import { findRollbackTarget } from '../../model/history/stack-history.ts'
import { getSender, listLimited } from '../../model/stack-settings/writers.ts'
import { listRevisions } from '../../model/stacks.ts'
import { isSameWorkload } from '../../model/workload.ts'
import type { Change } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import type { Handled, HandlerContext } from '../../store/handler.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { listChanged } from '../dependencies.ts'
import { checkNames, checkWorkload } from '../restricted-write.ts'
import { checkAs, checkWaitingRoutes, withoutStackRoutes } from './authors.ts'

type Body = WriteRequest['body']

/** Adds an entry to the history of each changed service, and the authors to each new revision. */
export function recordRevisions(
  view: View,
  { body }: WriteRequest,
  changes: readonly Change[],
  context: HandlerContext,
): readonly Change[] {
  if (!changes.some(({ table }) => table === 'services' || table === 'stacks')) return changes
  const { identity, request: { body: own = undefined } = {} } =
    body?.kind === 'restricted' ? body.restricted : { identity: undefined, request: { body } }
  const restored = listRestored(view, own, context.now)
  const inputs = own?.kind === 'stackDeploy' ? CLAIMS.inputs(view, own.stackDeploy) : []
  const all = [...listLimited(getSender(view, { ...context, identity })), ...inputs]
  const writers = [
    ...new Map(
      all.map(({ tokenId, narrowedTo, name }) => [
        `${tokenId} ${narrowedTo}`,
        { tokenId, narrowedTo, name },
      ]),
    ).values(),
  ]
  const statesSpec = own?.kind === 'stackDeploy' || own?.kind === 'serviceUpdate'
  const getAuthors = (after: Service): SpecAuthors =>
    restored.get(nameOf(after)) ?? getNextAuthors(view, after, writers, statesSpec)
  const at = { ...occasionOf(view, context), getAuthors }
  const recorded = changes.map((change) =>
    change.table === 'services' && change.kind !== 'remove'
      ? { ...change, object: withRevision(at, change.object) }
      : change,
  )
  return withStackAuthors(view, recorded)
}

/** A revision outlives the histories of its services, so it gets a copy of their authors. */
function withStackAuthors(view: View, changes: readonly Change[]): readonly Change[] {
  const changed = new Map(listChanged(changes).map((service) => [nameOf(service), service]))
  return changes.map((change) => {
    if (change.table !== 'stacks' || change.kind === 'remove' || view.stacks.get(change.object.id))
      return change
    const { services, specVersions } = change.object
    const specAuthors = services.map((spec, at) => {
      const [name, version] = [nameOf({ spec }), specVersions[at] ?? 0]
      const [known] = view.services.by('name', nameKey(name))
      const service = known?.specVersion === version ? known : (changed.get(name) ?? known)
      return service ? readSpecAuthors(view, service, version) : emptySpecAuthors
    })
    return { ...change, object: { ...change.object, specAuthors } }
  })
}

/** Returns the authors of the specs that a rollback restores, by the names of their services. */
function listRestored(view: View, body: Body, now: number): ReadonlyMap<string, SpecAuthors> {
  if (body?.kind === 'stackRollback') {
    const { name, revision } = body.stackRollback
    const number = revision || findRollbackTarget({ view, now }, name)
    const stack = listRevisions(view, name).find((each) => each.revision === number)
    return stack ? readStackAuthors(view, stack) : new Map()
  }
  if (body?.kind !== 'serviceUpdate' || !body.serviceUpdate.rollback) return new Map()
  const service = view.services.get(body.serviceUpdate.id)
  if (service === undefined) return new Map()
  const version = body.serviceUpdate.revision || service.previousSpecVersion
  return new Map([[nameOf(service), readSpecAuthors(view, service, version)]])
}

/**
 * Returns `handled`, or throws SwarmError `permission-denied` if the author of a restored spec may
 * not deploy it now. The undoing of a deployment that has not worked needs no grants: it brings back
 * only what ran until then, and a refusal would leave the site broken.
 */
export function checkRollback(
  view: View,
  body: NonNullable<Body>,
  handled: Handled,
  context: HandlerContext,
): Handled {
  const restored = listRestored(view, body, context.now)
  if (context.author === MANAGERS || restored.size === 0) return handled
  const states = { before: view, after: viewAfter(view, handled.changes), body }
  if (body.kind === 'stackRollback') checkWaitingRoutes(states, body.stackRollback.name, context)
  for (const service of new Map(
    listChanged(handled.changes).map((each) => [each.id, each]),
  ).values()) {
    const [name, known] = [nameOf(service), view.services.get(service.id)]
    const { ofWorkload, ofNames } = restored.get(name) ?? emptySpecAuthors
    if (service.spec === undefined) continue
    const is = withoutStackRoutes(view, service.spec)
    const isUndo =
      known?.previousSpec !== undefined &&
      isSameWorkload(view, known.previousSpec, is) &&
      judgeService({ view, now: context.now }, known) !== 'succeeded'
    for (const [writers, check] of [
      [isUndo ? [] : ofWorkload, checkWorkload],
      [ofNames, checkNames],
    ] as const)
      for (const claim of writers.flatMap((writer) => toClaims('revision', writer, name)))
        checkAs(view, claim, is.annotations?.labels, context, (caller) =>
          check({ ...states, caller }, known?.spec, is),
        )
  }
  return handled
}
