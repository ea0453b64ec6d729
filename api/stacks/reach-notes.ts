/** Announces what a service can no longer reach after a deployment. `data-notes.ts` calls it. */
import type { Service } from '../../proto/gen/objects.ts'
import type { Side } from './protection-notes.ts'

export function listEndingReach(before: Side, later: Side): readonly string[] {
  const reachOf = (service: Service | undefined): readonly string[] =>
    service?.spec?.task?.container?.reach ?? []
  return later.services.flatMap((service) => {
    const was = reachOf(before.view.services.get(service.id))
    const lost = was.filter((name) => !reachOf(service).includes(name))
    if (lost.length === 0) return []
    return `${service.spec?.annotations?.name} can no longer reach ${lost.join(' and ')}: if it needs that, add it to x-tsswarm.reach, or use --reach-add`
  })
}
