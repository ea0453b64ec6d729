/**
 * Shows and changes the production settings (docs/production.md). Only administrators may change
 * them, because their destination receives every secret.
 */

import { isEqual } from '../../../lib/equal.ts'
import { checkUnscoped } from '../../../manager/model/access/access.ts'
import { getProduction } from '../../../manager/model/production.ts'
import { listLacks } from '../../../manager/model/survival/lacks.ts'
import { emptyProductionUpdate, type ProductionUpdate } from '../../../proto/gen/production.ts'
import type { ProductionPlanJson } from '../../../rules/api/production.ts'
import { probeProduction } from '../../backup/destination.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { describeProduction } from '../../swarm/production-plan.ts'

export const productionRoutes: readonly Route[] = [
  serve('GET /production', async (api, ask) => {
    checkUnscoped(ask.caller, 'read the production settings')
    const view = await readView(api, ask)
    const { isOn, backupTo, timezone } = getProduction(view)
    return {
      Enabled: isOn,
      BackupTo: backupTo || undefined,
      Timezone: timezone || undefined,
      Warnings: listLacks(view),
    }
  }),
  serve('POST /production', (api, _ask, { plan = false, body }) => {
    const {
      Production = 'on',
      BackupTo: backupTo = '',
      Credentials = '',
      Timezone: timezone = '',
    } = body
    const credentials = new Uint8Array(Buffer.from(Credentials, 'base64'))
    const [isOn, onlyBackups] = [Production === 'on', Production === 'unchanged']
    return change(api, { isOn, onlyBackups, backupTo, credentials, timezone }, plan)
  }),
  serve('DELETE /production', (api, _ask, { plan = false }) =>
    change(api, emptyProductionUpdate, plan),
  ),
]

async function change(
  api: Api,
  productionUpdate: ProductionUpdate,
  isPlan: boolean,
): Promise<ProductionPlanJson> {
  const view = await api.backend.read('linearizable')
  const plan = await api.backend.runPlan((forecaster) =>
    describeProduction(forecaster, view, productionUpdate, api.wallMs()),
  )
  if (isPlan) return plan
  // Turning mirrors off must work while the repository is away.
  if (!isEqual(productionUpdate, emptyProductionUpdate))
    await probeProduction(api, view, productionUpdate)
  await api.backend.write({ kind: 'productionUpdate', productionUpdate })
  return plan
}
