/**
 * Mutants (deliberately planted bugs) in overlay networking: address allocation, and the tables
 * that nodes receive.
 */
import type { Mutant } from './mutant.ts'

export const networkMutants: readonly Mutant[] = [
  {
    name: 'ip-freed-early',
    file: 'manager/allocator/address-book.ts',
    search: 'hasLeftNetworks(object) ? NONE : object.networks',
    replacement: "object.desiredState === 'shutdown' ? NONE : object.networks",
    caughtBy: 'W1',
    why: "a new task gets the address of a running one, and they receive each other's packets",
  },
  {
    name: 'vip-given-twice',
    file: 'manager/allocator/address-book.ts',
    search:
      "    for (const service of view.services.list()) this.note('services', service.id, service)\n",
    replacement: '',
    caughtBy: 'W1',
    why: 'after a change of leader, a task gets the virtual IP of a service',
  },
  {
    name: 'stale-peer-kept',
    file: 'manager/dispatcher/network-table.ts',
    search: 'const removedIds = ids.filter((id) => !kept.has(id))',
    replacement: 'const removedIds = ids.filter(() => kept.size < 0)',
    caughtBy: 'W4',
    why: 'nodes send packets to the former node of a task',
  },
  {
    name: 'endpoint-before-running',
    file: 'manager/dispatcher/network-book.ts',
    search: "const isUp = isMeantToRun && getState(task) === 'running'",
    replacement: 'const isUp = isMeantToRun',
    caughtBy: 'W3, W4',
    why: 'a task gets connections before it listens',
  },
]
