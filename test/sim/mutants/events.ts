/** Mutants (deliberately planted bugs) that drop or corrupt the events that users receive. */
import type { Mutant } from './mutant.ts'

const LOG = 'api/events/event-log.ts'

export const eventMutants: readonly Mutant[] = [
  {
    name: 'forgotten-events-not-told',
    file: LOG,
    search: '    return isKnown ? this.#first : -1\n',
    replacement: '    return isKnown ? this.#first : this.#first\n',
    caughtBy: 'E2',
    why: 'a client that changes managers misses events without a notice',
  },
  {
    name: 'events-in-a-snapshot-not-told',
    file: LOG,
    search: '    this.#first = this.end + 1\n',
    replacement: '    this.#first = this.end\n',
    caughtBy: 'E2',
    why: 'a client misses the events in a snapshot without a notice',
  },
  {
    name: 'events-by-what-was-heard',
    file: 'api/events/event-translator.ts',
    search:
      "      if (isNewest(view, 'secret', secret)) this.#newest.set(keyOf('secret', secret), secret.id)\n",
    replacement: "      if (secret.id === '') this.#newest.clear()\n",
    caughtBy: 'E1',
    why: 'a manager that started after the creation of a secret reports its new data as another secret',
  },
]
