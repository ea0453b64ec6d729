/** Begins the restores that give a preview its copies. `data.ts` waits for them. */

import { COPY_LABEL, PREVIEW_LABEL, SEALED_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { emptyBackupSettings } from '../../proto/gen/specs.ts'
import type { DataCopy, PreviewData } from '../../proto/gen/stack-settings.ts'
import { emptySwarmVolume, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { findPointById } from '../model/checkpoints/points.ts'
import { planCheckpointRestore } from '../model/checkpoints/restore-plan.ts'
import type { PreviewSettings } from '../model/stack-settings/previews.ts'
import { listStackServices } from '../model/stacks.ts'
import { planRestoreTerms } from '../model/volumes/backup-series.ts'
import { findVolume } from '../model/volumes/homes.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { beginOperation } from '../volumes/operations.ts'
import { storeVolume } from '../volumes/transitions.ts'

type Plan = ReturnType<Parameters<typeof beginOperation>[2]>

/** Throws a refusal if one of them cannot begin. */
export function beginCopies(
  round: Round,
  settings: PreviewSettings,
  data: PreviewData,
): readonly Change[] {
  const { view } = round
  return data.copies.flatMap((copy) => {
    const volume = newSealedVolume(round, settings, data, copy.name)
    const plan = planCopy(view, copy, data.atWallMs)
    if (typeof plan === 'string') throw refusal(`volume ${copy.name} could not be copied: ${plan}`)
    return beginOperation(round, [volume], () => plan).map((each) => storeVolume(view, each))
  })
}

function newSealedVolume(
  { view, random }: Round,
  { stack, preview }: PreviewSettings,
  { id: dataId, source, earlierSources, passwordHash, isPublic }: PreviewData,
  name: string,
): SwarmVolume {
  const scope = new Map([[STACK_LABEL, stack]])
  const volume = findVolume(view, name) ?? {
    ...emptySwarmVolume,
    id: newId(random),
    name,
    labels: scope,
  }
  if (volume.lastEpoch > 0) throw refusal(`volume ${name} has other data already`)
  const mount = listStackServices(view, stack)
    .flatMap(({ spec }) => spec?.task?.container?.mounts ?? [])
    .find((each) => each.source === name)
  const labels = new Map([
    ...(mount?.volumeLabels ?? scope),
    [PREVIEW_LABEL, preview.id],
    [SEALED_LABEL, dataId],
    [COPY_LABEL, [source, ...earlierSources].join()],
  ])
  const mark = { source, earlierSources, passwordHash, isPublic }
  const previewCopy = { ...mark, dataId, labels, isReleased: false }
  // The declared settings apply after the cleaning, because they could ask for backups.
  const unset = { settings: undefined, declared: undefined, stated: undefined }
  return { ...volume, ...unset, previewCopy, needsRestore: true }
}

function planCopy(view: View, copy: DataCopy, atWallMs: number): Plan | string {
  const { sourceName, nodeId, backupId, checkpointId } = copy
  const source = findVolume(view, sourceName)
  if (checkpointId !== '') {
    const point = source && findPointById(source, checkpointId)
    return source && point
      ? planCheckpointRestore(view, source, point, { nodeId })
      : `checkpoint ${checkpointId} of volume ${sourceName} is gone`
  }
  const destination = source?.settings?.backup?.destination
  if (destination === undefined) return `volume ${sourceName} no longer has backups`
  const consent = { isAutomatic: false, allowsForeign: false, allowsLive: false }
  const terms = planRestoreTerms(view, source, consent)
  return {
    kind: 'restore',
    cause: 'request',
    nodeId,
    sourceName,
    backup: { ...emptyBackupSettings, destination },
    snapshot: backupId,
    terms: { ...terms, untilWallMs: backupId === '' ? atWallMs : 0 },
  }
}
