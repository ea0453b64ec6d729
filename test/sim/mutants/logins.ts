/** Mutants (deliberately planted bugs) in the logins that nodes get. */
import type { Mutant } from './mutant.ts'

export const loginMutants: readonly Mutant[] = [
  {
    name: 'node-keeps-login',
    file: 'manager/model/logins/logins.ts',
    search: " && compareTaskState(getState(task), 'starting') < 0",
    replacement: '',
    caughtBy: 'R2',
    why: 'a node keeps a password that none of its tasks needs',
  },
  {
    name: 'first-message-lacks-login',
    file: 'manager/dispatcher/assignments.ts',
    search: '.map((task) => toAssignment(view, task))',
    replacement: '',
    caughtBy: 'R1',
    why: 'a node that reconnects cannot pull private images',
  },
]
