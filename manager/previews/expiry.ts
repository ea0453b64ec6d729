/**
 * The control loop that removes previews (docs/previews.md). It measures in cluster time, so no
 * host's clock can bring an expiry forward. Each step follows from the store alone, and the preview
 * goes last, so a new leader goes on where the old one stopped. `erasure.ts` deletes the volumes,
 * and `data.ts` gives a preview its data.
 */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import type { StackSettings } from '../../proto/gen/stack-settings.ts'
import {
  getPreviewState,
  hasPreview,
  listErasedVolumes,
  listLingeringTasks,
  listPreviews,
  type PreviewSettings,
} from '../model/stack-settings/previews.ts'
import { putSettings } from '../model/stack-settings/settings.ts'
import { endRevisions, listStackServices } from '../model/stacks.ts'
import { isNodeUp } from '../model/volumes/homes.ts'
import { type KeyOutcome, NOTHING, newReconciler } from '../orchestrator/reconciler.ts'
import { handleNetworkRemove } from '../requests/networks.ts'
import { handleConfigRemove, handleSecretRemove } from '../requests/secrets.ts'
import { findBackedUpVolume } from '../requests/validate-volumes.ts'
import type { Change } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Handle } from '../store/handler.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { advanceData } from './data.ts'
import { eraseVolumes } from './erasure.ts'

/** A removal that takes longer than a minute waits for a node, and is checked less often. */
const POLL_MS = { early: SECOND_MS / 2, late: 10 * SECOND_MS } as const

type Labelled = { readonly spec: { readonly annotations: Annotations | undefined } | undefined }

export function newExpiryReconciler(): Reconcile {
  let seen = new Set<StackSettings>()
  return newReconciler({
    listTouched: ({ view, changed }) => {
      const previews = listPreviews(view)
      const touched = previews.filter((each) => changed.all || !seen.has(each))
      seen = new Set(previews)
      return touched.map(({ id }) => id)
    },
    reconcileKey: (round, id) => {
      const settings = round.view.stackSettings.get(id)
      return hasPreview(settings) ? reconcilePreview(round, settings) : NOTHING
    },
    subjectOf: (id) => ({ table: 'stackSettings', id }),
    keysPerRound: 10,
  })
}

function reconcilePreview(round: Round, settings: PreviewSettings): KeyOutcome {
  const { view, now, random } = round
  const { preview } = settings
  const state = getPreviewState(view, preview)
  const ofData = advanceData(round, settings)
  if (ofData !== undefined && (state !== 'waiting' || now < preview.untilMs))
    return { changes: ofData, nextMs: now + POLL_MS.early }
  if (state === 'held') return NOTHING
  if (state === 'ending') {
    const pollMs = now < preview.untilMs + MINUTE_MS ? POLL_MS.early : POLL_MS.late
    return { changes: takeStep(round, settings), nextMs: now + pollMs }
  }
  if (now < preview.untilMs) return { changes: [], nextMs: preview.untilMs }
  return {
    changes: putSettings(view, { ...settings, preview: { ...preview, end: 'expired' } }, random),
  }
}

function takeStep(round: Round, settings: PreviewSettings): readonly Change[] {
  const { view, random } = round
  const { stack, preview } = settings
  const services = [
    ...listStackServices(view, stack).map(
      ({ id }): Change => ({ kind: 'remove', table: 'services', id }),
    ),
    ...endRevisions(view, stack),
  ]
  if (services.length > 0) return services
  const tasks = listLingeringTasks(view, stack)
  if (tasks.some(({ nodeId }) => isNodeUp(view, nodeId))) return []
  if (preview.volumes.length > 0) return eraseVolumes(round, settings, tasks)
  const draft = new Draft(view)
  removeUnused(round, draft, stack)
  if (tasks.length > 0 || listErasedVolumes(view, preview).length > 0) return draft.changes
  // The database in a volume that stays may need the stored passwords.
  const revisions = preview.keepsVariables || hasVolume(view, stack) ? settings.revisions : []
  const rest = { ...settings, preview: undefined, routes: [], revisions, deployedRevision: 0 }
  return [...draft.changes, ...putSettings(view, rest, random)]
}

/** Removes the stack's other objects as a user would, so each one that something uses stays. */
function removeUnused(round: Round, draft: Draft, stack: string): void {
  const { view, now, wallMs, random } = round
  const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
  const attempt = <T>(handle: Handle<T>, request: T): void => {
    try {
      draft.apply(handle(draft.view, request, context).changes)
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
    }
  }
  const isOwn = ({ spec }: Labelled): boolean =>
    spec?.annotations?.labels.get(STACK_LABEL) === stack
  for (const { id, spec } of view.logins.list())
    if (spec?.stack === stack) draft.apply([{ kind: 'remove', table: 'logins', id }])
  for (const { id, spec } of [...view.secrets.list()].filter(isOwn))
    if (findBackedUpVolume(view, spec?.annotations?.name ?? '') === undefined)
      attempt(handleSecretRemove, { id })
  for (const { id } of [...view.configs.list()].filter(isOwn)) attempt(handleConfigRemove, { id })
  for (const { id } of [...view.networks.list()].filter(isOwn)) attempt(handleNetworkRemove, { id })
}

function hasVolume(view: View, stack: string): boolean {
  return [
    ...view.volumes.list(),
    ...[...view.nodes.list()].flatMap(
      ({ description }) => description?.volumeSupport?.volumes ?? [],
    ),
  ].some(({ name }) => name.startsWith(`${stack}_`))
}
