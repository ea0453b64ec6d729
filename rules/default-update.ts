/** Defines how a service is updated or rolled back if its spec has no settings for that. */
import { DEFAULT_MONITOR_MS } from '../lib/docker/defaults.ts'
import { emptyUpdateConfig, type UpdateConfig } from '../proto/gen/specs.ts'

/** These values are the same as in Docker Swarm. */
export const DEFAULT_UPDATE: UpdateConfig = {
  ...emptyUpdateConfig,
  parallelism: 1,
  monitorMs: DEFAULT_MONITOR_MS,
}
