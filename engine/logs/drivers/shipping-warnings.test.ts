/** Tests how long a node warns about dropped log lines. */
import { expect, test } from 'vitest'
import { ShippingWarnings } from './shipping-warnings.ts'

const HOUR_MS = 3_600_000
const REPORT = { server: 'tcp://logs:514', error: '', dropped: 3 }
const WARNING = 'log server tcp://logs:514 was unreachable or too slow: 3 lines dropped'

test('a running task does not repeat the warning for lines that it dropped long ago', () => {
  const warnings = new ShippingWarnings()
  warnings.note('task', REPORT, 0)
  expect(warnings.listWarnings(HOUR_MS)).toEqual([WARNING])
  expect(warnings.listWarnings(2 * HOUR_MS)).toEqual([])

  warnings.note('task', REPORT, 2 * HOUR_MS)

  expect(warnings.listWarnings(2 * HOUR_MS)).toEqual([])
})

test('an ended task is forgotten once its warning has expired', () => {
  const warnings = new ShippingWarnings()
  warnings.note('task', REPORT, 0)
  warnings.forget('task')

  expect(warnings.listWarnings(HOUR_MS)).toEqual([WARNING])
  expect(warnings.listWarnings(2 * HOUR_MS)).toEqual([])
  expect(warnings.note('task', REPORT, 2 * HOUR_MS)).toBeUndefined()
})
