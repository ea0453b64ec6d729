/** Changes the production settings and the schedule of the swarm's backups in one log entry. */
import type { ProductionUpdate } from '../proto/gen/production.ts'
import { handleBackupScheduleChange } from './backups/requests.ts'
import { planProduction } from './requests/production/plan.ts'
import { viewAfter } from './store/draft.ts'
import type { Handle } from './store/handler.ts'

export const handleProductionUpdate: Handle<ProductionUpdate> = (view, request, context) => {
  const { changes, schedule } = planProduction(view, request, context)
  if (schedule === undefined) return { changes, reply: {} }
  const after = viewAfter(view, changes)
  const [cluster] = after.clusters.list()
  const update = { settings: schedule, version: cluster?.meta?.version ?? 0, resume: false }
  const scheduled = handleBackupScheduleChange(after, { body: { kind: 'update', update } }, context)
  const others = changes.filter(({ table }) => table !== 'clusters')
  return { changes: [...others, ...scheduled.changes], reply: {} }
}
