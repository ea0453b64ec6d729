/** Tests that the generated pages of the manual match the code. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { formatApi } from './api.ts'
import { generatePages, REFERENCE } from './pages.ts'

test('the references are current', async () => {
  const pages = await generatePages()
  const hint = 'run "npm run docs:reference"'

  expect(globSync('**/*.md', { cwd: REFERENCE }).sort(), hint).toEqual([...pages.keys()].sort())
  for (const [path, text] of pages)
    expect(readFileSync(join(REFERENCE, path), 'utf8'), `${path}: ${hint}`).toBe(text)
})

test.each([
  [
    { anyOf: [{ const: false }, { enum: ['a', 'b'] }] },
    '`A` | `false` or `"a"` or `"b"`, required',
  ],
  [{ patternProperties: { '.*': { type: 'string' } } }, '`A.*` | string'],
  [{ type: 'array', items: { anyOf: [{ properties: { B: {} } }] } }, '`A[].B` | any'],
  [{ type: ['string', 'null'], description: '<a|b>' }, 'string or null, required | \\<a\\|b>'],
])('the reference of the API shows a request with the field %j', (A, row) => {
  const content = { 'application/json': { schema: { properties: { A }, required: ['A'] } } }
  const pages = formatApi({ paths: { '/tsswarm/v1/x': { post: { requestBody: { content } } } } })

  expect(pages.get('api/x.md')).toContain(`| ${row} |`)
})
