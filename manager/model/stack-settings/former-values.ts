/**
 * Finds the values that a stack's variables no longer have, but that its commands, labels or configs
 * still hold. They must stay hidden from a role that may only view (`api/access/hidden-values.ts`).
 */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { newWordFinder } from '../../../lib/text/word-finder.ts'
import type { StackSettings } from '../../../proto/gen/stack-settings.ts'
import { escapeTemplates } from '../../../rules/stack/env-templates.ts'
import { HIDDEN_LENGTH_MIN } from '../../../rules/stack/stored-env.ts'
import { listStoredSpecs } from '../../store/claim-keys.ts'
import type { View } from '../../store/view.ts'
import { isHeldBack } from '../cluster-version.ts'
import { listRevisions, listStackServices } from '../stacks.ts'

export function listValues({ revisions }: StackSettings): readonly string[] {
  return revisions.flatMap(({ variables }) => variables.map(({ value }) => value))
}

/** Returns the former values for settings that replace the stored ones. */
export function listFormerValues(
  view: View,
  stored: StackSettings,
  next: StackSettings,
): readonly string[] {
  const all = new Set([...next.formerValues, ...listValues(stored)])
  const gone = [...all.difference(new Set(listValues(next)))].filter(
    ({ length }) => length >= HIDDEN_LENGTH_MIN,
  )
  if (gone.length === 0 || isHeldBack(view, 'former-values')) return []
  const words = new Set([...gone, ...gone.map(escapeTemplates)])
  const find = newWordFinder([...words])
  const found = new Set(
    [...listTexts(view, next.stack)].flatMap((text) =>
      find(text).map(({ start, end }) => text.slice(start, end)),
    ),
  )
  // Values that overlap are found as one.
  if (!found.isSubsetOf(words)) return gone
  return gone.filter((value) => found.has(value) || found.has(escapeTemplates(value)))
}

/** Leaves out the variables of containers, whose values are hidden anyway. */
function listTexts(view: View, stack: string): ReadonlySet<string> {
  const texts = new Set<string>()
  const add = (value: unknown): void => {
    if (typeof value === 'string') texts.add(value)
    else if (value instanceof Uint8Array) texts.add(new TextDecoder().decode(value))
    else if (typeof value === 'object' && value !== null)
      for (const [key, each] of value instanceof Map ? value : Object.entries(value))
        if (key !== 'env' || value instanceof Map) add(each)
  }
  for (const service of listStackServices(view, stack))
    add([service.spec, listStoredSpecs(service)])
  for (const { services } of listRevisions(view, stack)) add(services)
  for (const table of ['configs', 'networks'] as const)
    for (const { spec } of view[table].list())
      if (spec?.annotations?.labels.get(STACK_LABEL) === stack) add(spec)
  return texts
}
