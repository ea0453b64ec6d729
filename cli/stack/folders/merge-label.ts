/**
 * Labels the containers that get merged files, so that they restart and are verified. The label also
 * tells a rollback what to take back. It has a sum of the former label, and then each `VOLUME=ID`.
 */
import { hash } from 'node:crypto'
import { MERGE_LABEL } from '../../../lib/docker/labels.ts'
import { CONTAINER } from '../../../lib/docker/spec-paths.ts'
import { type Json, setAt, textAt } from '../../../lib/json/json.ts'
import type { CommandContext } from '../../volume/upload.ts'
import { findDeployedSpec } from './binds.ts'
import { type FolderMerge, undoMerges } from './folder-merges.ts'

const LABEL: readonly string[] = [...CONTAINER, 'Labels', MERGE_LABEL]

export function withMergeLabel(
  spec: Json,
  merges: readonly FolderMerge[],
  deployed: readonly Json[],
): Json {
  const former = textAt(findDeployedSpec({ spec }, deployed), ...LABEL)
  const own = merges.filter(({ services }) => services.includes(textAt(spec, 'Name')))
  const words = own.map(({ name, id }) => `${name}=${id}`)
  const label = words.length > 0 ? [sumOf(former), ...words].join(' ') : former
  return label === '' ? spec : setAt(spec, LABEL, label)
}

/** Takes back the last merge of each service that a rollback has changed from `before` to `after`. */
export async function undoRolledBack(
  given: CommandContext,
  before: readonly Json[],
  after: readonly Json[],
): Promise<void> {
  const merges = new Set<string>()
  for (const spec of after) {
    const [label, was] = [spec, findDeployedSpec({ spec }, before)].map((each) =>
      textAt(each, ...LABEL),
    )
    if (label === was) continue
    const [former, ...words] = (was ?? '').split(' ')
    if (former === sumOf(label ?? '')) for (const word of words) merges.add(word)
    else
      given.world.warn(
        `warning: the folders of service ${textAt(spec, 'Name')} keep their present files: deploy those of that revision`,
      )
  }
  const toMerge = ([name = '', id = '']: readonly string[]) => ({ name, id, shown: name })
  await undoMerges(
    given,
    Array.from(merges, (word) => toMerge(word.split('='))),
  )
}

function sumOf(label: string): string {
  return hash('sha256', label).slice(0, 8)
}
