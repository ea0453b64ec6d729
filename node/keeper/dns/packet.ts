/**
 * Parses and encodes DNS messages (RFC 1035, 6891) for the resolver. This file also checks whether
 * a server's answer matches a query, and how long the answer can be cached. Malformed input never
 * causes an exception. Forwarded messages are not re-encoded, because they might contain unknown
 * record types and the question must be echoed exactly.
 *
 * The resolver runs in a helper process without a JIT compiler, where the dns-packet library is too
 * slow. Encoding an answer for a name with 2,000 records takes 56 ms with the library and 1 ms with
 * this code. The tests compare the two implementations.
 */
import type { NameRecord, Question } from '../../../engine/network/dns/name-answer.ts'
import { defined } from '../../../lib/assert.ts'
import { findAddress } from '../../../lib/cidr.ts'

/** The maximum query length. No valid query is longer, so longer ones are refused. */
export const QUERY_BYTES_MAX = 1_232
/**
 * The maximum size of a DNS answer over UDP: `UDP_BYTES` for clients without EDNS, and
 * `UDP_BYTES_MAX` for clients with it. Both sizes avoid IP fragmentation.
 */
const UDP_BYTES = 512
const UDP_BYTES_MAX = 1_232
export const TCP_BYTES_MAX = 65_535
/**
 * The TTL of the resolver's DNS answers, in seconds. Before a task is stopped, its DNS name is
 * removed, and the task keeps running at least this long. So a cached answer never points to a
 * stopped task.
 */
const TTL_S = 2

const HEADER_BYTES = 12
const LABEL_BYTES_MAX = 63
const NAME_BYTES_MAX = 255
/** The size in bytes of the length field that precedes each DNS message over TCP. */
const LENGTH_BYTES = 2
/**
 * The size of the fixed fields between the name and the data of a DNS record: type, class, TTL and
 * length.
 */
const RECORD_HEAD_BYTES = 10
const RECORD_BYTES_MAX = 2 + RECORD_HEAD_BYTES + 6 + NAME_BYTES_MAX
/**
 * A DNS compression pointer to the name in the question section, which directly follows the header.
 */
const QUESTION_NAME = [0xc0, HEADER_BYTES]
const ADDITIONAL_MAX = 2

const IS_RESPONSE = 0x80_00
const OPCODE = 0x78_00
const IS_AUTHORITATIVE = 0x04_00
const IS_TRUNCATED = 0x02_00
const WANTS_RECURSION = 0x01_00
const HAS_RECURSION = 0x00_80

const TYPES = { A: 1, PTR: 12, AAAA: 28, SRV: 33 } as const
const TYPE_SOA = 6
const TYPE_OPT = 41
const CLASS_IN = 1

/**
 * The EDNS OPT record that the resolver adds to its answers. It advertises the maximum UDP message
 * size and has no options.
 */
const OWN_OPTIONS = [0, 0, TYPE_OPT, UDP_BYTES_MAX >> 8, UDP_BYTES_MAX & 0xff, 0, 0, 0, 0, 0, 0]

export const RCODES = { ok: 0, failed: 2, nxdomain: 3, refused: 5 } as const
export type Rcode = (typeof RCODES)[keyof typeof RCODES]

export type Query = {
  readonly bytes: Buffer
  readonly question: Question
  readonly questionEnd: number
  readonly hasEdns: boolean
  /** The largest UDP answer that the client accepts. */
  readonly udpBytes: number
}

/** How long an answer may be cached, and the positions of its TTL fields. */
export type Lifetime = { readonly seconds: number; readonly offsets: readonly number[] }

/**
 * Parses a query. Returns undefined if the bytes are not a standard query with exactly one question
 * of class IN.
 */
