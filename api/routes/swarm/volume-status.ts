/**
 * Lists the volumes of all nodes (`/tsswarm/v1/volumes`). Docker's `/volumes` lists those of one
 * node. `volume-changes.ts` has the requests that change a volume.
 */
import { SwarmError } from '../../../lib/errors.ts'
import { checkMay } from '../../../manager/model/access/access.ts'
import type { View } from '../../../manager/store/view.ts'
import { getFilters, passes } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { type KnownVolume, volumeStatusToJson } from '../../shape/volumes/volume-status.ts'
import { listKnownVolumes } from '../../swarm/known-volumes.ts'

/** Other callers are served after each such part of a list. */
const STEP_VOLUMES = 500

export const volumeStatusRoutes: readonly Route[] = [
  serve('GET /volumes', async (api, ask) => {
    const filters = getFilters(ask.query, ['operation'])
    const view = await readWithNodes(api, ask)
    const isListed = ({ volume }: KnownVolume): boolean =>
      passes(filters, 'operation', (id) =>
        [volume.operation, ...volume.outcomes].some((each) => each?.id === id),
      )
    const volumes = listKnownVolumes(view, ask.caller).filter(isListed)
    const parts = []
    for (let at = 0; at < volumes.length; at += STEP_VOLUMES) {
      const part = volumes.slice(at, at + STEP_VOLUMES)
      const describe = (each: KnownVolume) => volumeStatusToJson(view, each, api.wallMs())
      parts.push(await api.backend.runPlan(() => part.map(describe)))
    }
    return parts.flat()
  }),
  serve('GET /volumes/:name', async (api, ask, { name }) => {
    const view = await readWithNodes(api, ask)
    const known = listKnownVolumes(view, ask.caller).find(({ volume }) => volume.name === name)
    if (known === undefined) throw new SwarmError('not-found', `volume ${name} not found`)
    return volumeStatusToJson(view, known, api.wallMs())
  }),
]

/** In a view without nodes, every home would appear to be removed. */
export function readWithNodes(api: Api, ask: ApiRequest): Promise<View> {
  checkMay(ask.caller, 'node:read')
  return readView(api, ask)
}
