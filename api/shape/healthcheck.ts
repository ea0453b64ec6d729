/**
 * Converts health checks to and from Docker's JSON: their settings in a service spec, and their
 * results in a container's details. Durations that are too short are rejected with Docker Swarm's
 * error messages. `manager/requests/validate-health.ts` validates the health check command.
 */

import { HEALTH_RETRIES_MAX } from '../../lib/docker/limits.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Health } from '../../proto/gen/objects.ts'
import { emptyHealthcheck, type Healthcheck } from '../../proto/gen/specs.ts'
import type { HealthJson } from '../../rules/api/services.ts'
import { durationMs, fieldsOf, integer, list, object, type Shape, since, text } from './shape.ts'

const NANOSECONDS_MIN = 1e6

const of = fieldsOf<Healthcheck>()
export const healthcheck: Shape<Healthcheck> = object(emptyHealthcheck, {
  Test: of.some('test', list(text)),
  Interval: of.some('intervalMs', atLeastMillisecond('Interval')),
  Timeout: of.some('timeoutMs', atLeastMillisecond('Timeout')),
  StartPeriod: of.some('startPeriodMs', atLeastMillisecond('StartPeriod')),
  StartInterval: since(144, of.some('startIntervalMs', atLeastMillisecond('StartInterval'))),
  Retries: of.some('retries', {
    ...integer,
    read: (json, path) => {
      const retries = integer.read(json, path)
      if (retries < 0) throw refusal(path, 'Retries', 'cannot be negative')
      return Math.min(retries, HEALTH_RETRIES_MAX)
    },
  }),
})

/**
 * Returns the JSON codec for a health check duration, which must be 0 or at least one millisecond.
 * 0 selects the value from the image's own health check.
 */
function atLeastMillisecond(name: string): Shape<number> {
  return {
    ...durationMs,
    read: (json, path) => {
      const nanoseconds = integer.read(json, path)
      if (nanoseconds !== 0 && nanoseconds < NANOSECONDS_MIN)
        throw refusal(path, name, 'cannot be less than 1ms')
      return durationMs.read(json, path)
    },
  }
}

export function healthToJson({ state, failingStreak, results }: Health): HealthJson {
  return {
    Status: state,
    FailingStreak: failingStreak,
    Log: results.map((result) => ({
      Start: new Date(result.startMs).toISOString(),
      End: new Date(result.endMs).toISOString(),
      ExitCode: result.exitCode,
      Output: result.output,
    })),
  }
}

/** Docker words the same fault differently for a service and for a standalone container. */
function refusal(path: string, name: string, fault: string): SwarmError {
  const field = path.includes('ContainerSpec')
    ? `ContainerSpec: ${name} in HealthConfig`
    : `${name} in Healthcheck`
  return new SwarmError('invalid-argument', `${field} ${fault}`)
}