export function readQuery(bytes: Buffer): Query | undefined {
  if (bytes.length < HEADER_BYTES || bytes.length > QUERY_BYTES_MAX) return undefined
  if ((bytes.readUInt16BE(2) & (IS_RESPONSE | OPCODE)) !== 0) return undefined
  const { questions, answers, authorities, additional } = readCounts(bytes)
  if (questions !== 1 || answers + authorities > 0 || additional > ADDITIONAL_MAX) return undefined
  try {
    const labels: string[] = []
    let at = HEADER_BYTES
    for (let length = bytes.readUInt8(at); length > 0; length = bytes.readUInt8(at)) {
      // A label length above 63 marks a DNS compression pointer to an earlier name. This is the
      // first name in the query, so a pointer is invalid here.
      if (length > LABEL_BYTES_MAX) return undefined
      labels.push(bytes.toString('utf8', at + 1, at + 1 + length))
      at += 1 + length
    }
    if (at - HEADER_BYTES >= NAME_BYTES_MAX) return undefined
    const type = bytes.readUInt16BE(at + 1)
    if (bytes.readUInt16BE(at + 3) !== CLASS_IN) return undefined
    const questionEnd = at + 5
    const sizes = readRecords(bytes, questionEnd, additional)
      .filter((record) => record.type === TYPE_OPT)
      .map((record) => bytes.readUInt16BE(record.at + 2))
    return {
      bytes,
      questionEnd,
      hasEdns: sizes.length > 0,
      question: { name: labels.join('.'), type: nameType(type) },
      udpBytes: Math.min(Math.max(sizes[0] ?? 0, UDP_BYTES), UDP_BYTES_MAX),
    }
  } catch {
    return undefined
  }
}

/**
 * Encodes an answer. If the records do not all fit into `sizeBytesMax`, the answer contains as many
 * as possible and is marked as truncated. The client can then repeat its query over TCP.
 */
export function encodeAnswer(
  query: Query,
  rcode: Rcode,
  options: { readonly records: readonly NameRecord[]; readonly sizeBytesMax: number },
): Buffer {
  const { bytes, questionEnd, hasEdns } = query
  const { records, sizeBytesMax } = options
  const end = sizeBytesMax - (hasEdns ? OWN_OPTIONS.length : 0)
  const answer = Buffer.alloc(
    Math.min(sizeBytesMax, questionEnd + RECORD_BYTES_MAX * (records.length + 1)),
  )
  bytes.copy(answer, 0, 0, questionEnd)
  let at = questionEnd
  let count = 0
  for (const record of records) {
    const recordBytes = encodeRecord(record)
    if (at + recordBytes.length > end) break
    answer.set(recordBytes, at)
    at += recordBytes.length
    count++
  }
  if (hasEdns) answer.set(OWN_OPTIONS, at)
  const isTruncated = count < records.length
  const asked = bytes.readUInt16BE(2) & WANTS_RECURSION
  const flags = IS_RESPONSE | IS_AUTHORITATIVE | HAS_RECURSION | asked | rcode
  answer.writeUInt16BE(flags | (isTruncated ? IS_TRUNCATED : 0), 2)
  answer.writeUInt16BE(count, 6)
  answer.writeUInt16BE(hasEdns ? 1 : 0, 10)
  return answer.subarray(0, hasEdns ? at + OWN_OPTIONS.length : at)
}

/**
 * Whether the message answers the query. It must have the same id and the same question, ignoring
 * case.
 */
export function isAnswerTo(query: Buffer, message: Buffer): boolean {
  if (message.length < HEADER_BYTES || (message.readUInt16BE(2) & IS_RESPONSE) === 0) return false
  const end = skipQuestion(query)
  return (
    message.readUInt16BE(0) === query.readUInt16BE(0) &&
    readCounts(message).questions === 1 &&
    toLowerCaseText(query.subarray(HEADER_BYTES, end)) ===
      toLowerCaseText(message.subarray(HEADER_BYTES, end))
  )
}

/**
 * Whether the server reported a failure or refused the query, so that another server should be
 * asked.
 */
export function isFailure(message: Buffer): boolean {
  const rcode = message.readUInt16BE(2) & 0xf
  return rcode !== RCODES.ok && rcode !== RCODES.nxdomain
}

/**
 * Returns how long a DNS answer may be cached. Returns undefined for an answer that must not be
 * cached: one that reports a failure, is truncated, is malformed, or has no TTL.
 */
export function readLifetime(message: Buffer): Lifetime | undefined {
  if (isFailure(message) || (message.readUInt16BE(2) & IS_TRUNCATED) !== 0) return undefined
  const { answers, authorities, additional } = readCounts(message)
  const offsets: number[] = []
  let seconds = Number.POSITIVE_INFINITY
  try {
    const records = readRecords(message, skipQuestion(message), answers + authorities + additional)
    for (const { type, at, end } of records) {
      if (type === TYPE_OPT) continue
      offsets.push(at + 4)
      seconds = Math.min(seconds, message.readInt32BE(at + 4))
      // A negative DNS answer contains the zone's SOA record. The last field of that record limits
      // how long the answer may be cached (RFC 2308).
      if (type === TYPE_SOA && answers === 0) {
        seconds = Math.min(seconds, message.readInt32BE(end - 4))
      }
    }
  } catch {
    return undefined
  }
  return Number.isFinite(seconds) && seconds > 0 ? { seconds, offsets } : undefined
}

