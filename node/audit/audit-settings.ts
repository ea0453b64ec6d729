/** Parses the daemon's settings for the audit log (docs/audit-log.md). */
import { findBytes, findDuration } from '../../lib/amount.ts'
import { refusal } from '../../lib/errors.ts'
import type { LogDriver } from '../../proto/gen/specs.ts'
import { isServerDriver, parseLogDriver } from '../../rules/log-driver.ts'

export type AuditSettings = {
  readonly sizeMaxBytes: number
  readonly ageMaxMs: number
  /**
   * The log driver that ships audit entries to a remote server. Undefined if they are not shipped.
   */
  readonly driver: LogDriver | undefined
}

export type AuditFlags = {
  readonly maxSize: string | undefined
  readonly maxAge: string | undefined
  readonly driver: string | undefined
  readonly options: readonly string[]
}

const SIZE_MIN_BYTES = 100 * 1_024
const AGE_MIN_MS = 3_600_000

export function parseAuditSettings(flags: AuditFlags): AuditSettings {
  const { maxSize = '100m', maxAge = '90d' } = flags
  const sizeMaxBytes = findBytes(maxSize) ?? 0
  if (sizeMaxBytes < SIZE_MIN_BYTES)
    throw refusal(`--audit-max-size "${maxSize}" is not a size of at least 100k, such as 100m`)
  const ageMaxMs = (findDuration(maxAge) ?? 0) / 1e6
  if (ageMaxMs < AGE_MIN_MS)
    throw refusal(`--audit-max-age "${maxAge}" is not a duration of at least 1h, such as 90d`)
  return { sizeMaxBytes, ageMaxMs, driver: parseDriver(flags) }
}

function parseDriver({ driver: name, options }: AuditFlags): LogDriver | undefined {
  if (name === undefined && options.length > 0)
    throw refusal('--audit-log-opt needs --audit-log-driver')
  if (name === undefined) return undefined
  if (!isServerDriver(name))
    throw refusal(`--audit-log-driver "${name}" must be one of syslog, journald, gelf, fluentd`)
  const pairs = options.map((option): [string, string] => {
    const [key = '', value] = option.split(/=(.*)/s)
    if (value === undefined) throw refusal(`--audit-log-opt "${option}" is not KEY=VALUE`)
    if (key.startsWith('cache-'))
      throw refusal(`--audit-log-opt ${key} does not apply: use --audit-max-size`)
    return [key, value]
  })
  const driver = { name, options: new Map(pairs) }
  parseLogDriver(driver, '--audit-log-driver')
  return driver
}
