/**
 * Mutants (deliberately planted bugs) in updates and rollbacks: monitoring, failure counting and
 * state transitions.
 */
import type { Mutant } from './mutant.ts'

const FILE = 'manager/orchestrator/update.ts'
const FAILURES = 'manager/orchestrator/update-failures.ts'

export const updateMutants: readonly Mutant[] = [
  {
    name: 'rollback-of-a-rollback',
    file: FILE,
    search: '  if (isRollback(status)) return pause(',
    replacement: '  if (isRollback(status) && service.previousSpec === undefined) return pause(',
    caughtBy: 'U4',
    why: 'a service alternates between two specs that both fail',
  },
  {
    name: 'canary-spreads-by-scaling',
    file: 'manager/orchestrator/replicated.ts',
    search: 'stored && toStable(stored)',
    replacement: 'stored',
    caughtBy: 'Z1',
    why: 'a replica that is added during a canary gets the version that is still being tried',
  },
  {
    name: 'failed-digest-forgotten',
    file: 'manager/model/update-status.ts',
    search: 'following: afterRollback(service, service.previousSpec, at)',
    replacement: 'following: service.following',
    caughtBy: 'F1',
    why: 'a service that follows a tag gets a broken image again after each rollback',
  },
  {
    name: 'monitor-window-cut-short',
    file: FAILURES,
    search: ': config.monitorMs\n',
    replacement: ': config.monitorMs / 2\n',
    caughtBy: 'U1, U2',
    why: 'an update is marked as complete before the end of its monitor time',
  },
  {
    name: 'failures-forgotten-from-slot-to-slot',
    file: FAILURES,
    search: 'failedTaskIds.length / works.length > config.maxFailureRatio',
    replacement: 'failed.length / works.length > config.maxFailureRatio',
    caughtBy: 'U2',
    why: 'failures in different slots are not added up',
  },
  {
    name: 'former-version-lost',
    file: 'manager/orchestrator/replaced-versions.ts',
    search: '      for (const each of [spec, previousSpec])\n',
    replacement: '      for (const each of [spec])\n',
    caughtBy: 'K4',
    why: 'a service cannot return to the previous version of its secret',
  },
  {
    name: 'mounts-lost-with-new-data',
    file: 'manager/requests/services.ts',
    search: 'task: renew(spec.task) }',
    replacement: 'task: renew({ ...spec.task, container: { ...container, mounts: [] } }) }',
    caughtBy: 'G1',
    why: 'a service loses its volumes when its secret changes',
  },
  {
    name: 'update-delay-forgotten',
    file: 'manager/orchestrator/update-slot.ts',
    search: 'return Math.max(busyMs, upMs + config.delayMs)',
    replacement: 'return Math.max(busyMs, upMs)',
    caughtBy: 'U3',
    why: 'all slots are replaced before failures of the first ones are visible',
  },
  {
    name: 'successor-starts-without-room',
    file: 'manager/orchestrator/restart.ts',
    search: '  if (waitsForRoom(round.view, held)) return NOTHING\n',
    replacement: '',
    caughtBy: 'T4',
    why: 'a new task starts while the old one still has its port or its memory',
  },
  {
    name: 'rollback-to-the-failed-spec',
    file: 'manager/model/update-status.ts',
    search: '    spec: service.previousSpec,\n',
    replacement: '    spec: service.spec,\n',
    caughtBy: 'U4',
    why: 'the rollback of a failed update returns to the same spec',
  },
]
