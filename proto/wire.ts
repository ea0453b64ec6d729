/**
 * Reads and writes protobuf's wire format, for the generated code in `gen/`. This file also defines
 * the types that describe gRPC services. The reader and writer are based on those of protobufjs.
 * They refuse:
 * - integers that are out of range or beyond 2^53
 * - strings that are not valid Unicode
 * - nesting deeper than DEPTH_MAX
 *
 * The caller is free to reuse the input buffer after decoding. To save allocations, the reader
 * copies the input once, and large `bytes` fields are views into that copy.
 */
import protobuf from 'protobufjs/minimal.js'
import { messageOf, refusal, SwarmError } from '../lib/errors.ts'

/** The maximum depth of nested messages, map entries and packed lists. */
export const DEPTH_MAX = 64
/**
 * The size of the largest byte array that V8 allocates on its own heap. Allocating a larger array
 * takes ten times as long.
 */
const SHORT_BYTES_MAX = 64
/**
 * `SHARED_SLOTS` is how many decoded messages are cached for each field with the `(shared)` option.
 * `SHARED_BYTES_MAX` is the maximum size of a cached message.
 */
const SHARED_SLOTS = 256
const LARGE_BYTES = 2 ** 15
const SHARED_BYTES_MAX = 4_096
/**
 * The largest scratch buffer that the encoder keeps for reuse. A buffer that has grown beyond this
 * size is replaced.
 */
const SCRATCH_BYTES_MAX = 65_536

/** The generated descriptor of a gRPC method. */
export interface Method<
  Request,
  Response,
  RequestStream extends boolean = boolean,
  ResponseStream extends boolean = boolean,
> {
  /** The path of the method in gRPC: `/package.Service/Method`. */
  readonly path: string
  readonly requestStream: RequestStream
  readonly responseStream: ResponseStream
  /** The node roles that may call the method. Empty if the .proto file specifies none. */
  readonly roles: readonly string[]
  encodeRequest(value: Request): Uint8Array
  decodeRequest(bytes: Uint8Array): Request
  encodeResponse(value: Response): Uint8Array
  decodeResponse(bytes: Uint8Array): Response
}

/** The generated descriptor of a gRPC service. */
export interface Service {
  /** The name of the service, including its package. */
  readonly name: string
  readonly methods: Readonly<Record<string, Method<unknown, unknown>>>
}

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0)
export const EMPTY_LIST: readonly never[] = Object.freeze([])
export const EMPTY_MAP: ReadonlyMap<never, never> = new Map<never, never>()

/**
 * The range of `buf` that holds one encoded message. The decoder uses the range to look the message
 * up in its cache. Creating a `subarray` instead would take longer than the lookup itself.
 */
type Bytes = { readonly buf: Uint8Array; readonly start: number; readonly end: number }

/**
 * An entry in the decoder's cache. When the decoder meets `bytes` again, it returns `value` instead
 * of decoding them.
 */
type CacheEntry<T> = { readonly bytes: Uint8Array; readonly depth: number; readonly value: T }

/**
 * A cache for a protobuf field that often has the same value in many messages. For example, all
 * tasks of a service have the same spec. With the cache, the decoder returns one shared object for
 * equal values, and the encoder can reuse the bytes of the previous value.
 */
export class Shared<T extends object> {
  /**
   * Recently decoded messages, indexed by the hash of their bytes. The decoder reuses them for
   * equal input.
   */
  readonly #entries: (CacheEntry<T> | undefined)[] = new Array(SHARED_SLOTS).fill(undefined)
  #written: T | undefined
  /**
   * A cache of the last message's encoding, including the length prefix. The cache is filled only
   * when a message is encoded twice in a row.
   */
  #writtenBytes: Uint8Array | undefined
  /** The encodings of large messages, for as long as those exist. */
  readonly #large = new WeakMap<T, Uint8Array>()

  find(bytes: Bytes, depth: number): T | undefined {
    const kept = this.#entries[hashOf(bytes) % SHARED_SLOTS]
    // Use a cached message only at the nesting depth at which it was decoded. At a greater depth,
    // the same bytes might exceed the decoder's depth limit.
    return kept?.depth === depth && isEqual(kept.bytes, bytes) ? kept.value : undefined
  }

