/**
 * Encodes the MessagePack types that Fluentd's forward protocol needs: strings, unsigned integers,
 * arrays, maps, and Fluentd's own nanosecond time type. Each function returns the bytes of one
 * value.
 */

/**
 * Describes how a MessagePack type's header encodes the size of a value:
 * - If the size is at most `shortMax`, the header is the single byte `short + size`.
 * - Otherwise the header is a type byte followed by the size in 8, 16 or 32 bits.
 *
 * `codes` holds the type bytes for these three widths. The first is undefined if the type has no
 * 8-bit form.
 */
type Kind = {
  readonly short: number
  readonly shortMax: number
  readonly codes: readonly [number | undefined, number, number]
}

const TEXT: Kind = { short: 0xa0, shortMax: 31, codes: [0xd9, 0xda, 0xdb] }
const LIST: Kind = { short: 0x90, shortMax: 15, codes: [undefined, 0xdc, 0xdd] }
const MAP: Kind = { short: 0x80, shortMax: 15, codes: [undefined, 0xde, 0xdf] }
const NUMBER: Kind = { short: 0x00, shortMax: 127, codes: [0xcc, 0xcd, 0xce] }

/** Encodes a string. The bytes are not changed, even if they are not valid UTF-8. */
export function packText(text: string | Uint8Array): Uint8Array {
  const bytes = typeof text === 'string' ? Buffer.from(text) : text
  return Buffer.concat([packSize(TEXT, bytes.length), bytes])
}

/** Encodes an integer from 0 to 2^32 - 1. */
export function packInteger(value: number): Uint8Array {
  return packSize(NUMBER, value)
}

export function packList(items: readonly Uint8Array[]): Uint8Array {
  return Buffer.concat([packSize(LIST, items.length), ...items])
}

export function packMap(entries: ReadonlyMap<string, string | Uint8Array>): Uint8Array {
  const pairs = [...entries].flatMap(([name, value]) => [packText(name), packText(value)])
  return Buffer.concat([packSize(MAP, entries.size), ...pairs])
}

/** Encodes a time as Fluentd's EventTime, which is extension type 0 with two 32-bit integers. */
export function packEventTime(seconds: number, nanoseconds: number): Uint8Array {
  const bytes = Buffer.from([0xd7, 0x00, 0, 0, 0, 0, 0, 0, 0, 0])
  bytes.writeUInt32BE(seconds, 2)
  bytes.writeUInt32BE(nanoseconds, 6)
  return bytes
}

function packSize({ short, shortMax, codes }: Kind, size: number): Uint8Array {
  if (size <= shortMax) return Buffer.from([short | size])
  const [one, two, four] = codes
  if (one !== undefined && size < 2 ** 8) return Buffer.from([one, size])
  const bytes = Buffer.alloc(size < 2 ** 16 ? 3 : 5)
  bytes.writeUInt8(size < 2 ** 16 ? two : four)
  bytes.writeUIntBE(size, 1, bytes.length - 1)
  return bytes
}
