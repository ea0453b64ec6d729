/**
 * Writes the output of a container in Docker's multiplexed format, which carries stdout and stderr
 * on one connection. Each frame consists of one byte for the stream, three zero bytes, four bytes
 * for the length, and the data. The output of a terminal is sent without frames.
 */
import { FRAME_HEADER_BYTES } from '../../lib/docker/frames.ts'

/**
 * The first API version (1.42) whose Content-Type header indicates whether stdout and stderr are
 * multiplexed.
 */
const MULTIPLEXED_VERSION = 142

export function frame(stream: number, payload: Uint8Array): Uint8Array {
  const framed = Buffer.alloc(FRAME_HEADER_BYTES + payload.length)
  writeHeader(framed, 0, { stream, length: payload.length })
  framed.set(payload, FRAME_HEADER_BYTES)
  return framed
}

/**
 * Writes the 8-byte header of a frame into the buffer. `length` is the number of data bytes that
 * follow. The buffer must be zeroed at this position.
 */
export function writeHeader(
  buffer: Buffer,
  at: number,
  { stream, length }: { readonly stream: number; readonly length: number },
): void {
  buffer.writeUInt8(stream, at)
  buffer.writeUInt32BE(length, at + 4)
}

export function streamType(version: number, isFramed: boolean): string {
  return isFramed && version >= MULTIPLEXED_VERSION
    ? 'application/vnd.docker.multiplexed-stream'
    : 'application/vnd.docker.raw-stream'
}
