/** Gathers everything that the pure parts of a migration's plan depend on. */
import { refusal } from '../../lib/errors.ts'
import { type NodePair, pairNodes } from './nodes.ts'
import type { Options } from './options.ts'
import { listStacks, type OldStack } from './stacks.ts'
import { type Source, swarmIdOf, type Target } from './swarms.ts'

export type Situation = {
  readonly source: Source
  readonly target: Target
  readonly options: Options
  /** All of Docker's stacks, also those that the user has not named. */
  readonly stacks: readonly OldStack[]
  readonly pairs: readonly NodePair[]
}

export function newSituation(source: Source, target: Target, options: Options): Situation {
  if (swarmIdOf(source) === swarmIdOf(target))
    throw refusal('--from names the swarm that the stacks are to move into: name a Docker swarm')
  const pairs = pairNodes(source, target, options.nodeNames)
  return { source, target, options, stacks: listStacks(source), pairs }
}