/** Prefixes a message with its length, as DNS over TCP requires. */
export function withLength(message: Buffer): Buffer {
  const length = Buffer.alloc(LENGTH_BYTES)
  length.writeUInt16BE(message.length)
  return Buffer.concat([length, message])
}

/**
 * Splits data from a TCP connection into complete DNS messages. Also returns the leftover bytes,
 * which begin the next message.
 */
export function splitMessages(received: Buffer): {
  readonly messages: readonly Buffer[]
  readonly rest: Buffer
} {
  const messages: Buffer[] = []
  let rest = received
  while (rest.length >= LENGTH_BYTES) {
    const end = LENGTH_BYTES + rest.readUInt16BE(0)
    if (rest.length < end) break
    messages.push(rest.subarray(LENGTH_BYTES, end))
    rest = rest.subarray(end)
  }
  return { messages, rest }
}

/**
 * Encodes a DNS record as a plain array of byte values. The keeper process runs without a JIT
 * compiler, and plain arrays are then the fastest way to build bytes.
 */
function encodeRecord(record: NameRecord): readonly number[] {
  const data = encodeData(record)
  const type = [0, TYPES[record.type], 0, CLASS_IN]
  const size = [data.length >> 8, data.length & 0xff]
  return [...QUESTION_NAME, ...type, 0, 0, 0, TTL_S, ...size, ...data]
}

function encodeData(record: NameRecord): readonly number[] {
  switch (record.type) {
    case 'A':
      return record.address.split('.').map(Number)
    case 'AAAA': {
      const { value } = defined(findAddress(record.address), 'a table has addresses')
      return [...Buffer.from(value.toString(16).padStart(32, '0'), 'hex')]
    }
    case 'PTR':
      return encodeName(record.name)
    case 'SRV':
      // The first four bytes of an SRV record are its priority and weight, which are the same for
      // all tasks.
      return [0, 0, 0, 0, record.port >> 8, record.port & 0xff, ...encodeName(record.name)]
    default:
      return record satisfies never
  }
}

function encodeName(name: string): readonly number[] {
  const labels = name.split('.').map((label) => Buffer.from(label))
  return [...labels.flatMap((label) => [label.length, ...label]), 0]
}

function nameType(type: number): Question['type'] {
  return (['A', 'AAAA', 'PTR', 'SRV'] as const).find((name) => TYPES[name] === type) ?? 'other'
}

function readCounts(message: Buffer): {
  readonly questions: number
  readonly answers: number
  readonly authorities: number
  readonly additional: number
} {
  const count = (at: number): number => message.readUInt16BE(at)
  return { questions: count(4), answers: count(6), authorities: count(8), additional: count(10) }
}

/**
 * A record's location in a message. `at` is the offset just past its name, where the type, class,
 * TTL, length and data begin. `end` is the offset just past the record.
 */
type RecordPosition = { readonly type: number; readonly at: number; readonly end: number }

/**
 * Returns the positions of `count` resource records in a DNS message, beginning at offset `start`.
 * Throws a RangeError if the message is too short to hold them.
 */
function readRecords(message: Buffer, start: number, count: number): readonly RecordPosition[] {
  const places: RecordPosition[] = []
  for (let end = start; places.length < count;) {
    const at = skipName(message, end)
    end = at + RECORD_HEAD_BYTES + message.readUInt16BE(at + 8)
    if (end > message.length) throw new RangeError('a record extends past the end of the message')
    places.push({ type: message.readUInt16BE(at), at, end })
  }
  return places
}

function skipQuestion(message: Buffer): number {
  return skipName(message, HEADER_BYTES) + 4
}

/**
 * Returns the offset after the DNS name that starts at `offset`. A name ends with an empty label or
 * a compression pointer.
 */
function skipName(message: Buffer, offset: number): number {
  let at = offset
  for (let length = message.readUInt8(at); length > 0; length = message.readUInt8(at)) {
    if (length >= 0xc0) return at + 2
    at += 1 + length
  }
  return at + 1
}

function toLowerCaseText(question: Buffer): string {
  return question.toString('latin1').toLowerCase()
}
