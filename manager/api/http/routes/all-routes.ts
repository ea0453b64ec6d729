/**
 * Lists all routes of the HTTP API. The server accepts each path with and without an API version.
 */
import type { Route, TakeoverRoute } from '../route.ts'
import { archiveRoutes } from './archives.ts'
import { attachRoutes, attachTakeovers } from './attach.ts'
import { auditRoute } from './audit.ts'
import { browserLoginRoutes, browserLoginTakeovers } from './browser-login.ts'
import { buildRoutes, buildTakeovers } from './builds.ts'
import { clusterUsageRoutes } from './cluster-usage.ts'
import { commitRoutes } from './commits.ts'
import { containerRoutes } from './containers.ts'
import { dashboardRoutes } from './dashboard.ts'
import { diskUsageRoutes } from './disk-usage.ts'
import { eventRoutes } from './events.ts'
import { examineRoutes } from './examine.ts'
import { execRoutes, execTakeovers } from './execs.ts'
import { imageTransferRoutes } from './image-transfers.ts'
import { imageRoutes } from './images.ts'
import { logRoutes } from './logs.ts'
import { networkRoutes } from './networks.ts'
import { nodeRoutes } from './nodes.ts'
import { newOpenApiRoute } from './openapi.ts'
import { overviewRoutes } from './overview.ts'
import { registryRoutes } from './registries.ts'
import { reservationRoutes } from './reservations.ts'
import { secretRoutes } from './secrets.ts'
import { servicePauseRoutes } from './service-pauses.ts'
import { servicePlanRoutes } from './service-plans.ts'
import { serviceRoutes } from './services.ts'
import { signalRoutes } from './signals.ts'
import { stackRoutes } from './stacks.ts'
import { standaloneRoutes } from './standalone.ts'
import { swarmRoutes } from './swarm.ts'
import { systemRoutes } from './system.ts'
import { taskRoutes } from './tasks.ts'
import { tokenRoutes } from './tokens.ts'
import { usageRoutes } from './usage.ts'
import { volumeRoutes } from './volumes.ts'
import { whoamiRoute } from './whoami.ts'

const DESCRIBED_ROUTES: readonly Route[] = [
  ...systemRoutes,
  whoamiRoute,
  ...tokenRoutes,
  auditRoute,
  ...swarmRoutes,
  ...nodeRoutes,
  ...serviceRoutes,
  ...taskRoutes,
  ...logRoutes,
  ...secretRoutes,
  ...networkRoutes,
  ...volumeRoutes,
  ...imageTransferRoutes,
  ...imageRoutes,
  ...buildRoutes,
  ...commitRoutes,
  ...registryRoutes,
  ...diskUsageRoutes,
  ...eventRoutes,
  ...containerRoutes,
  ...standaloneRoutes,
  ...execRoutes,
  ...archiveRoutes,
  ...usageRoutes,
  ...clusterUsageRoutes,
  ...browserLoginRoutes,
  ...attachRoutes,
  ...signalRoutes,
  ...examineRoutes,
  ...reservationRoutes,
  ...stackRoutes,
  ...servicePlanRoutes,
  ...servicePauseRoutes,
  ...dashboardRoutes,
  ...overviewRoutes,
]

export const ROUTES: readonly Route[] = [...DESCRIBED_ROUTES, newOpenApiRoute(DESCRIBED_ROUTES)]
/**
 * All routes that upgrade the HTTP connection to a two-way stream, such as those for `docker exec`.
 */
export const TAKEOVERS: readonly TakeoverRoute[] = [
  ...execTakeovers,
  ...attachTakeovers,
  ...browserLoginTakeovers,
  ...buildTakeovers,
]
