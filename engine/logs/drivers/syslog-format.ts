/**
 * Formats log lines as syslog messages in one of three formats: Docker's default, RFC 3164, or RFC
 * 5424 (with second or microsecond precision). The log driver's tag doubles as the application
 * name, which rsyslog can use to sort messages. Over TLS, RFC 5424 messages get a length prefix
 * (RFC 5425). All messages end with a newline.
 */
import type { LogAddress, LogProtocol } from '../../../rules/log-target.ts'
import {
  formatZonedTime,
  type LineFormat,
  type ShippedLine,
  type ShippedSource,
  severityOf,
} from './shipped-line.ts'

const MONTHS = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec'.split(' ')

export type SyslogContext = {
  readonly transport: LogAddress['kind']
  readonly pid: number
  /** Returns how many minutes the node's time zone is ahead of UTC at this time. */
  readonly offsetMinutes: (ms: number) => number
}

export function newSyslogFormat(
  { facility, format }: Extract<LogProtocol, { readonly kind: 'syslog' }>,
  { hostname, tag }: ShippedSource,
  { transport, pid, offsetMinutes }: SyslogContext,
): LineFormat {
  const isCounted = transport === 'tls' && format.startsWith('rfc5424')
  const headOf = (line: ShippedLine): string => {
    const zone = offsetMinutes(line.timestampMs)
    const priority = `<${facility * 8 + severityOf(line)}>`
    if (format.startsWith('rfc5424')) {
      const digits = format === 'rfc5424micro' ? 6 : 0
      const time = formatZonedTime(line, { digits, offsetMinutes: zone })
      return `${priority}1 ${time} ${hostname} ${tag} ${pid} ${tag} - `
    }
    const host = format === 'rfc3164' ? `${hostname} ` : ''
    return `${priority}${formatStamp(line.timestampMs, zone)} ${host}${tag}[${pid}]: `
  }
  return (line) => {
    const message = Buffer.concat([Buffer.from(headOf(line)), line.data, Buffer.from('\n')])
    const length = isCounted ? `${message.length} ` : ''
    return { packets: [Buffer.concat([Buffer.from(length), message])], ack: '' }
  }
}

/** Formats a time like `Jan  2 15:04:05`. */
function formatStamp(ms: number, offsetMinutes: number): string {
  const local = new Date(ms + offsetMinutes * 60_000)
  const day = String(local.getUTCDate()).padStart(2)
  return `${MONTHS[local.getUTCMonth()]} ${day} ${local.toISOString().slice(11, 19)}`
}
