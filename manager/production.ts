/** Changes the production settings and the schedule of the swarm's backups in one log entry. */
import type { ProductionUpdate } from '../proto/gen/production.ts'
import { handleBackupScheduleChange } from './backups/requests.ts'
import { planProduction } from './requests/production/plan.ts'
import { Draft } from './store/draft.ts'
import type { Handle } from './store/handler.ts'

export const handleProductionUpdate: Handle<ProductionUpdate> = (view, request, context) => {
  const { changes, schedule } = planProduction(view, request, context)
  if (schedule === undefined) return { changes, reply: {} }
  const draft = new Draft(view)
  draft.apply(changes)
  const [cluster] = draft.view.clusters.list()
  const update = { settings: schedule, version: cluster?.meta?.version ?? 0, resume: false }
  const scheduled = handleBackupScheduleChange(
    draft.view,
    { body: { kind: 'update', update } },
    context,
  )
  const others = changes.filter(({ table }) => table !== 'clusters')
  return { changes: [...others, ...scheduled.changes], reply: {} }
}
