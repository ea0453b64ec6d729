/**
 * Shows and changes the production settings (docs/production.md). Only administrators may change
 * them, because their destination receives every secret.
 */

import { refusal } from '../../../lib/errors.ts'
import { checkUnscoped } from '../../../manager/model/access/access.ts'
import { isHeldBack } from '../../../manager/model/cluster-version.ts'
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
      Enabled: isOn = true,
      BackupTo: backupTo = '',
      Credentials = '',
      Timezone: timezone = '',
    } = body
    const credentials = new Uint8Array(Buffer.from(Credentials, 'base64'))
    return change(api, { isOn, backupTo, credentials, timezone }, plan)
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
  const { isOn, backupTo, credentials, timezone } = productionUpdate
  const setsBackups = backupTo !== '' || timezone !== '' || credentials.length > 0
  if (!isOn && setsBackups && isHeldBack(view, 'volume-defaults'))
    throw refusal(
      "backups without --production need the new version on all managers: finish 'tsswarm upgrade' first",
      'failed-precondition',
    )
  const plan = await api.backend.runPlan((forecaster) =>
    describeProduction(forecaster, view, productionUpdate, api.wallMs()),
  )
  if (isPlan) return plan
  if (isOn || setsBackups) await probeProduction(api, view, productionUpdate)
  await api.backend.write({ kind: 'productionUpdate', productionUpdate })
  return plan
}
