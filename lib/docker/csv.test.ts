/** Tests reading and writing fields that are separated by commas. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { findFields, formatFields } from './csv.ts'

test.each([
  ['', ['']],
  ['a, b c ,', ['a', 'b c', '']],
  [' "a,b" ,c', ['a,b', 'c']],
  ['"a ""b""",""', ['a "b"', '']],
  ['a\nb,"c\nd"', ['a\nb', 'c\nd']],
  ['"a', undefined],
  ['"a""', undefined],
  ['"a"b', undefined],
  ['a="b"', undefined],
])('findFields() reads %j as %j', (text, expected) => {
  expect(findFields(text)).toEqual(expected)
})

test('formatFields() quotes only the fields that need it', () => {
  expect(formatFields(['a b', 'c,d', 'e"f'])).toBe('a b,"c,d","e""f"')
})

test('any fields are read back, without the spaces around them', async () => {
  const field = fc.string({ unit: fc.constantFrom(...'a," \n\\=') })
  await fc.assert(
    fc.property(fc.array(field, { minLength: 1 }), (fields) => {
      expect(findFields(formatFields(fields))).toEqual(fields.map((each) => each.trim()))
    }),
  )
})
