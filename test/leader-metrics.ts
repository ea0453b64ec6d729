/** Creates test data for a leader's metrics, as if every node had reported its resource usage. */
import { RouteUsageBook } from '../api/route-usage.ts'
import { UsageHistory } from '../api/usage-history.ts'
import { listRouteStatuses } from '../manager/model/routes/status.ts'
import { newFacts } from '../manager/problems/facts.ts'
import { arrangeProblems } from '../manager/problems/problem-list.ts'
import { findProblems } from '../manager/problems/sources.ts'
import type { View } from '../manager/store/view.ts'
import type { MetricsSource } from '../node/metrics.ts'
import {
  type BackupSchedule,
  emptyBackupRun,
  emptyBackupSchedule,
} from '../proto/gen/backup-schedule.ts'
import { emptyBackupSettings, emptyVolumeSettings } from '../proto/gen/specs.ts'
import { emptyMember } from '../proto/gen/types.ts'
import {
  emptyBackupStatus,
  emptyStandby,
  emptySwarmVolume,
  emptyVolumeOperation,
  emptyVolumeUsage,
  type SwarmVolume,
} from '../proto/gen/volumes.ts'
import { countOf } from './routed-objects.ts'

/** A volume on the node `n1` that has a value for every metric. */
export const MEASURED_VOLUME: SwarmVolume = {
  ...emptySwarmVolume,
  id: 'v1',
  name: 'data',
  nodeId: 'n1',
  settings: { ...emptyVolumeSettings, standbys: 2 },
  standbys: [
    { nodeId: 'n2', snapshot: 's', takenMs: 1, takenWallMs: 7_500, momentId: '' },
    { ...emptyStandby, nodeId: 'n3' },
  ],
  usage: { ...emptyVolumeUsage, usedBytes: 300, capacityBytes: 1_000, measuredWallMs: 1 },
  backups: { ...emptyBackupStatus, succeededWallMs: 2_000, failedWallMs: 3_000, error: 'no space' },
  operation: { ...emptyVolumeOperation, kind: 'backup' },
}

/** The swarm's own backups, with a value for every metric. */
export const MEASURED_SCHEDULE: BackupSchedule = {
  ...emptyBackupSchedule,
  settings: emptyBackupSettings,
  succeeded: { ...emptyBackupRun, startedWallMs: 4_000 },
  failed: emptyBackupRun,
}

/**
 * Each node uses half a core, and each service uses a tenth of a core on each node. The stable
 * version of each route has had requests.
 */
export function newLeaderMetrics(view: View, isLeading = true): MetricsSource {
  const history = new UsageHistory()
  const services = [...view.services.list()].map(({ id }) => ({
    serviceId: id,
    millicores: 100,
    memoryBytes: 1_000,
  }))
  const usage = {
    millicores: 500,
    memoryBytes: 4_000,
    memoryTotalBytes: 8_000,
    diskFreeBytes: 30_000,
    diskTotalBytes: 90_000,
    services,
    tasks: [],
  }
  for (const { id } of view.nodes.list()) history.report(id, usage, 0)
  const book = new RouteUsageBook()
  book.add(
    listRouteStatuses(view, 0).map(({ service, key }) => countOf(service.id, key)),
    0,
  )
  const members = [true, true, false].map((isConnected) => ({
    ...emptyMember,
    isVoter: true,
    isConnected,
  }))
  const shell = {
    view: () => view,
    status: () => ({ term: 2, leaderId: 1, isLeading, members, sessions: 2 }),
    metrics: () => ({ snapshotsInstalled: 0, commit: view.index }),
  }
  const listed = arrangeProblems(findProblems(newFacts(view, 10_000)), 10_000)
  return {
    nodeId: 'node1',
    clusterId: 'cluster1',
    loopDelayMs: 1,
    monotonicMs: 0,
    wallMs: 10_000,
    certificate: { notBeforeMs: 1_000_000, notAfterMs: 9_000_000 },
    manager: { shell, problems: { watch: { listed } }, usage: { history }, routeUsage: { book } },
    agent: undefined,
  }
}
