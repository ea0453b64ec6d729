/** Tests the times of backup schedules. In 2026, Berlin changes its clocks on 03-29 and 10-25. */
import { expect, test } from 'vitest'
import { HOUR_MS } from '../../../lib/clock.ts'
import { getNextBackupMs } from './backup-times.ts'

test.each([
  ['', 24, '03-27T12', '03-28T02 03-29T02 03-30T02'],
  ['Mars/Olympus', 24, '03-27T12', '03-28T02 03-29T02 03-30T02'],
  ['Asia/Shanghai', 24, '03-27T12', '03-27T18 03-28T18 03-29T18'],
  ['Asia/Shanghai', 6, '03-27T12', '03-27T18 03-28T00 03-28T06'],
  ['Asia/Shanghai', 36, '03-27T12', '03-27T18 03-29T06 03-30T18'],
  ['Europe/Berlin', 24, '03-27T12', '03-28T01 03-29T01 03-30T00'],
  ['Europe/Berlin', 24, '10-23T12', '10-24T00 10-25T00 10-26T01'],
  ['Europe/Berlin', 168, '03-20T12', '03-23T01 03-30T00 04-06T00'],
])('02:00 in "%s", every %i hours after %s', (timezone, hours, after, expected) => {
  const parse = (text: string): number => Date.parse(`2026-${text}:00Z`)
  const schedule = { timezone, everyMs: hours * HOUR_MS, atMs: 2 * HOUR_MS }
  const times = expected.split(' ').map(parse)

  const next = [parse(after), ...times.slice(0, -1)].map((ms) => getNextBackupMs(schedule, ms))

  expect(next).toEqual(times)
})
