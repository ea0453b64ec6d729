/**
 * A name has one owner: no write adopts or overwrites an object of another scope (docs/access.md).
 * `requests/claimed-names.ts` keeps a token from the names of stacks that exist. This file covers the
 * other order, in which the token came first. It therefore binds administrators too.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Token } from '../../../proto/gen/access.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Annotations, ServiceSpec } from '../../../proto/gen/specs.ts'
import type { View } from '../../store/view.ts'
import { CLAIMS } from '../claims/table.ts'
import { listVolumeNames, type VolumeClaim } from '../claims/volumes.ts'
import { listReferences } from '../references.ts'
import { findStackName, listStackServices } from '../stacks.ts'
import { findVolume } from '../volumes/homes.ts'
import { findPermissions, isInScope, isScoped, type Labels } from './access.ts'
import { includesStack } from './stack-patterns.ts'

type Stored = {
  readonly id: string
  readonly spec: { readonly annotations: Annotations | undefined } | undefined
}

/** Returns the tokens that have a scope, and may change something in it. */
export function listOwners(view: View): readonly Token[] {
  const writes = ({ role }: Token): boolean =>
    findPermissions(view, role)?.some((each) => !/:(?:read|logs)$/.test(each)) === true
  return [...view.tokens.list()].filter((token) => isScoped(token) && writes(token))
}

/** Throws if a stack would take a stored object for its own that another scope controls or uses. */
export function checkTakeover(
  view: View,
  kind: 'secret' | 'config' | 'network',
  { id, spec }: Stored,
  wanted: Annotations | undefined,
): void {
  const stack = wanted?.labels.get(STACK_LABEL)
  if (stack === undefined || spec?.annotations === undefined) return
  const { name, labels } = spec.annotations
  if (isEqual(labels, wanted?.labels)) return
  const others = listOwners(view).filter(
    (token) => isInScope(token, labels) && !isInScope(token, wanted?.labels),
  )
  const isOtherUser = ({ spec: user }: Service): boolean =>
    others.some((token) => isInScope(token, user?.annotations?.labels)) &&
    (kind === 'network'
      ? user?.task?.networks.some(({ target }) => target === id) === true
      : listReferences(user, kind).some((each) => each.name === name))
  // The token that has planted an object may be gone, but each of its objects has labels.
  const isForeign =
    labels.get(STACK_LABEL) === stack
      ? others.length > 0 && [...view.services.list()].some(isOtherUser)
      : others.length > 0 || (labels.size > 0 && hasPrefix(name, stack))
  if (isForeign) throw newTaken(kind, name)
}

/** Throws if a stack newly mounts a name with its prefix, which another stack uses as its own. */
export function checkVolumeOwners(
  view: View,
  was: ServiceSpec | undefined,
  spec: ServiceSpec,
): void {
  const stack = findStackName({ spec })
  const kept = new Set(listOwnNames(was))
  // Two stacks can have the same name only if it has two underscores, like `shop_eu_data`.
  const added = new Set(
    listOwnNames(spec).filter((name) => !kept.has(name) && name.split('_', 3).length > 2),
  )
  const listClaims = CLAIMS.volumes(view)
  for (const name of added) {
    const claims = listClaims(name).filter(
      (each) => each.kind !== 'former' && isOfPrefix(name, each),
    )
    const stored = claims.filter(({ kind }) => kind === 'stored')
    if (
      (stored.length > 0 ? stored : claims).some(
        ({ owner }) => owner[0]?.get(STACK_LABEL) !== stack,
      )
    )
      throw newTaken('volume', name)
  }
}

/** Returns whether the claim is that of a stack which has the volume as its own, under its prefix. */
export function isOfPrefix(name: string, { owner, isExternal }: VolumeClaim): boolean {
  return !isExternal && hasPrefix(name, owner[0]?.get(STACK_LABEL))
}

/** Returns the labels of a stored volume if it has the prefix of its stack. That stack may be gone. */
export function findVolumeOwner(view: View, name: string): Labels | undefined {
  const labels = findVolume(view, name)?.labels
  return hasPrefix(name, labels?.get(STACK_LABEL)) ? labels : undefined
}

/** Returns a service that only tokens have written which reach the stack through their labels. */
export function findSquatter(view: View, stack: string): Service | undefined {
  const others = listOwners(view).filter(
    ({ stacks, labels }) => labels.size > 0 && !includesStack(stacks, stack),
  )
  const names = new Set(others.map(({ name }) => name))
  return listStackServices(view, stack).find(({ history }) => {
    const authors = history.flatMap(({ author }) => author || [])
    return authors.length > 0 && authors.every((author) => names.has(author))
  })
}

function listOwnNames(spec: ServiceSpec | undefined): readonly string[] {
  const stack = findStackName({ spec })
  return [...listVolumeNames(spec)].flatMap(([name, isExternal]) =>
    hasPrefix(name, stack) && !isExternal ? name : [],
  )
}

function hasPrefix(name: string, stack: string | undefined): boolean {
  return stack !== undefined && name.toLowerCase().startsWith(`${stack.toLowerCase()}_`)
}

function newTaken(kind: string, name: string): Error {
  return refusal(
    `${kind} ${name} exists and belongs to another stack or scope: choose another name, or mark it as external to share it`,
    'already-exists',
  )
}
