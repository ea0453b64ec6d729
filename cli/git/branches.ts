/** Reads the branches that stacks follow, for `stack follow` and the commands that mention them. */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import type { BranchJson } from '../../rules/api/following.ts'
import { DEFAULT_BRANCH } from '../../rules/git/default-branch.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'

export async function getBranch(client: Client, stack: string): Promise<BranchJson> {
  const [branch] = await client.ask('GET /branches', { stack })
  if (branch !== undefined) return branch
  throw refusal(
    `stack ${stack} follows no branch: begin with "tsswarm stack follow --repository URL ${stack}"`,
    'not-found',
  )
}

/** Returns undefined also if the caller may not read stacks. */
export function findBranch(client: Client, stack: string): Promise<BranchJson | undefined> {
  return getBranch(client, stack).catch((error: unknown) => {
    if (!(error instanceof SwarmError) || isCode(error, 'unavailable')) throw error
    return undefined
  })
}

export function formatSource(branch: Pick<BranchJson, 'Settings'>): string {
  const { Repository, Branch = DEFAULT_BRANCH } = branch.Settings
  return Branch === DEFAULT_BRANCH ? Repository : `${Repository}#${Branch}`
}

/** Prints why the stacks of these tasks do not run the newest commits of their branches. */
export async function noteBranches(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  tasks: readonly Json[],
): Promise<void> {
  const stacks = tasks.map((task) => textAt(task, 'Spec', 'ContainerSpec', 'Labels', STACK_LABEL))
  for (const stack of new Set(stacks.filter(Boolean))) {
    const branch = await findBranch(client, stack)
    if (branch === undefined) continue
    const [state, message] = [branch.State, branch.Message]
    const shown = state === 'following' || state === 'deploying' ? '' : ` (${state})`
    if (message !== '')
      world.warn(`note: stack ${stack} follows ${formatSource(branch)}${shown}: ${message}`)
  }
}
