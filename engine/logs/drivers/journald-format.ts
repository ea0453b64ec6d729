/**
 * Formats log lines as systemd journal entries, using the native protocol. An entry is a datagram
 * of `NAME=value` fields. A value that contains a newline is length-prefixed instead. As with
 * Docker, `journalctl CONTAINER_NAME=…` finds the entries.
 */

import { shortId } from '../../../rules/log-attributes.ts'
import {
  formatZonedTime,
  type LineFormat,
  type ShippedLine,
  type ShippedSource,
  severityOf,
} from './shipped-line.ts'

/**
 * Returns a function that formats one container's log lines. Each line carries a sequence number
 * and `epoch`. The numbering starts over when the daemon restarts. `epoch` must therefore be unique
 * to each run of the daemon, so that lines with the same number can be told apart.
 */
export function newJournaldFormat(source: ShippedSource, epoch: string): LineFormat {
  const { containerId, containerName, imageName, tag, attributes } = source
  const common = new Map([
    ['CONTAINER_ID', shortId(containerId)],
    ['CONTAINER_ID_FULL', containerId],
    ['CONTAINER_NAME', containerName],
    ['CONTAINER_TAG', tag],
    ['IMAGE_NAME', imageName],
    ['SYSLOG_IDENTIFIER', tag],
    ['CONTAINER_LOG_EPOCH', epoch],
    ...[...attributes].map(([name, value]) => [toFieldName(name), value] as const),
  ])
  common.delete('')
  const head = Buffer.concat([...common].map(([name, value]) => formatField(name, value)))
  let ordinal = 0
  return (line) => {
    ordinal += 1
    const fields = [
      ['PRIORITY', String(severityOf(line))],
      ['SYSLOG_TIMESTAMP', formatZonedTime(line, { digits: 9, offsetMinutes: 0 })],
      ['CONTAINER_LOG_ORDINAL', String(ordinal)],
      ...listPart(line),
    ] as const
    const packet = Buffer.concat([
      formatField('MESSAGE', line.data),
      head,
      ...fields.map(([name, value]) => formatField(name, value)),
    ])
    return { packets: [packet], ack: '' }
  }
}

/**
 * Converts a name to a valid journal field name: upper-case letters, digits and underscores, with
 * no leading underscore. The journal drops fields with invalid names.
 */
function toFieldName(name: string): string {
  return name
    .toUpperCase()
    .replaceAll(/[^A-Z0-9]/g, '_')
    .replace(/^_+/, '')
}

function formatField(name: string, value: string | Uint8Array): Uint8Array {
  const bytes = Buffer.from(value)
  if (!bytes.includes('\n'))
    return Buffer.concat([Buffer.from(`${name}=`), bytes, Buffer.from('\n')])
  const length = Buffer.alloc(8)
  length.writeBigUInt64LE(BigInt(bytes.length))
  return Buffer.concat([Buffer.from(`${name}\n`), length, bytes, Buffer.from('\n')])
}

function listPart({ part }: ShippedLine): readonly (readonly [string, string])[] {
  if (part === undefined) return []
  return [
    ['CONTAINER_PARTIAL_ID', part.id],
    ['CONTAINER_PARTIAL_ORDINAL', String(part.ordinal)],
    ['CONTAINER_PARTIAL_LAST', String(part.isLast)],
    ...(part.isLast ? [] : [['CONTAINER_PARTIAL_MESSAGE', 'true'] as const]),
  ]
}
