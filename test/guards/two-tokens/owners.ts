/**
 * Says who owns what in the test with two tokens. It knows this from the names alone, and uses none
 * of the product's access code.
 */

import type { Annotations } from '../../../proto/gen/specs.ts'

/** `viewer` has the role `view` for everything. `thief` has the token that was removed last. */
export type Actor = 'ann' | 'bob' | 'admin' | 'viewer' | 'thief'
export const TOKENS: readonly Actor[] = ['ann', 'bob']

/** The names of `shop_eu` also have the prefix of `shop`. */
export const STACKS: Readonly<Record<Actor, readonly string[]>> = {
  ann: ['shop'],
  bob: ['shop-pr-1', 'shop-pr-2', 'shop_eu'],
  admin: ['blog'],
  viewer: [],
  thief: [],
}
export const ALL_STACKS: readonly string[] = Object.values(STACKS).flat()

/** Returns the owner of a stack, or of a name with its prefix. The longest prefix counts. */
export function ownerOf(name: string | undefined): Actor {
  const has = (stack: string): boolean => `${name}_`.toLowerCase().startsWith(`${stack}_`)
  return STACKS.bob.some(has) ? 'bob' : STACKS.ann.some(has) ? 'ann' : 'admin'
}

/** Returns the flags of a token. Its grants give it a place for backups and a Git server. */
export function scopeOf(token: Actor): string {
  if (token === 'viewer') return '--role view'
  const stacks = token === 'ann' ? '--stack shop' : '--stack shop-pr-* --stack shop_eu'
  return `--role deploy ${stacks} --grant host-path=/backups/${token} --grant git-server=git.test`
}

/** Returns a text that only `owner` and the administrator may read. It also names its author. */
export function markOf(owner: Actor, author: Actor): string {
  return `for${owner}-by${author}`
}

export const MARKS: RegExp = /for(?:ann|bob|admin)-by(?:ann|bob|admin)/g

export function ownerOfMark(mark: string): Actor {
  return TOKENS.find((token) => mark.startsWith(`for${token}`)) ?? 'admin'
}

export function stackOf(annotations: Annotations | undefined): string | undefined {
  return annotations?.labels.get('com.docker.stack.namespace')
}
