/**
 * Reads a dirty bitmap from an NBD server, which is the only way to get one out of QEMU. It speaks
 * just that part of the protocol (https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md).
 */
import { connect } from 'node:net'

export type Extent = { readonly start: number; readonly end: number }

type Read = (length: number) => Promise<Buffer>

const GREETING_BYTES = 18
const FIXED_NEWSTYLE = 1
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 }
const REPLY = { ack: 1, info: 3, metaContext: 4 }
const REQUEST_MAGIC = 0x25609513
const BLOCK_STATUS = 7
const CHUNK = { bytes: 20, isDone: 1, blockStatus: 5 }
const REQUEST_BYTES_MAX = 2 ** 30

/** Returns the dirty parts of the export, which has the name of its bitmap. */
export async function readBitmap(path: string, name: string): Promise<readonly Extent[]> {
  const socket = connect(path)
  try {
    const read = newReader(socket[Symbol.asyncIterator]())
    const ask = (option: number, ...fields: readonly Buffer[]): Promise<readonly Buffer[]> => {
      const body = Buffer.concat(fields)
      socket.write(Buffer.concat([Buffer.from('IHAVEOPT'), u32(option), u32(body.length), body]))
      return readReplies(read)
    }
    await read(GREETING_BYTES)
    socket.write(u32(FIXED_NEWSTYLE))
    await ask(OPTION.structuredReply)
    const query = text(`qemu:dirty-bitmap:${name}`)
    const contexts = await ask(OPTION.setMetaContext, text(name), u32(1), query)
    const infos = await ask(OPTION.go, text(name), Buffer.alloc(2))
    const size = Number(infos.find((each) => each.readUInt16BE(0) === 0)?.readBigUInt64BE(2))
    if (contexts.length !== 1 || !(size > 0)) throw new Error(`NBD offers no bitmap ${name}`)
    const extents: Extent[] = []
    for (let start = 0; start < size;) {
      socket.write(newRequest(start, Math.min(REQUEST_BYTES_MAX, size - start)))
      const status = await readStatus(read)
      for (let at = 4; at < status.length; at += 8) {
        const end = start + status.readUInt32BE(at)
        if (status.readUInt32BE(at + 4) & 1) extents.push({ start, end })
        start = end
      }
    }
    return extents
  } finally {
    socket.destroy()
  }
}

async function readReplies(read: Read): Promise<readonly Buffer[]> {
  for (const replies: Buffer[] = []; ;) {
    const head = await read(20)
    const [type, body] = [head.readUInt32BE(12), await read(head.readUInt32BE(16))]
    if (type === REPLY.ack) return replies
    if (type !== REPLY.info && type !== REPLY.metaContext)
      throw new Error(`NBD refuses an option: ${body}`)
    replies.push(body)
  }
}

async function readStatus(read: Read): Promise<Buffer> {
  const head = await read(CHUNK.bytes)
  const body = await read(head.readUInt32BE(16))
  const isStatus = head.readUInt16BE(4) & CHUNK.isDone && head.readUInt16BE(6) === CHUNK.blockStatus
  if (!isStatus || body.length < 12) throw new Error('NBD sends no status of blocks')
  return body
}

function newRequest(offset: number, length: number): Buffer {
  const request = Buffer.alloc(28)
  request.writeUInt32BE(REQUEST_MAGIC, 0)
  request.writeUInt16BE(BLOCK_STATUS, 6)
  request.writeBigUInt64BE(BigInt(offset), 16)
  request.writeUInt32BE(length, 24)
  return request
}

/** Returns a function that takes exactly as many bytes from the stream as it is asked for. */
export function newReader(chunks: AsyncIterator<Buffer>): Read {
  let rest = Buffer.alloc(0)
  return async (length) => {
    while (rest.length < length) {
      const next = await chunks.next()
      if (next.done === true) throw new Error('the NBD server has closed the connection')
      rest = Buffer.concat([rest, next.value])
    }
    const taken = rest.subarray(0, length)
    rest = rest.subarray(length)
    return taken
  }
}

function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

function text(value: string): Buffer {
  return Buffer.concat([u32(Buffer.byteLength(value)), Buffer.from(value)])
}
