/**
 * Reads the flags that edit a list in a service's spec. For example, `service create` has
 * `--affinity`, while `service update` has `--affinity-add` and `--affinity-rm`.
 */
import type { Flags } from '../command.ts'

/** The command that is being run, which determines the flag names. */
export type Verb = 'create' | 'update'

export type ListEdit = { readonly add: readonly string[]; readonly remove: readonly string[] }

/** Returns the values to add and remove. `name` is the flag's name in `service create`. */
export function readListEdit(flags: Flags, verb: Verb, name: string): ListEdit {
  return verb === 'create'
    ? { add: flags.list(name), remove: [] }
    : { add: flags.list(`${name}-add`), remove: flags.list(`${name}-rm`) }
}
