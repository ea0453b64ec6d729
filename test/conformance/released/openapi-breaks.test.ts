/** Tests that the comparison of OpenAPI documents sees each kind of break, and allows additions. */
import { expect, test } from 'vitest'
import { listBreaks } from './openapi-breaks.ts'

const form = (required: readonly string[], ...optional: readonly string[]): object => ({
  type: 'object',
  required,
  properties: Object.fromEntries([...required, ...optional].map((name) => [name, {}])),
})
const [A, B] = [form(['a']), form(['b'])]
const OPEN = { type: 'object', additionalProperties: true }
const body = (schema: object): object => ({ requestBody: { schema } })
const query = (required: boolean): object => ({
  operationId: 'x',
  parameters: [{ name: 'a', required }],
})

test.each([
  ['the same forms in another order', { oneOf: [A, B] }, { anyOf: [B, A] }],
  ['an optional field', { oneOf: [A, B] }, { anyOf: [form(['a'], 'c'), B] }],
  ['the description of an open object', OPEN, A],
])('%s is no break', (_name, released, current) => {
  expect(listBreaks(released, current)).toEqual([])
})

test.each([
  ['a lost form', { oneOf: [A, B] }, { anyOf: [A] }],
  ['a new form', { oneOf: [A, B] }, { anyOf: [A, B, form(['c'])] }],
  ['a form that looks like two', { oneOf: [A, B] }, { anyOf: [form(['a'], 'b'), B] }],
  ['a new required field of a form', { oneOf: [A, B] }, { anyOf: [B, form(['a', 'c'])] }],
  ['a closed object', OPEN, { ...OPEN, additionalProperties: false }],
  ['a lost object', { properties: { a: OPEN } }, { properties: {} }],
  ['a field that a request now needs', body(form([], 'a')), body(A)],
  ['a field that an open request now needs', body(OPEN), body(A)],
  ['a new required parameter', { operationId: 'x' }, query(true)],
])('%s is a break', (_name, released, current) => {
  expect(listBreaks(released, current)).not.toEqual([])
})