  /** Caches `value` as the result of decoding `bytes`, so that `find` can return it later. */
  keep(bytes: Bytes, depth: number, value: T): void {
    const { buf, start, end } = bytes
    if (end - start > SHARED_BYTES_MAX) return
    this.#entries[hashOf(bytes) % SHARED_SLOTS] = { bytes: buf.slice(start, end), depth, value }
  }

  /**
   * Returns the encoded bytes of this object from the cache. Returns undefined if the object must
   * be encoded.
   */
  findWritten(value: T): Uint8Array | undefined {
    return (this.#written === value && this.#writtenBytes) || this.#large.get(value)
  }

  /**
   * Records that the message `value` was just encoded. If a message is encoded twice in a row, or is
   * large, its bytes are cached.
   */
  noteWritten(value: T, length: number, bytes: () => Uint8Array): void {
    if (length >= LARGE_BYTES) this.#large.set(value, bytes())
    else if (this.#written === value) this.#writtenBytes = bytes()
    else {
      this.#written = value
      this.#writtenBytes = undefined
    }
  }
}

function hashOf({ buf, start, end }: Bytes): number {
  let hash = 0x811c9dc5
  const stop = Math.min(end, start + SHARED_BYTES_MAX)
  for (let i = start; i < stop; i++) hash = Math.imul(hash ^ (buf[i] ?? 0), 0x01000193)
  return hash >>> 0
}

function isEqual(kept: Uint8Array, { buf, start, end }: Bytes): boolean {
  if (kept.length !== end - start) return false
  for (let i = 0; i < kept.length; i++) if (kept[i] !== buf[start + i]) return false
  return true
}

export class Writer {
  readonly #out: protobuf.Writer = new protobuf.Writer()
  #depth = 0

  /** The number of bytes written so far. */
  get length(): number {
    return this.#out.pos
  }

  /** Starts a field by writing its `tag`, which combines the field number and the wire type. */
  tag(tag: number): this {
    this.#out.uint32(tag)
    return this
  }

  /** Starts a length-prefixed message or list. `close` fills in the length. */
  open(): void {
    this.#depth += 1
    if (this.#depth > DEPTH_MAX) throw tooDeep()
    this.#out.fork()
  }

  close(): void {
    this.#depth -= 1
    this.#out.ldelim()
  }

  /**
   * Writes a message with a length prefix. `shared` is a cache that avoids encoding the same object
   * repeatedly.
   */
  shared<T extends object>(
    shared: Shared<T>,
    value: T,
    write: (value: T, writer: Writer) => void,
  ): void {
    const known = shared.findWritten(value)
    if (known !== undefined) {
      this.#out.raw(known)
      return
    }
    const start = this.#out.pos
    this.open()
    write(value, this)
    this.close()
    shared.noteWritten(value, this.#out.pos - start, () =>
      this.#out.buf.slice(start, this.#out.pos),
    )
  }

  int32(value: number): void {
    if ((value | 0) !== value) throw outOfRange('int32', value)
    this.#out.int32(value)
  }

  uint32(value: number): void {
    if (value >>> 0 !== value) throw outOfRange('uint32', value)
    this.#out.uint32(value)
  }

  fixed32(value: number): void {
    if (value >>> 0 !== value) throw outOfRange('fixed32', value)
    this.#out.fixed32(value)
  }

  int64(value: number): void {
    if (value >>> 0 === value) this.#out.uint32(value)
    else if (Number.isSafeInteger(value)) this.#out.int64(value)
    else throw outOfRange('int64', value)
  }

  uint64(value: number): void {
    if (value >>> 0 === value) this.#out.uint32(value)
    else if (Number.isSafeInteger(value) && value >= 0) this.#out.uint64(value)
    else throw outOfRange('uint64', value)
  }

  float(value: number): void {
    this.#out.float(value)
  }

  double(value: number): void {
    this.#out.double(value)
  }

  bool(value: boolean): void {
    this.#out.bool(value)
  }

  /** Writes a string. A string with a lone surrogate is refused, because UTF-8 cannot encode it. */
  string(value: string): void {
    if (!value.isWellFormed()) {
      throw refusal(`string ${JSON.stringify(value)} is not Unicode text`)
    }
    this.#out.string(value)
  }

  bytes(value: Uint8Array): void {
    this.#out.bytes(value)
  }

  /**
   * Appends fields that are already encoded, such as the unknown fields preserved in `$unknown`.
   */
  raw(value: Uint8Array): void {
    this.#out.raw(value)
  }

  finish(): Uint8Array {
    return this.#out.buf.slice(0, this.#out.pos)
  }

  /** Returns the written bytes without copying them. They are valid only until the next write. */
  written(): Uint8Array {
    return this.#out.buf.subarray(0, this.#out.pos)
  }

  /** Clears the writer but keeps its buffer for the next message. Returns the buffer's size. */
  reset(): number {
    this.#out.pos = 0
    this.#out.states = null
    this.#depth = 0
    return this.#out.buf.length
  }
}

/**
 * Reads the fields of an encoded message. It throws plain errors, which `decode` converts to a
 * SwarmError that includes the message's name.
 */
export class Reader {
  readonly #in: protobuf.Reader
  /** The current depth of nested messages. It is 0 in the outermost message. */
  #depth = -1
  /**
   * The tag (field number and wire type) of the current field, and the tag's offset in the input.
   */
  #tag = 0
  #tagAt = 0
  /**
   * The low and high halves of the most recently read 64-bit integer, as signed 32-bit integers.
   */
  #low = 0
  #high = 0
  /**
   * A copy of the bytes being decoded. Long `bytes` fields are returned as views into this copy,
   * which is created when the first such field is read.
   */
  #copy: Uint8Array | undefined

  constructor(bytes: Uint8Array) {
    // Wraps the input in a plain Uint8Array, so that `slice` returns a copy. A Buffer's `slice`
    // would share memory with the input.
    this.#in = new protobuf.Reader(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length))
  }

  get position(): number {
    return this.#in.pos
  }

  tag(): number {
    this.#tagAt = this.#in.pos
    this.#tag = this.#in.tag()
    return this.#tag
  }

  /**
   * Starts reading the outermost message, and must be called before any field is read. Returns the
   * message's end offset, which is the end of the input.
   */
  openAll(): number {
    this.#depth += 1
    return this.#in.len
  }

  /**
   * Reads the length prefix of a message or list. Returns its end offset, which must later be
   * passed to `close`.
   */
  open(): number {
    const end = this.#in.size() + this.#in.pos
    if (end > this.#in.len) throw new RangeError('cut short')
    this.#depth += 1
    if (this.#depth > DEPTH_MAX) throw tooDeep()
    return end
  }

  /**
   * Finishes reading a message or list. Throws unless the reader has stopped exactly at the offset
   * `end`.
   */
  close(end: number): void {
    if (this.#in.pos !== end) throw new RangeError('a field goes past the end of its message')
    this.#depth -= 1
  }

  /**
   * Reads a length-prefixed message. If the cache `shared` has its bytes, returns the cached
   * object.
   */
  shared<T extends object>(shared: Shared<T>, read: (reader: Reader, end: number) => T): T {
    const end = this.open()
    const depth = this.#depth
    const bytes = { buf: this.#in.buf, start: this.#in.pos, end }
    const known = shared.find(bytes, depth)
    if (known !== undefined) {
      this.#in.pos = end
      this.close(end)
      return known
    }
    const value = read(this, end)
    shared.keep(bytes, depth, value)
    return value
  }

  /** Skips the field whose number was just read. */
  skip(): void {
    this.#in.skipType(this.#tag & 7, this.#depth, this.#tag >>> 3)
  }

  /**
   * Preserves an unknown field by copying its raw bytes to the writer `kept` instead of decoding
   * it. Creates the writer if `kept` is undefined. Returns the writer.
   */
  keep(kept: Writer | undefined): Writer {
    const writer = kept ?? new Writer()
    const start = this.#tagAt
    this.skip()
    writer.raw(this.#in.buf.subarray(start, this.#in.pos))
    return writer
  }

  int32(): number {
    return this.#in.int32()
  }

  uint32(): number {
    return this.#in.uint32()
  }

  fixed32(): number {
    return this.#in.fixed32()
  }

  int64(): number {
    this.#readHalves()
    return checkSafeInteger(this.#high * 0x1_0000_0000 + (this.#low >>> 0))
  }

  uint64(): number {
    this.#readHalves()
    return checkSafeInteger((this.#high >>> 0) * 0x1_0000_0000 + (this.#low >>> 0))
  }

  float(): number {
    return this.#in.float()
  }

  double(): number {
    return this.#in.double()
  }

  bool(): boolean {
    return this.#in.bool()
  }

  string(): string {
    return this.#in.stringVerify()
  }

  bytes(): Uint8Array {
    const size = this.#in.size()
    const start = this.#in.pos
    this.#in.skip(size)
    if (size <= SHORT_BYTES_MAX) return this.#in.buf.slice(start, this.#in.pos)
    this.#copy ??= this.#in.buf.slice()
    return this.#copy.subarray(start, this.#in.pos)
  }

  #readHalves(): void {
    const { buf, len } = this.#in
    this.#low = 0
    this.#high = 0
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#in.pos < len ? buf[this.#in.pos++] : undefined
      if (byte === undefined) throw new RangeError('cut short')
      const bits = byte & 127
      if (shift < 32) this.#low |= bits << shift
      if (shift === 28) this.#high = bits >>> 4
      if (shift > 28) this.#high |= bits << (shift - 32)
      if (byte < 128) return
    }
    throw new RangeError('a varint of more than ten bytes')
  }
}

// A single writer that is reused for every message. This is safe because encoding is synchronous
// and never reentrant. Creating a writer per message would double the encoding time.
let scratch: Writer = new Writer()

/** Encodes `value` and returns the bytes in a new array. */
export function encode<T>(value: T, write: (value: T, writer: Writer) => void): Uint8Array {
  if (scratch.reset() > SCRATCH_BYTES_MAX) scratch = new Writer()
  write(value, scratch)
  const bytes = scratch.written()
  // A buffer above `SCRATCH_BYTES_MAX` is never reused. If the message fills such a buffer exactly,
  // skip the copy.
  const isOwn = bytes.length > SCRATCH_BYTES_MAX && bytes.length === bytes.buffer.byteLength
  if (!isOwn) return scratch.finish()
  scratch = new Writer()
  return bytes
}

/**
 * Encodes `value` and returns the bytes without copying them. The next message overwrites them, so
 * the caller must use them immediately.
 */
export function encodeTransient<T>(
  value: T,
  write: (value: T, writer: Writer) => void,
): Uint8Array {
  if (scratch.reset() > SCRATCH_BYTES_MAX) scratch = new Writer()
  write(value, scratch)
  return scratch.written()
}

/**
 * Decodes a message. If the bytes are malformed, throws an `invalid-argument` SwarmError that
 * includes the message's `name`.
 */
export function decode<T>(
  bytes: Uint8Array,
  name: string,
  read: (reader: Reader, end: number) => T,
): T {
  const reader = new Reader(bytes)
  try {
    return read(reader, reader.openAll())
  } catch (cause) {
    if (cause instanceof SwarmError) throw cause
    throw new SwarmError('invalid-argument', `malformed ${name}: ${messageOf(cause)}`, { cause })
  }
}

/**
 * Throws for an enum value that this version does not know, such as one from a node with a newer
 * version.
 */
export function refuseEnumValue(name: string, value: number): never {
  throw new SwarmError(
    'unimplemented',
    `unknown value ${value} of ${name}: upgrade this node first`,
    { facts: { enum: name, value } },
  )
}

/** Returns the entries of `map` sorted by key, so that encoding is deterministic. */
export function sortedEntries<K extends string | number, V>(
  map: ReadonlyMap<K, V>,
): readonly (readonly [K, V])[] {
  if (map.size === 0) return EMPTY_LIST
  return [...map].sort(([a], [b]) => (a < b ? -1 : 1))
}

// Throws if a decoded 64-bit integer is too large for a JavaScript number to hold exactly. Decoding
// may already have rounded the value. The check still works, because a number beyond 2^53 never
// rounds to a safe integer.
function checkSafeInteger(value: number): number {
  if (!Number.isSafeInteger(value)) throw new RangeError(`64-bit integer ${value} is beyond 2^53`)
  return value
}

function tooDeep(): SwarmError {
  return refusal(`message nested deeper than ${DEPTH_MAX}`)
}

function outOfRange(type: string, value: number): SwarmError {
  return new SwarmError('out-of-range', `number ${value} does not fit ${type}`, {
    facts: { value },
  })
}
