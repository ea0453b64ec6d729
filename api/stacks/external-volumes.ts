/** Prepares the external volumes of a deployment for the leader, which refuses missing ones. */
import { SECOND_MS } from '../../lib/clock.ts'
import { listMissingVolumes } from '../../manager/model/volumes/external.ts'
import type { View } from '../../manager/store/view.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { Backend } from '../backend.ts'
import { untilState } from '../swarm/await-state.ts'

/** How long a node may take to report a volume that was just created. */
const REPORT_MS = 3 * SECOND_MS

/** Returns the request once the nodes had time to report its volumes. */
export async function prepareVolumes(backend: Backend, request: StackDeploy): Promise<StackDeploy> {
  if (request.services.every(({ volumes }) => volumes.length === 0)) return request
  const view = await backend.read('linearizable')
  const hasAll = (now: View): boolean => listMissingVolumes(now, request.services).length === 0
  if (!hasAll(view)) await untilState(backend, hasAll, REPORT_MS)
  return request
}
