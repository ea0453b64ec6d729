/**
 * Compresses the messages in which a blob travels to another node. The layers of built and loaded
 * images are stored without compression, and the link between two nodes may be slow.
 */
import { promisify } from 'node:util'
import { constants, zstdCompress, zstdDecompress } from 'node:zlib'
import { SwarmError } from '../../lib/errors.ts'
import { emptyImagePart, type ImagePart } from '../../proto/gen/images.ts'

/** gRPC refuses larger messages, so no plain message has more data either. */
const PART_BYTES_MAX: number = 4 * 1024 * 1024
const CHUNK_BYTES: number = 256 * 1024
/** At this level, one core keeps up with a link of 1 Gbit/s. */
const FAST = { chunkSize: CHUNK_BYTES, params: { [constants.ZSTD_c_compressionLevel]: 1 } }
/** After data that does not shrink, such as a pulled layer, this many messages stay as they are. */
const SKIPPED_PARTS = 15

export async function* compressParts(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<ImagePart, void> {
  let skipped = 0
  for await (const data of chunks) {
    const packed = skipped-- > 0 ? data : await promisify(zstdCompress)(data, FAST)
    const zstd = packed.length < 0.9 * data.length
    if (skipped < 0) skipped = zstd ? 0 : SKIPPED_PARTS
    yield { ...emptyImagePart, data: zstd ? packed : data, zstd }
  }
}

/** Throws SwarmError `data-loss` if the data is damaged. */
export async function decompressPart({ data, zstd }: ImagePart): Promise<Uint8Array> {
  if (!zstd) return data
  try {
    const options = { chunkSize: CHUNK_BYTES, maxOutputLength: PART_BYTES_MAX }
    return await promisify(zstdDecompress)(data, options)
  } catch (cause) {
    throw new SwarmError('data-loss', 'the other node sent damaged data', { cause })
  }
}
