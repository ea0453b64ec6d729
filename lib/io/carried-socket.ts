/**
 * Carries a TCP connection over a link of bytes, from `service forward` to a task's network. Both
 * ends use this file, and the daemons between them pass the bytes on unread.
 *
 * A frame is a 32-bit big-endian length and that many bytes. Two lengths stand for the socket's end
 * and its reset, because a link over SSH or a unix socket cannot tell one from the other. A link that
 * closes early thus never looks like a complete answer.
 */
import type { Socket } from 'node:net'
import type { Writable } from 'node:stream'
import { noteStreamed } from './buffer-garbage.ts'

const HEADER_BYTES = 4
const END = 0
const RESET = 0xff_ff_ff_ff

/** `closed`: both directions have ended. `reset`: a socket has failed. `lost`: the link has. */
export type Ending = 'closed' | 'reset' | 'lost'

/**
 * Copies between the socket, which must allow half-open connections, and the link. It goes on reading
 * `received` after it has resolved, so that the other end can finish its writes.
 */
export function carrySocket(
  socket: Socket,
  link: Writable,
  received: AsyncIterable<Buffer>,
): Promise<Ending> {
  const { promise, resolve } = Promise.withResolvers<Ending>()
  const open = new Set(['sending', 'receiving'])
  const finish = (direction: 'sending' | 'receiving'): void => {
    if (open.delete(direction) && open.size === 0) resolve('closed')
  }
  const abort = (ending: Ending): void => {
    if (open.size === 0) return
    open.clear()
    resetSocket(socket)
    resolve(ending)
  }
  const fail = (): void => {
    if (open.size > 0) link.write(encodeHeader(RESET))
    abort('reset')
  }
  const send = async (): Promise<void> => {
    for await (const data of socket.iterator({ destroyOnReturn: false })) {
      link.cork()
      link.write(encodeHeader(data.length))
      const written = writeStreamed(link, data)
      link.uncork()
      await written
    }
    if (open.has('sending')) link.write(encodeHeader(END))
    finish('sending')
  }
  const receive = async (): Promise<void> => {
    for await (const frame of decodeFrames(received)) {
      if (frame === 'reset') abort('reset')
      else if (!open.has('receiving')) continue
      else if (frame !== 'end') await writeStreamed(socket, frame)
      else {
        socket.end()
        finish('receiving')
      }
    }
  }
  const lose = (): void => abort('lost')
  socket.on('error', fail)
  link.on('error', lose)
  send().catch(fail)
  receive().then(lose, lose)
  return promise
}

/** Closes a socket so that its peer gets an error, unless the peer has been sent everything. */
export function resetSocket(socket: Socket): void {
  if (socket.destroyed || socket.writableEnded) socket.destroy()
  else socket.resetAndDestroy()
}

/** Resolves when the stream has taken the bytes. A stream that has failed drops them. */
export function writeStreamed(stream: Writable, data: Uint8Array): Promise<void> {
  noteStreamed(data.length)
  return new Promise((resolve) => {
    // A TLS or HTTP/2 stream that is destroyed during a write may never call back.
    const done = (): void => {
      stream.off('close', done)
      resolve()
    }
    stream.once('close', done).write(data, done)
  })
}

function encodeHeader(length: number): Buffer {
  const header = Buffer.allocUnsafe(HEADER_BYTES)
  header.writeUInt32BE(length)
  return header
}

/** Yields a frame's data as it arrives, so that no length can make it use memory. */
async function* decodeFrames(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer | 'end' | 'reset'> {
  const header = Buffer.alloc(HEADER_BYTES)
  let headerBytes = 0
  let leftBytes = 0
  for await (const chunk of chunks)
    for (let at = 0; at < chunk.length;) {
      if (leftBytes > 0) {
        const data = chunk.subarray(at, at + leftBytes)
        at += data.length
        leftBytes -= data.length
        yield data
        continue
      }
      header.writeUInt8(chunk.readUInt8(at++), headerBytes++)
      if (headerBytes < HEADER_BYTES) continue
      headerBytes = 0
      const length = header.readUInt32BE()
      if (length === END) yield 'end'
      else if (length === RESET) yield 'reset'
      else leftBytes = length
    }
}
