/**
 * The interface Log: the part of the logging library pino that the project uses. Messages are
 * constant strings, and all variable data is in fields. Secrets, tokens and keys must never be
 * logged. As a safety net, `node/io/log.ts` redacts them.
 */

export type LogFields = Readonly<Record<string, unknown>>

export interface Log {
  error(fields: LogFields, message: string): void
  warn(fields: LogFields, message: string): void
  info(fields: LogFields, message: string): void
  debug(fields: LogFields, message: string): void
  trace(fields: LogFields, message: string): void
  child(bindings: LogFields): Log
}

/** A Log without output, for tests and tools. */
export const silentLog: Log = {
  error: () => undefined,
  warn: () => undefined,
  info: () => undefined,
  debug: () => undefined,
  trace: () => undefined,
  child: () => silentLog,
}
