/**
 * Finds the damaged parts of containerd's container records, for `tsswarm doctor`. The daemon runs
 * without these parts and leaves them as they are.
 */

import { SERVICE_NAME_LABEL, TASK_NAME_LABEL } from '../../lib/docker/labels.ts'
import type { DamagedRecord } from '../../proto/gen/container-streams.ts'
import type { Container } from '../../proto/gen/containerd/containers.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { findSpec } from './container-records.ts'
import { findImageCheck, IMAGE_CHECK_EXTENSION } from './image-check.ts'
import { findAllLabels, LABELS_EXTENSION, listDamagedLabels } from './labels.ts'

/** Describes what is damaged in the record. Returns undefined if the record is intact. */
export function findRecordDamage(record: Container): DamagedRecord | undefined {
  const { id, labels } = record
  const parts = [
    ...listDamagedLabels(labels).map((name) => `the label ${name}`),
    ...(findAllLabels(record) === undefined ? [`the extension ${LABELS_EXTENSION}`] : []),
    ...(findImageCheck(record) === undefined ? [`the extension ${IMAGE_CHECK_EXTENSION}`] : []),
    ...(findSpec(record) === undefined ? ['the runtime spec'] : []),
  ]
  if (parts.length === 0) return undefined
  const service = labels.get(SERVICE_NAME_LABEL) ?? 'SERVICE'
  return {
    name: `container ${labels.get(TASK_NAME_LABEL) ?? id}`,
    reason: `${parts.join(' and ')} in containerd cannot be read`,
    advice: isStandaloneId(id)
      ? `remove the container with "tsswarm rm --force ${id}", and create it again`
      : `if the task still runs, replace it with "tsswarm service update --force ${service}"; the record is removed with the task`,
  }
}
