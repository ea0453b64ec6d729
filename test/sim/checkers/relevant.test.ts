/** Tests which events from a simulated run are included in a violation report. */
import { expect, test } from 'vitest'
import { selectRelevant } from './relevant.ts'

const id = 'a'.repeat(25)
const other = 'b'.repeat(25)
const noise = Array.from({ length: 20 }, (_, at) => `${at}.000 m2 prepare ${other} x/1`)

test('selectRelevant() keeps lines with the object, faults and the last lines', () => {
  const lines = [`1.000 m1 start ${id} web/1`, ...noise, '21.000 fault crash m3', ...noise]

  const shown = selectRelevant(lines, [`T1: task ${id} went back`], 60)

  expect(shown.slice(0, 4)).toEqual([lines[0], '…', '21.000 fault crash m3', '…'])
  expect(shown).toHaveLength(4 + 8)
})

test('selectRelevant() searches for nodes if no object is named', () => {
  const lines = ['1.000 m3 starts', ...noise, '2.000 m4 starts', ...noise]

  const shown = selectRelevant(lines, ['S6: term of m3 went back'], 60)

  expect(shown[0]).toBe('1.000 m3 starts')
  expect(shown).not.toContain('2.000 m4 starts')
})

test('selectRelevant() keeps the last lines if there are too many', () => {
  const lines = Array.from({ length: 100 }, (_, at) => `${at}.000 m1 start ${id} web/1`)

  expect(selectRelevant(lines, [id], 10)).toEqual(lines.slice(-10))
})
