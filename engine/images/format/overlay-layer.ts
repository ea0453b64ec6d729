/**
 * Converts a tar archive of an overlayfs upper directory into an image layer. overlayfs marks a
 * deleted file with a device node, and a replaced folder with an extended attribute. Image layers
 * use files with the prefix `.wh.` instead (OCI image-spec, "Whiteouts").
 */
import {
  BLOCK_BYTES,
  decodeHeader,
  decodePaxRecords,
  encodeEnd,
  encodeHeader,
  encodePaxEntry,
  findPaxValue,
  hasPaxKey,
  NAME_BYTES,
  padToBlocks,
  TAR_TYPES,
} from '../../../lib/io/tar-header.ts'
import { ByteReader } from './byte-reader.ts'

const OPAQUE = 'SCHILY.xattr.trusted.overlay.opaque'

/**
 * Converts a pax tar archive into an image layer. The archive must include the extended attribute
 * `trusted.overlay.opaque`, which marks folders that hide the contents of lower layers.
 */
export async function* toLayer(
  archive: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const source = new ByteReader(archive)
  let records: readonly Buffer[] = []
  for (;;) {
    const block = await source.take(BLOCK_BYTES)
    if (block.length < BLOCK_BYTES || block.every((byte) => byte === 0)) break
    const header = decodeHeader(block)
    if (header.type === TAR_TYPES.pax) {
      const data = await source.take(padToBlocks(header.sizeBytes))
      records = decodePaxRecords(data.subarray(0, header.sizeBytes))
      continue
    }
    const kept = records.filter((record) => !hasPaxKey(record, OPAQUE))
    const name = findPaxValue(records, 'path') ?? header.name
    // The entry `./` stands for the root folder of the image, which always exists, so it is left
    // out.
    if (name === './') {
      records = []
      continue
    }
    if (header.type === TAR_TYPES.device && header.major === 0 && header.minor === 0)
      yield newWhiteout(whiteoutOf(name))
    else {
      if (kept.length > 0) yield encodePaxEntry(kept)
      yield block
      yield* source.stream(padToBlocks(Number(findPaxValue(records, 'size') ?? header.sizeBytes)))
      if (kept.length < records.length) yield newWhiteout(`${name.replace(/\/$/, '')}/.wh..wh..opq`)
    }
    records = []
  }
  // `tar` fills its last record with zeros, and exits only when they have been read.
  await source.take(Number.POSITIVE_INFINITY)
  yield encodeEnd()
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
  if (Buffer.byteLength(name) <= NAME_BYTES) return encodeHeader({ name })
  const path = encodePaxEntry([Buffer.from(`path=${name}`)])
  return Buffer.concat([path, encodeHeader({ name: 'whiteout' })])
}
