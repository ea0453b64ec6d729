/** Tests the validation of requests. */
import { expect, test } from 'vitest'
import { base64, choice, count, flag, labels, list, object, parse, some, text } from './schema.ts'

const SCHEMA = object(
  { Name: text },
  {
    Size: count,
    Mode: choice('a', 'b'),
    Key: base64,
    Labels: labels,
    Items: list(some({ On: flag })),
  },
)

test('the case of a field does not matter, and a null is absent', () => {
  const given = { name: 'x', SIZE: null, items: [{ on: true }], Labels: { A: 'a', b: null } }

  expect(parse(SCHEMA, given)).toEqual({ Name: 'x', Items: [{ On: true }], Labels: { A: 'a' } })
})

test("a label can have the name of an object's property", () => {
  const json = '{"Name":"x","Labels":{"constructor":"a","__proto__":"b"}}'

  expect(JSON.stringify(parse(SCHEMA, JSON.parse(json)))).toBe(json)
})

test('an unknown field is refused with its path', () => {
  const given = { Name: 'x', Items: [{ Of: true }] }

  expect(() => parse(SCHEMA, given)).toThrow('unknown field Items[0].Of')
})

test.each([
  [{ Name: null }, 'Name: must be given'],
  [{ Size: -1 }, 'Size: -1 must not be negative'],
  [{ Size: 2 ** 53 }, 'Size: must be a whole number below 2^53'],
  [{ Mode: 'c' }, 'Mode: "c" is none of a, b'],
  [{ Key: 'abc' }, 'Key: must be base64'],
  [{ Labels: { constructor: 1 } }, 'Labels: must be an object of strings'],
  [{ Items: [[]] }, 'Items[0]: must be an object'],
  [{ Items: [{}, { On: 'yes' }] }, 'Items[1].On: must be true or false'],
])('%j is refused: %s', (fields, message) => {
  expect(() => parse(SCHEMA, { Name: 'x', ...fields })).toThrow(message)
})
