/** Lists the runs of a scheduled job, and begins one. This is a tsswarm extension to Docker's API. */
import { refusal } from '../../../lib/errors.ts'
import { isScheduled } from '../../../manager/model/mode.ts'
import { getScheduleStatus } from '../../../manager/model/schedules/runs.ts'
import { type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { runToJson } from '../../shape/schedule.ts'
import { findService } from './services.ts'

export const serviceRunRoutes: readonly Route[] = [
  serve('GET /services/:id/runs', async (api, ask, { id }) => {
    const view = await readView(api, ask)
    const service = findService(view, id)
    const name = service.spec?.annotations?.name
    if (!isScheduled(service))
      throw refusal(
        `service ${name} has no schedule: see its tasks with 'tsswarm service ps ${name}'`,
      )
    const kept = [...view.tasks.by('service', service.id)]
      .filter(({ desiredState }) => desiredState !== 'remove')
      .sort((left, right) => left.createdClusterMs - right.createdClusterMs)
    const tasks = Map.groupBy(kept, ({ jobIteration }) => jobIteration)
    return getScheduleStatus(service).runs.map((each) => ({
      ...runToJson(each),
      Tasks: (tasks.get(each.number) ?? []).map(({ id }) => id),
    }))
  }),
  serve('POST /services/:id/runs', async (api, ask, input) => {
    const { id } = findService(await readView(api, ask), input.id)
    const reply = await api.backend.write({ kind: 'serviceRun', serviceRun: { id } })
    return { Run: Number(reply.id) }
  }),
]
