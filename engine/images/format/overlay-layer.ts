/**
 * Converts a tar archive of an overlayfs upper directory into an image layer. overlayfs marks a
 * deleted file with a device node, and a replaced folder with an extended attribute. Image layers
 * use files with the prefix `.wh.` instead (OCI image-spec, "Whiteouts").
 */

const BLOCK = 512
const NAME_BYTES = 100
const OPAQUE = 'SCHILY.xattr.trusted.overlay.opaque='
const PAX = 'x'
const DEVICE = '3'
const FILE = '0'

/**
 * Converts a pax tar archive into an image layer. The archive must include the extended attribute
 * `trusted.overlay.opaque`, which marks folders that hide the contents of lower layers.
 */
export async function* toLayer(
  archive: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const source = new Source(archive)
  let records: readonly Buffer[] = []
  for (;;) {
    const header = await source.take(BLOCK)
    if (header.length < BLOCK || header.every((byte) => byte === 0)) break
    const sizeBytes = parseOctal(header, 124, 12)
    const type = String.fromCharCode(header[156] ?? 0)
    if (type === PAX) {
      records = splitRecords((await source.take(padded(sizeBytes))).subarray(0, sizeBytes))
      continue
    }
    const kept = records.filter((record) => !textOf(record).startsWith(OPAQUE))
    const name = nameOf(header, records)
    // The entry `./` stands for the root folder of the image, which always exists, so it is left
    // out.
    if (name === './') {
      records = []
      continue
    }
    if (type === DEVICE && parseOctal(header, 329, 8) === 0 && parseOctal(header, 337, 8) === 0)
      yield newWhiteout(whiteoutOf(name))
    else {
      if (kept.length > 0) yield newPax(kept)
      yield header
      yield* source.pass(padded(sizeOf(records) ?? sizeBytes))
      if (kept.length < records.length) yield newWhiteout(`${name.replace(/\/$/, '')}/.wh..wh..opq`)
    }
    records = []
  }
  yield Buffer.alloc(2 * BLOCK)
}

/** Reads a stream in chunks of a requested length. */
class Source {
  readonly #chunks: AsyncIterator<Uint8Array>
  #rest: Uint8Array = new Uint8Array()

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]()
  }

  /** Returns the next `length` bytes. If the stream ends first, the result is shorter. */
  async take(length: number): Promise<Buffer> {
    const pieces: Uint8Array[] = []
    for await (const piece of this.pass(length)) pieces.push(piece)
    return Buffer.concat(pieces)
  }

  async *pass(length: number): AsyncGenerator<Uint8Array, void> {
    let left = length
    while (left > 0) {
      if (this.#rest.length === 0) {
        const next = await this.#chunks.next()
        if (next.done === true) return
        this.#rest = next.value
      }
      const piece = this.#rest.subarray(0, left)
      this.#rest = this.#rest.subarray(piece.length)
      left -= piece.length
      yield piece
    }
  }
}

/** Splits pax records. Each has the form `LENGTH KEY=VALUE` and ends with a newline. */
function splitRecords(data: Buffer): readonly Buffer[] {
  const records: Buffer[] = []
  for (let at = 0; at < data.length; ) {
    const space = data.indexOf(0x20, at)
    const length = Number(data.toString('latin1', at, Math.max(space, at)))
    if (space < 0 || !Number.isSafeInteger(length) || length <= 0) break
    records.push(data.subarray(space + 1, at + length - 1))
    at += length
  }
  return records
}

/**
 * Decodes just the first bytes of a pax record, enough to identify its key. The rest is not
 * decoded, because the value may be binary.
 */
function textOf(record: Buffer): string {
  return record.toString('latin1', 0, OPAQUE.length)
}

function findRecord(records: readonly Buffer[], key: string): string | undefined {
  const found = records.find((record) => textOf(record).startsWith(`${key}=`))
  return found?.toString('utf8', key.length + 1)
}

function nameOf(header: Buffer, records: readonly Buffer[]): string {
  const prefix = readText(header, 345, 155)
  const name = readText(header, 0, NAME_BYTES)
  return findRecord(records, 'path') ?? (prefix === '' ? name : `${prefix}/${name}`)
}

function sizeOf(records: readonly Buffer[]): number | undefined {
  const size = findRecord(records, 'size')
  return size === undefined ? undefined : Number(size)
}

function readText(header: Buffer, from: number, length: number): string {
  const field = header.subarray(from, from + length)
  const end = field.indexOf(0)
  return field.toString('utf8', 0, end < 0 ? length : end)
}

function parseOctal(header: Buffer, from: number, length: number): number {
  return Number.parseInt(readText(header, from, length).trim() || '0', 8)
}

function padded(length: number): number {
  return Math.ceil(length / BLOCK) * BLOCK
}

/**
 * Returns the path of the whiteout file (`.wh.NAME`) that marks a deleted file in an image layer.
 */
function whiteoutOf(path: string): string {
  const start = path.lastIndexOf('/') + 1
  return `${path.slice(0, start)}.wh.${path.slice(start)}`
}

/** Returns the tar entry of a whiteout: an empty file whose name marks another file as deleted. */
function newWhiteout(name: string): Buffer {
  const isLong = Buffer.byteLength(name) > NAME_BYTES
  const header = newHeader(isLong ? 'whiteout' : name, FILE, 0)
  return isLong ? Buffer.concat([newPax([Buffer.from(`path=${name}`)]), header]) : header
}

function newPax(records: readonly Buffer[]): Buffer {
  const lines = records.map((record) => {
    // A pax record starts with its own length, which includes the digits of that length.
    let length = record.length + 3
    while (String(length).length + record.length + 2 !== length) length += 1
    return Buffer.concat([Buffer.from(`${length} `), record, Buffer.from('\n')])
  })
  const data = Buffer.concat(lines)
  const padding = Buffer.alloc(padded(data.length) - data.length)
  return Buffer.concat([newHeader('pax', PAX, data.length), data, padding])
}

function newHeader(name: string, type: string, sizeBytes: number): Buffer {
  const header = Buffer.alloc(BLOCK)
  const octal = (value: number, digits: number): string => value.toString(8).padStart(digits, '0')
  header.write(name, 0, NAME_BYTES)
  header.write(octal(0o644, 7), 100)
  header.write(octal(0, 7), 108)
  header.write(octal(0, 7), 116)
  header.write(octal(sizeBytes, 11), 124)
  header.write(octal(0, 11), 136)
  header.write(' '.repeat(8), 148)
  header.write(type, 156)
  header.write('ustar\u000000', 257, 'latin1')
  const sum = header.reduce((total, byte) => total + byte, 0)
  header.write(`${octal(sum, 6)}\0 `, 148, 'latin1')
  return header
}
