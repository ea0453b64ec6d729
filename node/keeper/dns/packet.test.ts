/**
 * Tests how DNS messages are parsed and encoded. No input may cause an exception.
 */
import { type Answer, decode, encode, RECURSION_DESIRED } from 'dns-packet'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { NameRecord } from '../../../engine/network/dns/name-answer.ts'
import {
  encodeAnswer,
  isAnswerTo,
  isFailure,
  type Query,
  RCODES,
  readLifetime,
  readQuery,
} from './packet.ts'

const OPTIONS: Answer = {
  type: 'OPT',
  name: '.',
  udpPayloadSize: 4_096,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
}

const queryBytes = (name: string, additionals: Answer[] = []): Buffer =>
  encode({
    type: 'query',
    id: 4_711,
    flags: RECURSION_DESIRED,
    questions: [{ name, type: 'A' }],
    additionals,
  })

function query(name: string, additionals: Answer[] = []): Query {
  const found = readQuery(queryBytes(name, additionals))
  if (found === undefined) throw new Error('it is a query')
  return found
}

const addresses = (count: number): readonly NameRecord[] =>
  Array.from({ length: count }, (_, i) => ({ type: 'A', address: `10.0.1.${i}` }))

test('encodeAnswer() encodes the unchanged question and the records', () => {
  const bytes = encodeAnswer(query('Web.Front'), RCODES.ok, {
    records: [
      { type: 'A', address: '10.0.1.2' },
      { type: 'AAAA', address: 'fd00::5' },
      { type: 'PTR', name: 'web.front' },
      { type: 'SRV', name: 'web.1.x.front', port: 80 },
    ],
    sizeBytesMax: 512,
  })

  const packet = decode(bytes)
  expect(packet).toMatchObject({ id: 4_711, flag_qr: true, flag_rd: true, flag_tc: false })
  expect(packet.questions).toEqual([{ name: 'Web.Front', type: 'A', class: 'IN' }])
  expect(packet.answers?.map((each) => 'data' in each && each.data)).toEqual([
    '10.0.1.2',
    'fd00::5',
    'web.front',
    { priority: 0, weight: 0, port: 80, target: 'web.1.x.front' },
  ])
})

test.each([
  ['512 bytes', [], 512],
  ['what EDNS allows, but no more than a link carries', [OPTIONS], 1_232],
])('encodeAnswer() fills %s and sets the truncation flag', (_name, additionals, size) => {
  const asked = query('tasks.web', additionals)
  expect(asked.udpBytes).toBe(size)

  const bytes = encodeAnswer(asked, RCODES.ok, {
    records: addresses(200),
    sizeBytesMax: asked.udpBytes,
  })

  const packet = decode(bytes)
  expect(packet.flag_tc).toBe(true)
  expect(packet.additionals).toHaveLength(additionals.length)
  expect(bytes.length).toBeLessThanOrEqual(size)
  expect(bytes.length).toBeGreaterThan(size - 30)
})

test('readQuery() accepts only queries with one question', () => {
  const two = { name: 'a', type: 'A' } as const

  expect(readQuery(encode({ type: 'response', questions: [two] }))).toBeUndefined()
  expect(readQuery(encode({ type: 'query', questions: [two, two] }))).toBeUndefined()
  expect(readQuery(encode({ type: 'query', flags: 5 << 11, questions: [two] }))).toBeUndefined()
  expect(readQuery(queryBytes('a').subarray(0, 15))).toBeUndefined()
})

test('readQuery() reads names that another library encoded', async () => {
  const label = fc.stringMatching(/^[a-zA-Z0-9_-]{1,63}$/)

  await fc.assert(
    fc.property(fc.array(label, { minLength: 1, maxLength: 3 }), (labels) => {
      expect(query(labels.join('.')).question).toEqual({ name: labels.join('.'), type: 'A' })
    }),
  )
})

test('isAnswerTo() compares the id, and the question without regard to letter case', () => {
  const answer = (id: number, name: string): Buffer =>
    encode({ type: 'response', id, questions: [{ name, type: 'A' }] })
  const asked = queryBytes('example.org')

  expect(isAnswerTo(asked, answer(4_711, 'EXAMPLE.org'))).toBe(true)
  expect(isAnswerTo(asked, answer(4_712, 'example.org'))).toBe(false)
  expect(isAnswerTo(asked, answer(4_711, 'example.com'))).toBe(false)
  expect(isAnswerTo(asked, asked)).toBe(false)
})

const record = (ttl: number): Answer => ({ type: 'A', name: 'a.b', ttl, data: '192.0.2.1' })
const zone = (ttl: number, minimum: number): Answer => ({
  type: 'SOA',
  name: 'b',
  ttl,
  data: { mname: 'ns.b', rname: 'x.b', serial: 1, refresh: 1, retry: 1, expire: 1, minimum },
})

test.each([
  ['the shortest of its records', { answers: [record(300), record(60)] }, 60],
  ['its options left out', { answers: [record(300)], additionals: [OPTIONS] }, 300],
  [
    'of a name that is not there, what the zone says',
    { flags: 3, authorities: [zone(900, 30)] },
    30,
  ],
  ['nothing where it says nothing', { flags: 3 }, undefined],
  ['nothing of a failure', { flags: 2, answers: [record(300)] }, undefined],
  ['nothing of a part', { flags: 1 << 9, answers: [record(300)] }, undefined],
  ['nothing of what holds for this moment', { answers: [record(0)] }, undefined],
])('readLifetime(): %s', (_name, part, seconds) => {
  const bytes = encode({ type: 'response', questions: [{ name: 'a.b', type: 'A' }], ...part })

  expect(readLifetime(bytes)?.seconds).toBe(seconds)
})

test('no input makes the parser throw, and every parsed query can be answered', async () => {
  const whole = encode({
    type: 'response',
    questions: [{ name: 'a.b', type: 'A' }],
    answers: [record(300), zone(1, 1)],
    additionals: [OPTIONS],
  })
  const changed = fc
    .tuple(
      fc.constantFrom(queryBytes('web.front', [OPTIONS]), whole),
      fc.array(fc.tuple(fc.nat(80), fc.nat(255)), { maxLength: 6 }),
      fc.nat(100),
    )
    .map(([bytes, changes, length]) => {
      const copy = Buffer.from(bytes)
      for (const [at, value] of changes) copy[at % copy.length] = value
      return copy.subarray(0, Math.max(12, length))
    })
  const random = fc.uint8Array({ minLength: 12, maxLength: 1_300 }).map((each) => Buffer.from(each))

  await fc.assert(
    fc.property(fc.oneof(changed, random), (bytes) => {
      const found = readQuery(bytes)
      isAnswerTo(queryBytes('web.front'), bytes)
      isFailure(bytes)
      readLifetime(bytes)
      if (found === undefined) return
      const answer = encodeAnswer(found, RCODES.ok, {
        records: addresses(40),
        sizeBytesMax: found.udpBytes,
      })
      expect(answer.length).toBeLessThanOrEqual(found.udpBytes)
      expect(isAnswerTo(bytes, answer)).toBe(true)
      expect(decode(answer).answers?.length).toBeGreaterThan(10)
    }),
    { numRuns: 3_000 },
  )
})
