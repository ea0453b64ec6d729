/** Reads the times that people give to `--at`. */
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { formatMoment, parseMoment } from './moment.ts'

/** It is 00:30 on 5 January in Berlin. */
const NOW_MS = Date.parse('2027-01-04T23:30:00Z')
const read = (text: string): string => formatMoment(parseMoment(text, 'at', NOW_MS))

beforeAll(() => {
  vi.stubEnv('TZ', 'Europe/Berlin')
})
afterAll(() => {
  vi.unstubAllEnvs()
})

test.each([
  ['10 minutes ago', '2027-01-04T23:20:00.000Z'],
  [' An  Hour ago', '2027-01-04T22:30:00.000Z'],
  ['1h30m', '2027-01-04T22:00:00.000Z'],
  ['2d', '2027-01-02T23:30:00.000Z'],
  ['0:15', '2027-01-04T23:15:00.999Z'],
  ['14:30', '2027-01-04T13:30:00.999Z'],
  ['23:00 UTC', '2027-01-04T23:00:00.999Z'],
  ['yesterday 14:30', '2027-01-04T13:30:00.999Z'],
  ['2026-07-01 14:30', '2026-07-01T12:30:00.999Z'],
  ['2027-01-02T03:04:05.678Z', '2027-01-02T03:04:05.678Z'],
  ['2027-01-02T03:04:05Z', '2027-01-02T03:04:05.999Z'],
  ['0:30:00', '2027-01-04T23:30:00.999Z'],
  ['1234567d', '1234567d'],
  ['0abc3defg9hi', '0abc3defg9hi'],
])('%j means %s', (text, meant) => {
  expect(read(text)).toBe(meant)
})

test.each(['', '10', 'yesterday', '25:00', '2027-02-31 10:00', '9999 weeks ago', '1 constructor'])(
  '%j is refused with examples',
  (text) => {
    expect(() => read(text)).toThrow("use a time such as '10 minutes ago'")
  },
)

test('a date alone could mean its start or its end, so the error shows both', () => {
  expect(() => read('2027-01-03')).toThrow(/'2027-01-03 00:00'.*'2027-01-03 23:59:59'/)
})
