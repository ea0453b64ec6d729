/** Tests the format of log records: encoding, incomplete records and reading backwards. */
import { expect, test } from 'vitest'
import {
  encodeLogPiece,
  LOG_PIECE_BYTES,
  type LogPiece,
  logFileName,
  parseLogFileName,
  readLogPiece,
  readLogPieceBefore,
} from './log-file.ts'

function piece(text: string, changes: Partial<LogPiece> = {}): LogPiece {
  return {
    stream: 'stdout',
    timestampMs: 1_763_000_000_123,
    timestampNs: 456_789,
    text: new TextEncoder().encode(text),
    ...changes,
  }
}

function file(...pieces: readonly LogPiece[]): Uint8Array {
  return Buffer.concat(pieces.map(encodeLogPiece))
}

test('readLogPiece reverses encodeLogPiece', () => {
  const binary = piece('', { text: Buffer.from([0, 10, 255, 128]), stream: 'stderr' })
  const longest = piece('x'.repeat(LOG_PIECE_BYTES))
  const bytes = file(piece('one\ntwo'), binary, longest)

  const first = readLogPiece(bytes, 0)
  const second = readLogPiece(bytes, first?.end ?? -1)
  const third = readLogPiece(bytes, second?.end ?? -1)

  expect([first?.piece, second?.piece, third?.piece].map(plain)).toEqual(
    [piece('one\ntwo'), binary, longest].map(plain),
  )
  expect(readLogPiece(bytes, third?.end ?? -1)).toBeUndefined()
})

test('an incomplete record is ignored, wherever it was cut', () => {
  const whole = file(piece('kept'))
  const both = file(piece('kept'), piece('torn'))

  for (let length = whole.length + 1; length < both.length; length++) {
    expect(readLogPiece(both.subarray(0, length), whole.length)).toBeUndefined()
    expect(readLogPieceBefore(both.subarray(0, length), length)).toBeUndefined()
  }
  expect(readLogPieceBefore(both, both.length)?.start).toBe(whole.length)
  expect(readLogPieceBefore(both, whole.length)).toMatchObject({ start: 0 })
  expect(readLogPieceBefore(both.subarray(3), whole.length - 3)).toBeUndefined()
})

test('a record with two different lengths is ignored', () => {
  const bytes = file(piece('a'))

  bytes[bytes.length - 1] = 1

  expect(readLogPiece(bytes, 0)).toBeUndefined()
})

test('parseLogFileName reverses logFileName', () => {
  expect(logFileName(12)).toBe('00000012.log')
  expect(parseLogFileName('00000012.log')).toBe(12)
  for (const name of ['x', '12.log', '00000012.log.tmp']) {
    expect(parseLogFileName(name)).toBeUndefined()
  }
})

function plain(read: LogPiece | undefined): object | undefined {
  return read && { ...read, text: Buffer.from(read.text).toString('latin1') }
}
