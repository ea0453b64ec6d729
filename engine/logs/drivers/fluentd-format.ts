/**
 * Formats log lines for Fluentd's forward protocol. Each line becomes one message: `[tag, time,
 * record, options]`. If acknowledgements are requested, each message contains a chunk ID, which the
 * server returns when it has stored the message.
 */
import type { Random } from '../../../lib/random.ts'
import type { LogProtocol } from '../../../rules/log-target.ts'
import { packEventTime, packInteger, packList, packMap, packText } from './message-pack.ts'
import type { LineFormat, ShippedLine, ShippedSource } from './shipped-line.ts'

const CHUNK_ID_BYTES = 16

export function newFluentdFormat(
  { hasNanoseconds, wantsAck }: Extract<LogProtocol, { readonly kind: 'fluentd' }>,
  source: ShippedSource,
  random: Random,
): LineFormat {
  const tag = packText(source.tag)
  return (line) => {
    const ack = wantsAck ? Buffer.from(random.bytes(CHUNK_ID_BYTES)).toString('base64') : ''
    const seconds = Math.floor(line.timestampMs / 1_000)
    const ms = Math.floor(line.timestampMs) - seconds * 1_000
    const time = hasNanoseconds
      ? packEventTime(seconds, ms * 1_000_000 + line.timestampNs)
      : packInteger(seconds)
    const record = new Map<string, string | Uint8Array>([
      ['container_id', source.containerId],
      ['container_name', `/${source.containerName}`],
      ['source', line.stream],
      ['log', line.data],
      ...source.attributes,
      ...listPart(line),
    ])
    const options = packMap(new Map(ack === '' ? [] : [['chunk', ack]]))
    return { packets: [packList([tag, time, packMap(record), options])], ack }
  }
}

function listPart({ part }: ShippedLine): readonly (readonly [string, string])[] {
  if (part === undefined) return []
  return [
    ['partial_message', 'true'],
    ['partial_id', part.id],
    ['partial_ordinal', String(part.ordinal)],
    ['partial_last', String(part.isLast)],
  ]
}
