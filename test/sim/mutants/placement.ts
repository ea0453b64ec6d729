/** Mutants (deliberately planted bugs) in the scheduler: generic resources and affinities. */
import type { Mutant } from './mutant.ts'

export const placementMutants: readonly Mutant[] = [
  {
    name: 'named-resource-given-twice',
    file: 'manager/model/generic-resources.ts',
    search: '.filter(({ name }) => !taken.has(name) && !asked.includes(name))',
    replacement: '.filter(({ name }) => taken.size >= 0 && !asked.includes(name))',
    caughtBy: 'T4',
    why: 'two containers work on one GPU, and another one idles',
  },
  {
    name: 'anti-affinity-one-way',
    file: 'manager/scheduler/candidates.ts',
    search: ': new Set([...shunning, ...far.flatMap(around.findTasks)])',
    replacement: ': new Set(far.flatMap(around.findTasks))',
    caughtBy: 'T7',
    why: 'a task with an anti-affinity gets a neighbour that it excludes',
  },
  {
    name: 'platform-ignored',
    file: 'manager/model/demands.ts',
    search: '  if (wanted.platforms.length === 0) return undefined\n',
    replacement: '  if (wanted.platforms.length >= 0) return undefined\n',
    caughtBy: 'T7',
    why: 'an image is placed on a node with another processor',
  },
]
