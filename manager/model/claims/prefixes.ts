/**
 * Derives the owners of the prefixes of names, such as `shop_`, for the table of claims (`table.ts`).
 * A prefix covers the services, secrets, configs, networks and volumes that do not exist yet.
 */
import { newDerived } from '../../store/derived.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { findStackName } from '../stacks.ts'
import { getStackOwner, type Owner } from './owner.ts'

/** A stack has its prefix as soon as it has a service, or stored routes or variables. */
export type PrefixClaim = { readonly stack: string; readonly owner: Owner }

const NAME_LENGTH_MAX = 255

const listAllStacks = newDerived(['services', 'stackSettings'], (view) => [
  ...new Set([
    ...[...view.services.list()].flatMap((service) => findStackName(service) ?? []),
    ...[...view.stackSettings.list()].map(({ stack }) => stack),
  ]),
])

/**
 * Returns a function that lists the stacks whose prefix a name has, in any case, and that are longer
 * than `longerThan`. For a template, it also lists those whose prefix the template could complete.
 */
export function newPrefixClaims(
  view: View,
): (name: string, longerThan?: number) => readonly PrefixClaim[] {
  const known = new Map<string, readonly PrefixClaim[]>()
  const listClaims = (key: string): readonly PrefixClaim[] => {
    return known.getOrInsertComputed(key, () =>
      [
        ...new Set([
          ...[...view.services.by('stack', key)].flatMap((each) => findStackName(each) ?? []),
          ...[...view.stackSettings.by('name', key)].map(({ stack }) => stack),
        ]),
      ].map((stack) => ({ stack, owner: getStackOwner(view, stack) })),
    )
  }
  return (name, longerThan = 0) => {
    const [fixed = '', template] = nameKey(name).split('{{', 2)
    const starts = [...fixed.slice(0, NAME_LENGTH_MAX).matchAll(/_/g)].map(({ index }) =>
      fixed.slice(0, index),
    )
    const completed = (template === undefined ? [] : listAllStacks(view))
      .map(nameKey)
      .filter((key) => key.startsWith(fixed))
    return [...starts, ...completed].filter(({ length }) => length > longerThan).flatMap(listClaims)
  }
}
