/**
 * The Log interface: the subset of the pino logging library that this project uses. Messages are
 * constant strings, and all variable data goes in fields. Secrets, tokens and keys must never be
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

export const silentLog: Log = {
  error: () => undefined,
  warn: () => undefined,
  info: () => undefined,
  debug: () => undefined,
  trace: () => undefined,
  child: () => silentLog,
}
