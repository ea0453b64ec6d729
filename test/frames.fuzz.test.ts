/** Tests the readers of gRPC messages, log frames, log records and DNS streams with generated input. */
import { encode } from 'dns-packet'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { readFrames, readLines } from '../cli/frames.ts'
import { splitMessages } from '../engine/builds/buildkit/reverse-channel.ts'
import { encodeLogPiece, readLogPiece, readLogPieceBefore } from '../engine/logs/log-file.ts'
import { AnswerCache } from '../node/keeper/dns/answer-cache.ts'
import { isAnswerTo, splitMessages as splitDns, withLength } from '../node/keeper/dns/packet.ts'
import { decodePacket } from '../proto/gen/buildkit/filesync.ts'
import {
  byteChanges,
  changeBytes,
  chunkSizes,
  cutChunks,
  parseOrRefuse,
  readOrRefuse,
} from './odd-input.ts'

type Reader = (
  chunks: AsyncIterable<Buffer>,
) => AsyncIterable<Uint8Array | { readonly data: Buffer }>

const bodies = fc.array(fc.uint8Array({ maxLength: 40 }), { maxLength: 6 })

function frame(headerBytes: number, body: Uint8Array): Buffer {
  const header = Buffer.alloc(headerBytes)
  header.writeUInt32BE(body.length, headerBytes - 4)
  return Buffer.concat([header, body])
}

async function readAll(read: Reader, chunks: readonly Buffer[]): Promise<readonly string[]> {
  async function* source(): AsyncGenerator<Buffer> {
    yield* chunks
  }
  const found: string[] = []
  for await (const each of read(source()))
    found.push(Buffer.from('data' in each ? each.data : each).toString('latin1'))
  return found
}

const READERS: readonly (readonly [string, Reader, number])[] = [
  ['gRPC messages', splitMessages, 5],
  ['log frames', readFrames, 8],
  ['log lines', readLines, 4],
]

test.each(READERS)('damaged %s read the same in any chunks', async (_, read, headerBytes) => {
  await fc.assert(
    fc.property(bodies, byteChanges, chunkSizes, async (given, changes, sizes) => {
      const bytes = changeBytes(
        Buffer.concat(given.map((body) => frame(headerBytes, body))),
        changes,
      )
      const whole = await readOrRefuse(() => readAll(read, [bytes]))
      expect(await readOrRefuse(() => readAll(read, cutChunks(bytes, sizes)))).toEqual(whole)
      if (changes.length === 0 && read !== readLines)
        expect(whole).toEqual(given.map((body) => Buffer.from(body).toString('latin1')))
    }),
    { numRuns: 200 },
  )
})

test.each(READERS)('large %s in small chunks are read quickly', async (_, read, headerBytes) => {
  const chunks = cutChunks(frame(headerBytes, Buffer.alloc(15 << 20, 'a')), [1])

  expect(await readOrRefuse(async () => (await readAll(read, chunks)).length)).toBe(1)
})

test('any gRPC message is decoded or refused', async () => {
  const bytes = fc.array(fc.oneof(fc.constantFrom(0x08, 0x0a, 0x12, 0x22, 0x7b, 0xff), fc.nat(9)))

  await fc.assert(
    fc.property(bytes, fc.constantFrom(1, 2, 20_000), (given, count) => {
      parseOrRefuse(() => decodePacket(Buffer.concat(Array(count).fill(Buffer.from(given)))))
    }),
    { numRuns: 200 },
  )
})

test('a log record in a damaged file reads the same forwards and backwards', async () => {
  const stamp = { stream: 'stdout', timestampMs: 1, timestampNs: 2 } as const

  await fc.assert(
    fc.property(bodies, byteChanges, (given, changes) => {
      const records = given.map((text) => encodeLogPiece({ ...stamp, text }))
      const bytes = changeBytes(Buffer.concat(records), changes)
      for (let at = 0; at <= bytes.length; at += 1) {
        readLogPieceBefore(bytes, at)
        const read = readLogPiece(bytes, at)
        if (read !== undefined) expect(readLogPieceBefore(bytes, read.end)?.start).toBe(at)
      }
    }),
  )
})

test('damaged DNS answers read the same in any chunks, and the cache can hold them', async () => {
  const questions = [{ name: 'a.b', type: 'A' } as const]
  const query = encode({ type: 'query', questions })
  const record = { type: 'A', name: 'a.b', ttl: 9, data: '192.0.2.1' } as const
  const answers = [0, 2, 3_000].map((count) =>
    withLength(encode({ type: 'response', questions, answers: Array(count).fill(record) })),
  )
  const stream = fc.array(fc.constantFrom(...answers), { maxLength: 2 })

  await fc.assert(
    fc.property(stream, byteChanges, chunkSizes, (given, changes, sizes) => {
      const bytes = changeBytes(Buffer.concat(given), changes)
      let rest: Buffer = Buffer.alloc(0)
      const messages = cutChunks(bytes, sizes).flatMap((chunk) => {
        const split = splitDns(Buffer.concat([rest, chunk]))
        rest = split.rest
        return split.messages
      })
      expect(messages.join()).toBe(splitDns(bytes).messages.join())
      const cache = new AnswerCache()
      for (const message of messages.filter((each) => isAnswerTo(query, each))) {
        parseOrRefuse(() => cache.put('key', message, 0))
        const cached = cache.find('key', query, 2_000)
        if (cached !== undefined) expect(isAnswerTo(query, cached)).toBe(true)
      }
    }),
    { numRuns: 60 },
  )
})
