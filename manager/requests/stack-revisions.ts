/**
 * Stores stack revisions, which are the targets of rollbacks. `stacks.ts` deploys them, and
 * `model/stacks.ts` reads them.
 */

import { parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import { emptyStack, encodeStack, type Service, type Stack } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { isJob } from '../model/mode.ts'
import {
  endRevisions,
  getLastNumber,
  isSameSpec,
  listRevisions,
  listStackServices,
  listTombstones,
  withoutCredentials,
} from '../model/stacks.ts'
import { isWaiting } from '../model/start-order.ts'
import type { Draft } from '../store/draft.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { withRegistryAuth } from './merge-spec.ts'

/** The number of revisions that are stored for each stack. Older ones are removed. */
export const REVISIONS_MAX = 10
/** The maximum size of a revision. It must fit into one log entry. */
const REVISION_BYTES_MAX = 900_000

/**
 * Stores the current specs of the stack's services as a new revision, unless they match the last
 * revision. If the stack has no services left, it no longer exists, so all its revisions are
 * removed.
 */
export function addRevision(draft: Draft, name: string, random: Random): void {
  const { view } = draft
  const services = listStackServices(view, name).flatMap(({ spec }) => spec ?? [])
  const revisions = listRevisions(view, name)
  const [current] = revisions
  if (services.length === 0) {
    draft.apply(endRevisions(view, name))
    return
  }
  const isSame =
    current?.services.length === services.length &&
    services.every((spec, index) => isSameSpec(spec, current.services[index]))
  if (isSame) return
  const revision = getLastNumber(view, name) + 1
  const stack: Stack = { ...emptyStack, id: newId(random), name, revision, services }
  if (encodeStack(stack).length > REVISION_BYTES_MAX)
    throw new SwarmError(
      'resource-exhausted',
      `the services of stack ${name} are too large together: the limit is ${REVISION_BYTES_MAX} bytes`,
    )
  const old = [...revisions.slice(REVISIONS_MAX - 1), ...listTombstones(view, name)]
  draft.apply([
    { kind: 'create', table: 'stacks', object: stack },
    ...old.map(({ id }) => ({ kind: 'remove', table: 'stacks', id }) as const),
  ])
}

/**
 * Returns the service specs to deploy for a rollback to this revision. Existing services keep their
 * current registry credentials, which may have been renewed. Services that must be recreated, or
 * that return to another registry, get the credentials stored in the revision.
 *
 * A rollback must not start jobs, so the result omits:
 * - removed jobs, which would run when recreated
 * - changed jobs that are still waiting for their dependencies, because a rollback ends the wait
 */
export function listFormerSpecs(view: View, { services }: Stack): readonly ServiceSpec[] {
  return services.flatMap((spec) => {
    const [known] = view.services.by('name', nameKey(spec.annotations?.name ?? ''))
    if (known === undefined) return isJob({ spec }) ? [] : [spec]
    const isCancelled = isJob(known) && isWaiting(known) && !isSameSpec(known.spec, spec)
    if (isCancelled) return []
    if (registryOf(spec) !== registryOf(known.spec)) return [spec]
    const present = known.spec?.task?.container?.registryAuth ?? ''
    return [withRegistryAuth(withoutCredentials(spec), present)]
  })
}

function registryOf(spec: ServiceSpec | undefined): string {
  return parseReference(spec?.task?.container?.image ?? '').registry
}

/**
 * Completes a stack rollback. `before` is the state prior to the rollback.
 *
 * Services start without waiting for their dependencies, because the restored versions have already
 * run together. Jobs get their old settings back but do not rerun. A job might be a database
 * migration, and rerunning an older version of it would be unsafe.
 */
export function finishRollback(before: View, draft: Draft, name: string): void {
  for (const service of listStackServices(draft.view, name)) {
    const jobStatus = before.services.get(service.id)?.jobStatus ?? service.jobStatus
    if (service.waitsFor.length === 0 && jobStatus === service.jobStatus) continue
    const object: Service = { ...service, jobStatus, waitsFor: [], startedSpecVersion: 0 }
    draft.apply([{ kind: 'update', table: 'services', object }])
  }
}
