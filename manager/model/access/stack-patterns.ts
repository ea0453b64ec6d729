/**
 * Compares the stacks of a token's scope with the names of stacks and objects (docs/previews.md).
 * An entry is a stack's name, or a pattern such as `shop-pr-*`, which stands for every stack whose
 * name begins like that.
 */
import { STACK_NAME } from '../../../lib/docker/names.ts'

/** Returns what a pattern has before its `*`, or undefined if the entry is no pattern. */
export function findPatternStart(entry: string): string | undefined {
  const start = entry.endsWith('*') ? entry.slice(0, -1) : ''
  return start !== '' && STACK_NAME.test(start) ? start : undefined
}

/** Returns whether an entry names the stack. For a pattern, one must name all of its stacks. */
export function includesStack(entries: readonly string[], stack: string): boolean {
  return entries.some((entry) => {
    const start = findPatternStart(entry)
    return start === undefined ? entry === stack : stack.startsWith(start)
  })
}

/** Returns the entry's stack whose prefix the name has. Of a pattern, that is the shortest one. */
export function findStackOfName(entry: string, name: string): string | undefined {
  const start = findPatternStart(entry)
  if (start === undefined) return name.startsWith(`${entry}_`) ? entry : undefined
  const stack = name.slice(0, Math.max(0, name.indexOf('_', start.length)))
  return stack.startsWith(start) && STACK_NAME.test(stack) ? stack : undefined
}

/** Returns the stacks of these entries whose prefix the name has, the longest first. */
export function listStacksOfName(entries: readonly string[], name: string): readonly string[] {
  return entries
    .flatMap((entry) => findStackOfName(entry, name) ?? [])
    .sort((left, right) => right.length - left.length)
}
