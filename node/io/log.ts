/**
 * Implements `Log` with pino, writing one JSON object per line to stderr. Fields with names such as
 * `token` or `key` are redacted. This is only a precaution, and callers must still not log secrets.
 */
import { type DestinationStream, destination, type Logger, pino, stdSerializers } from 'pino'
import { MIB } from '../../lib/amount.ts'
import type { Log } from '../../lib/log.ts'

export const LOG_LEVELS = ['error', 'warn', 'info', 'debug', 'trace'] as const

export type LogLevel = (typeof LOG_LEVELS)[number]

/** Fields with these names may contain secrets, so they are redacted, up to three levels deep. */
const SECRET_NAMES = [
  'password',
  'secret',
  'token',
  'key',
  'keyPem',
  'joinToken',
  'workerToken',
  'managerToken',
  'unlockKey',
  'dataKey',
  'registryAuth',
  'authorization',
  'auth',
  'identitytoken',
  'identityToken',
  'data',
  'env',
]

const CENSOR = '[hidden]'
const STDERR = 2

export type LogOptions = {
  readonly level: LogLevel
  /**
   * The stream to write to. If absent, the log goes to stderr synchronously, so that the last line
   * of a crashing process is not lost.
   */
  readonly destination?: DestinationStream
}

/**
 * Returns a Log that writes messages at `level` or above. Errors in the `error` and `cause` fields
 * are logged with their stack traces.
 */
export function newLog(options: LogOptions): Log {
  return wrap(
    pino(
      {
        level: options.level,
        base: {},
        timestamp: () => `,"time":"${new Date().toISOString()}"`,
        formatters: { level: (label) => ({ level: label }) },
        serializers: { error: stdSerializers.errWithCause },
        redact: { paths: redactedPaths(), censor: CENSOR },
      },
      options.destination ?? openLogFile(STDERR),
    ),
  )
}

/** A full disk must not end the process. The stream keeps some lines, and writes them with the next one. */
export function openLogFile(descriptor: number): DestinationStream {
  return destination({ dest: descriptor, sync: true, maxLength: MIB }).on('error', () => undefined)
}

function redactedPaths(): string[] {
  return SECRET_NAMES.flatMap((name) => [name, `*.${name}`, `*.*.${name}`])
}

function wrap(logger: Logger): Log {
  return {
    error: (fields, message) => logger.error(fields, message),
    warn: (fields, message) => logger.warn(fields, message),
    info: (fields, message) => logger.info(fields, message),
    debug: (fields, message) => logger.debug(fields, message),
    trace: (fields, message) => logger.trace(fields, message),
    child: (bindings) => wrap(logger.child(bindings)),
  }
}
