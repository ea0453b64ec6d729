/**
 * Defines the types shared by all log driver formats: a line from the log files, the container that
 * wrote it, and the formatted result.
 */
import type { LogOrigin } from '../../../rules/log-attributes.ts'

export type ShippedLine = {
  /** The text of the line without its newline. */
  readonly data: Uint8Array
  readonly stream: 'stdout' | 'stderr'
  readonly timestampMs: number
  /** The sub-millisecond part of the line's timestamp, in nanoseconds. */
  readonly timestampNs: number
  /** Set if a long line is sent in several parts. The first part has `ordinal` 1. */
  readonly part?:
    | { readonly id: string; readonly ordinal: number; readonly isLast: boolean }
    | undefined
}

/**
 * Describes the container that wrote the log. `tag` and `attributes` are determined by the log
 * driver's options.
 */
export type ShippedSource = Omit<LogOrigin, 'env' | 'labels'> & {
  readonly tag: string
  readonly attributes: ReadonlyMap<string, string>
}

export type Packets = {
  /**
   * The formatted log line, in one or more pieces. If the log driver sends datagrams, each piece
   * becomes one datagram. Otherwise the pieces are written to the connection one after another.
   */
  readonly packets: readonly Uint8Array[]
  /**
   * The id that the log server must send back to acknowledge this log line. Empty if
   * acknowledgements are not in use.
   */
  readonly ack: string
}

export type LineFormat = (line: ShippedLine) => Packets

/** Returns a line's numeric syslog severity. GELF and journald use the same numbers. */
export function severityOf({ stream }: ShippedLine): number {
  return stream === 'stderr' ? 3 : 6
}

/**
 * Formats a time as RFC 3339, with the given number of fractional digits, in a time zone
 * `offsetMinutes` ahead of UTC.
 */
export function formatZonedTime(
  { timestampMs, timestampNs }: Pick<ShippedLine, 'timestampMs' | 'timestampNs'>,
  { digits, offsetMinutes }: { readonly digits: number; readonly offsetMinutes: number },
): string {
  const local = new Date(timestampMs + offsetMinutes * 60_000).toISOString()
  const fraction = `${local.slice(20, 23)}${String(timestampNs).padStart(6, '0')}`.slice(0, digits)
  const ahead = Math.abs(offsetMinutes)
  const two = (value: number): string => String(value).padStart(2, '0')
  const zone =
    offsetMinutes === 0
      ? 'Z'
      : `${offsetMinutes < 0 ? '-' : '+'}${two(Math.floor(ahead / 60))}:${two(ahead % 60)}`
  return `${local.slice(0, 19)}${digits > 0 ? `.${fraction}` : ''}${zone}`
}
