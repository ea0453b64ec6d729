/** Announces the pauses that a plan or a deployment causes. `data-notes.ts` calls it. */
import { isSameProgram } from '../../manager/model/outdated-task.ts'
import { findPause } from '../../manager/model/succession/pause.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'

/** `before` has the tasks that run now, and `later` has the services as they will be. */
export function listPauses(
  before: View,
  later: View,
  services: readonly Service[],
): readonly string[] {
  return services.flatMap((service) => {
    const tasks = [...before.tasks.by('service', service.id)]
    const replaced = tasks.filter((task) => !isSameProgram(task, service))
    return findPause(later, service, replaced)?.text ?? []
  })
}
