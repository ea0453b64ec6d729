/** Applies the key `x-tsswarm.follow` of a Compose file that a user has deployed. */
import { isEqual } from '../../lib/equal.ts'
import { compact, type Json, type JsonObject } from '../../lib/json/json.ts'
import type { BranchSettingsJson } from '../../rules/api/following.ts'
import { DEFAULT_BRANCH, FORMER_DEFAULT_BRANCH } from '../../rules/git/default-branch.ts'
import { DEFAULT_BRANCH_SETTINGS } from '../../rules/git-settings.ts'
import type { Invocation } from '../command.ts'
import { findBranch, formatSource } from './branches.ts'

/** Settings that are already stored stay as they are, with their owner and their pause. */
export async function followDeclared(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  stack: string,
  declared: BranchSettingsJson,
  isPlan: boolean,
): Promise<void> {
  const Settings = { Interval: DEFAULT_BRANCH_SETTINGS.everyMs * 1e6, ...declared }
  const stored = (await findBranch(client, stack))?.Settings
  const names = declared.Branch ? [declared.Branch] : [DEFAULT_BRANCH, FORMER_DEFAULT_BRANCH]
  if (names.some((Branch) => isEqual(withoutEmpty({ ...Settings, Branch }), stored))) return
  // With a new URL, the daemon would keep a branch that the file does not name any more.
  const isDropped =
    !declared.Branch &&
    stored?.Repository !== declared.Repository &&
    !names.includes(stored?.Branch ?? DEFAULT_BRANCH)
  const body = isDropped ? { ...Settings, Branch: FORMER_DEFAULT_BRANCH } : Settings
  if (!isPlan) await client.ask('POST /stacks/:name/follow', { name: stack, body })
  const verb = isPlan ? 'would follow' : 'now follows'
  world.warn(`note: stack ${stack} ${verb} ${formatSource({ Settings: body })}`)
}

function withoutEmpty(settings: JsonObject): Json {
  const isEmpty = (value: Json): boolean =>
    ['false', '""', '[]', '{}'].includes(JSON.stringify(value))
  return Object.fromEntries(
    Object.entries(compact(settings)).filter(([, value]) => !isEmpty(value)),
  )
}
