/**
 * Formats log lines as Graylog Extended Log Format (GELF) 1.1 messages. Over UDP, messages are
 * compressed, and split into chunks if they do not fit in a datagram. Over TCP, each message ends
 * with a zero byte.
 */
import { deflateSync, gzipSync } from 'node:zlib'
import type { Random } from '../../../lib/random.ts'
import type { LogProtocol } from '../../../rules/log-target.ts'
import { formatZonedTime, type LineFormat, type ShippedSource, severityOf } from './shipped-line.ts'

const DATAGRAM_BYTES = 1_420
const CHUNK_HEAD_BYTES = 12
const CHUNK_BYTES: number = DATAGRAM_BYTES - CHUNK_HEAD_BYTES
/** The maximum number of chunks that GELF allows per message. */
const CHUNKS_MAX = 128
const CHUNK_MAGIC = [0x1e, 0x0f]
const CHUNK_ID_BYTES = 8

export type GelfContext = { readonly isDatagram: boolean; readonly random: Random }

export function newGelfFormat(
  protocol: Extract<LogProtocol, { readonly kind: 'gelf' }>,
  source: ShippedSource,
  { isDatagram, random }: GelfContext,
): LineFormat {
  const created = { timestampMs: source.createdMs, timestampNs: 0 }
  const fields = {
    _container_id: source.containerId,
    _container_name: source.containerName,
    _image_id: source.imageId,
    _image_name: source.imageName,
    _command: source.command,
    _tag: source.tag,
    _created: formatZonedTime(created, { digits: 3, offsetMinutes: 0 }),
    ...Object.fromEntries(
      [...source.attributes].map(([name, value]) => [
        name.startsWith('_') ? name : `_${name}`,
        value,
      ]),
    ),
  }
  return (line) => {
    // Skip empty lines, because GELF does not allow empty messages.
    if (line.data.length === 0) return { packets: [], ack: '' }
    const message = {
      version: '1.1',
      host: source.hostname,
      short_message: Buffer.from(line.data).toString('utf8'),
      timestamp: Math.floor(line.timestampMs) / 1_000,
      level: severityOf(line),
      ...fields,
    }
    const text = Buffer.from(JSON.stringify(message))
    const packets = isDatagram
      ? toChunks(compress(text, protocol), random)
      : [Buffer.concat([text, Buffer.from([0])])]
    return { packets, ack: '' }
  }
}

function compress(
  text: Buffer,
  { compression, compressionLevel: level }: Extract<LogProtocol, { readonly kind: 'gelf' }>,
): Buffer {
  if (compression === 'none') return text
  return compression === 'gzip' ? gzipSync(text, { level }) : deflateSync(text, { level })
}

/**
 * Splits a message into datagrams. Returns an empty list if the message needs more chunks than GELF
 * allows.
 */
function toChunks(message: Buffer, random: Random): readonly Uint8Array[] {
  if (message.length <= DATAGRAM_BYTES) return [message]
  const count = Math.ceil(message.length / CHUNK_BYTES)
  if (count > CHUNKS_MAX) return []
  const id = random.bytes(CHUNK_ID_BYTES)
  return Array.from({ length: count }, (_, at) =>
    Buffer.concat([
      Buffer.from([...CHUNK_MAGIC, ...id, at, count]),
      message.subarray(at * CHUNK_BYTES, (at + 1) * CHUNK_BYTES),
    ]),
  )
}
