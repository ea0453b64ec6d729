/**
 * Parses the frames that Docker uses to multiplex stdout and stderr over one connection. A frame
 * has an 8-byte header (the stream, three zeros and the length), followed by the data.
 */

export const STDOUT = 1
export const STDERR = 2
/** The stream for the daemon's own errors. */
export const SYSTEM_ERROR = 3

export type Frame = { readonly stream: number; readonly data: Buffer }

const HEADER_BYTES = 8

/** Parses frames from a byte stream that arrives in chunks of any size. */
export async function* readFrames(chunks: AsyncIterable<Buffer>): AsyncGenerator<Frame> {
  let buffered: Buffer = Buffer.alloc(0)
  for await (const chunk of chunks) {
    buffered = buffered.length === 0 ? chunk : Buffer.concat([buffered, chunk])
    while (buffered.length >= HEADER_BYTES) {
      const end = HEADER_BYTES + buffered.readUInt32BE(4)
      if (buffered.length < end) break
      yield { stream: buffered[0] ?? 0, data: buffered.subarray(HEADER_BYTES, end) }
      buffered = buffered.subarray(end)
    }
  }
}

/**
 * Splits a TTY container's output into lines, keeping the newlines. Docker sends TTY output as a
 * raw stream, without the frames that separate stdout and stderr.
 */
export async function* readLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<Frame> {
  let buffered: Buffer = Buffer.alloc(0)
  for await (const chunk of chunks) {
    buffered = buffered.length === 0 ? chunk : Buffer.concat([buffered, chunk])
    for (let end = buffered.indexOf('\n') + 1; end > 0; end = buffered.indexOf('\n') + 1) {
      yield { stream: STDOUT, data: buffered.subarray(0, end) }
      buffered = buffered.subarray(end)
    }
  }
  if (buffered.length > 0) yield { stream: STDOUT, data: buffered }
}
