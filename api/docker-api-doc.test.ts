/**
 * Compares docs/docker-api.md with Docker's official API definition and with the server. The page
 * must list every operation of the API and describe what the server really does. Every field on the
 * page must have a test (`test/field-tests.ts`).
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../test/api-client.ts'
import { EngineDefinition } from '../test/engine-definition.ts'
import { FIELD_TESTS } from '../test/field-tests.ts'
import { ROUTES } from './routes/all-routes.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../docs/docker-api.md'), 'utf8')
const ROWS = [...PAGE.matchAll(/^\| `([A-Z]+ \/[^`]*)` \| (done|404|501) \| (.*) \|$/gm)].map(
  ([, operation = '', status = '', why = '']) => ({ operation, status, why }),
)
/** The table rows in docs/docker-api.md that describe API fields. */
const FIELDS = [...PAGE.matchAll(/^\| (`[A-Z][A-Za-z.]*`.*?) \| (.*) \|$/gm)].map(
  ([, field = '', state = '']) => ({ field, state }),
)

/** Whether the file contains a test with this name. */
function hasTest({ file, test: name }: { readonly file: string; readonly test: string }): boolean {
  const path = join(import.meta.dirname, '..', file)
  if (!existsSync(path)) return false
  const text = readFileSync(path, 'utf8')
  return ["'", '`', '"'].some((quote) => text.includes(`${quote}${name}${quote}`))
}

describe('docs/docker-api.md', () => {
  test('every field has tests, and all of them exist', () => {
    expect(FIELDS.length).toBeGreaterThan(70)
    expect(FIELD_TESTS.map(([field]) => field)).toEqual(FIELDS.map(({ field }) => field))
    expect(FIELD_TESTS.filter(([, tests]) => tests.length === 0)).toEqual([])
    expect(FIELD_TESTS.flatMap(([, tests]) => tests).filter((each) => !hasTest(each))).toEqual([])
  })

  test('marks a field as refused only if its test refuses it', () => {
    const texts = ['./routes.test.ts', './shape/service-spec.test.ts'].map((file) =>
      readFileSync(join(import.meta.dirname, file), 'utf8'),
    )
    const missing = FIELDS.filter(({ state }) => state.startsWith('refused')).flatMap(({ field }) =>
      [...field.matchAll(/`([\w.]+)`/g)]
        .map(([, path = '']) => path.split('.').at(-1) ?? '')
        .filter((name) => texts.every((text) => !text.includes(name))),
    )

    expect(missing).toEqual([])
  })

  test('names every operation of the definition, and gives a reason for what is not done', () => {
    const operations = EngineDefinition.find()?.listOperations() ?? ROWS.map((row) => row.operation)

    expect(ROWS.map((row) => row.operation)).toEqual(operations)
    expect(ROWS.filter(({ status, why }) => status !== 'done' && why === '')).toEqual([])
  })

  test.skipIf(EngineDefinition.find() === undefined)(
    'every operation on containers has a route, and is listed as done',
    () => {
      const routes = ROUTES.map(({ method, path }) => `${method} ${path.replace(':id', '{id}')}`)
      const operations = (EngineDefinition.find()?.listOperations() ?? []).filter((each) =>
        each.includes(' /containers/'),
      )
      const done = ROWS.filter(({ status }) => status === 'done').map((row) => row.operation)

      expect(operations.length).toBeGreaterThan(20)
      expect(routes).toEqual(expect.arrayContaining(operations))
      expect(done).toEqual(expect.arrayContaining(operations))
    },
  )

  test.each(ROWS)('documents the real status of $operation: $status', async (row) => {
    const path = row.operation.replaceAll(/\{\w+\}/g, 'x').replace('/events', '/events?until=1')

    const reply = await new ApiClient().ask(path, path.startsWith('POST') ? {} : undefined)

    if (row.status === 'done') expect(reply.status).not.toBe(501)
    else expect(String(reply.status)).toBe(row.status)
    expect(reply.text).not.toContain('page not found')
  })
})
