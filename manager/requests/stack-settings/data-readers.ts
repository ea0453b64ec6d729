/**
 * Keeps a copy of another stack's data from arriving where a token's service waits for it, on a
 * network or in a volume (docs/contributing/preview-data.md). `restricted-write.ts` checks the
 * opposite case, in which the service comes to the copy.
 */
import { refusal, SwarmError } from '../../../lib/errors.ts'
import type { WriteRequest } from '../../../proto/gen/control.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { ADMIN, getCaller, isInScope } from '../../model/access/access.ts'
import { checkGrants } from '../../model/access/grants.ts'
import { toClaims } from '../../model/claims/inputs.ts'
import { readSpecAuthors } from '../../model/history/spec-authors.ts'
import { getCopies, listSources } from '../../model/stack-settings/copy-marks.ts'
import type { Change } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { checkAs } from './authors.ts'

/** Throws if a service would get data that one of its authors has no grant for. The changes name those. */
export function checkDataReaders(
  before: View,
  { body }: WriteRequest,
  changes: readonly Change[],
  context: HandlerContext,
): void {
  if (!changes.some((change) => mayBringData(before, change))) return
  const after = viewAfter(before, changes)
  const [was, is] = [getCopies(before), getCopies(after)]
  for (const service of is.isEmpty ? [] : after.services.list()) {
    const known = before.services.get(service.id)
    if (known === undefined) continue
    const reached = new Set(is.ofService(service).flatMap(listSources))
    const added = [...reached.difference(new Set(was.ofService(known).flatMap(listSources)))]
    if (added.length === 0) continue
    const { ofWorkload, ofNames } = readSpecAuthors(after, service, service.specVersion)
    const labels = service.spec?.annotations?.labels
    const grants = added.map((source) => `data-from=${source}`)
    for (const claim of [...ofWorkload, ...ofNames].flatMap((each) => toClaims('revision', each)))
      try {
        checkAs(before, claim, labels, context, (caller) => checkGrants(caller, grants, 'read'))
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        const identity = body?.kind === 'restricted' ? body.restricted.identity : undefined
        const sender = identity ? getCaller(before, identity, context.wallMs) : ADMIN
        const data = `would reach a copy of the data of stack ${added.join(', ')}`
        throw refusal(
          isInScope(sender, labels)
            ? `service ${nameOf(service)} ${data}, but it is from token ${claim.name}, which may not read that: remove the service, or give that token ${added.map((source) => `--data-from ${source}`).join(' ')}`
            : `a service outside your scope ${data}, but its token may not read that: choose another name, or ask an administrator`,
          'permission-denied',
        )
      }
  }
}

function mayBringData(view: View, change: Change): boolean {
  if (change.kind === 'remove') return false
  if (change.table === 'services') return !getCopies(view).isEmpty
  if (change.table === 'volumes') return change.object.previewCopy !== undefined
  return change.table === 'stackSettings' && change.object.preview?.data !== undefined
}
