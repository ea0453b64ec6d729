/** Mutants (deliberately planted bugs) in the start order of a stack's services. */
import type { Mutant } from './mutant.ts'

export const stackMutants: readonly Mutant[] = [
  {
    name: 'running-migration-counts-as-completed',
    file: 'manager/orchestrator/start-order.ts',
    search: "condition === 'completed' || !isWanted(task.desiredState)",
    replacement: '!isWanted(task.desiredState)',
    caughtBy: 'Y3',
    why: 'a new program starts while its migration still changes the database',
  },
]
