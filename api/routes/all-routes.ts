/**
 * Lists all routes of the HTTP API. The server accepts each path with and without an API version.
 */

import type { Route, TakeoverRoute } from '../route.ts'
import { auditRoute } from './access/audit.ts'
import { browserLoginRoutes, browserLoginTakeovers } from './access/browser-login.ts'
import { signInRoutes } from './access/sign-in.ts'
import { tokenRoutes } from './access/tokens.ts'
import { whoamiRoute } from './access/whoami.ts'
import { archiveRoutes } from './containers/archives.ts'
import { attachRoutes, attachTakeovers } from './containers/attach.ts'
import { commitRoutes } from './containers/commits.ts'
import { containerRoutes } from './containers/containers.ts'
import { execRoutes, execTakeovers } from './containers/execs.ts'
import { forwardRoute, forwardTakeover } from './containers/forwards.ts'
import { signalRoutes } from './containers/signals.ts'
import { standaloneRoutes } from './containers/standalone.ts'
import { usageRoutes } from './containers/usage.ts'
import { dashboardRoutes } from './dashboard.ts'
import { diskUsageRoutes } from './disk-usage.ts'
import { eventRoutes } from './events.ts'
import { examineRoutes } from './examine.ts'
import { buildRoutes, buildTakeovers } from './images/builds.ts'
import { imageTransferRoutes } from './images/image-transfers.ts'
import { imageRoutes } from './images/images.ts'
import { loginRoutes } from './images/logins.ts'
import { registryRoutes } from './images/registries.ts'
import { logSearchRoute } from './log-search.ts'
import { logRoutes } from './logs.ts'
import { networkRoutes } from './networks.ts'
import { overviewRoutes } from './overview.ts'
import { problemRoutes } from './problems.ts'
import { backupScheduleRoutes } from './swarm/backup-schedule.ts'
import { certificateRoutes } from './swarm/certificates.ts'
import { clusterUsageRoutes } from './swarm/cluster-usage.ts'
import { historyRoutes } from './swarm/histories.ts'
import { nodeRoutes } from './swarm/nodes.ts'
import { notificationRoutes } from './swarm/notifications.ts'
import { productionRoutes } from './swarm/production.ts'
import { protectionRoute } from './swarm/protection.ts'
import { reservationRoutes } from './swarm/reservations.ts'
import { routingRoutes } from './swarm/routing.ts'
import { secretRoutes } from './swarm/secrets.ts'
import { serviceActionRoutes } from './swarm/service-actions.ts'
import { servicePlanRoutes } from './swarm/service-plans.ts'
import { serviceRunRoutes } from './swarm/service-runs.ts'
import { serviceRoutes } from './swarm/services.ts'
import { stackFollowingRoutes } from './swarm/stack-following.ts'
import { stackSettingsRoutes } from './swarm/stack-settings.ts'
import { stackRoutes } from './swarm/stacks.ts'
import { storedSwarmBackupRoutes } from './swarm/stored-swarm-backups.ts'
import { swarmRoutes } from './swarm/swarm.ts'
import { swarmBackupRoutes } from './swarm/swarm-backups.ts'
import { taskRoutes } from './swarm/tasks.ts'
import { timelineRoutes } from './swarm/timelines.ts'
import { volumeBackupRoutes } from './swarm/volume-backups.ts'
import { volumeChangeRoutes } from './swarm/volume-changes.ts'
import { volumeLookRoutes } from './swarm/volume-looks.ts'
import { volumeMergeRoutes } from './swarm/volume-merges.ts'
import { volumeStatusRoutes } from './swarm/volume-status.ts'
import { volumeUploadRoutes } from './swarm/volume-uploads.ts'
import { systemRoutes } from './system.ts'
import { volumeRoutes } from './volumes.ts'

export const ROUTES: readonly Route[] = [
  ...systemRoutes,
  whoamiRoute,
  ...tokenRoutes,
  ...signInRoutes,
  auditRoute,
  ...swarmRoutes,
  ...swarmBackupRoutes,
  ...nodeRoutes,
  ...serviceRoutes,
  ...taskRoutes,
  ...logRoutes,
  logSearchRoute,
  ...secretRoutes,
  ...networkRoutes,
  ...volumeRoutes,
  ...volumeStatusRoutes,
  ...volumeChangeRoutes,
  ...volumeBackupRoutes,
  ...timelineRoutes,
  ...volumeLookRoutes,
  ...volumeUploadRoutes,
  ...volumeMergeRoutes,
  ...imageTransferRoutes,
  ...imageRoutes,
  ...buildRoutes,
  ...commitRoutes,
  ...registryRoutes,
  ...loginRoutes,
  ...diskUsageRoutes,
  ...eventRoutes,
  ...containerRoutes,
  ...standaloneRoutes,
  ...execRoutes,
  forwardRoute,
  ...archiveRoutes,
  ...usageRoutes,
  ...clusterUsageRoutes,
  ...browserLoginRoutes,
  ...attachRoutes,
  ...signalRoutes,
  ...examineRoutes,
  ...problemRoutes,
  protectionRoute,
  ...reservationRoutes,
  ...stackRoutes,
  ...stackFollowingRoutes,
  ...stackSettingsRoutes,
  ...servicePlanRoutes,
  ...serviceActionRoutes,
  ...serviceRunRoutes,
  ...historyRoutes,
  ...routingRoutes,
  ...certificateRoutes,
  ...backupScheduleRoutes,
  ...productionRoutes,
  ...notificationRoutes,
  ...storedSwarmBackupRoutes,
  ...dashboardRoutes,
  ...overviewRoutes,
]

/**
 * All routes that upgrade the HTTP connection to a two-way stream, such as those for `docker exec`.
 */
export const TAKEOVERS: readonly TakeoverRoute[] = [
  ...execTakeovers,
  forwardTakeover,
  ...attachTakeovers,
  ...browserLoginTakeovers,
  ...buildTakeovers,
]
