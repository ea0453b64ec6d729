/**
 * Parses the frames that Docker uses to multiplex stdout and stderr over one connection. A frame
 * has an 8-byte header (the stream, three zeros and the length), followed by the data.
 */

import { FRAME_HEADER_BYTES, STREAMS } from '../lib/docker/frames.ts'
import { FrameSplitter } from '../lib/frame-splitter.ts'

export type Frame = { readonly stream: number; readonly data: Buffer }

/** Parses frames from a byte stream that arrives in chunks of any size. */
export async function* readFrames(chunks: AsyncIterable<Buffer>): AsyncGenerator<Frame> {
  const splitter = new FrameSplitter(FRAME_HEADER_BYTES)
  for await (const chunk of chunks)
    for (const frame of splitter.add(chunk))
      yield { stream: frame[0] ?? 0, data: frame.subarray(FRAME_HEADER_BYTES) }
}

/**
 * Splits a TTY container's output into lines, keeping the newlines. Docker sends TTY output as a
 * raw stream, without the frames that separate stdout and stderr.
 */
export async function* readLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<Frame> {
  let begun: Buffer[] = []
  for await (const chunk of chunks) {
    let rest = chunk
    for (let end = rest.indexOf('\n') + 1; end > 0; end = rest.indexOf('\n') + 1) {
      const last = rest.subarray(0, end)
      yield {
        stream: STREAMS.stdout,
        data: begun.length === 0 ? last : Buffer.concat([...begun, last]),
      }
      begun = []
      rest = rest.subarray(end)
    }
    if (rest.length > 0) begun.push(rest)
  }
  if (begun.length > 0) yield { stream: STREAMS.stdout, data: Buffer.concat(begun) }
}
