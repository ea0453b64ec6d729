/** Tests that the server and the declaration of `/tsswarm/v1` have the same operations and input. */
import { expect, test } from 'vitest'
import { OPERATIONS } from '../rules/api/operations.ts'
import { ApiClient } from '../test/api-client.ts'
import { ROUTES } from './routes/all-routes.ts'

test('each declared operation has one route, and each route of our own is declared', () => {
  const served = ROUTES.filter(({ path }) => path.startsWith('/tsswarm/')).map(
    ({ method, path, operation }) =>
      `${method} ${path.replace('/tsswarm/v1', '')} ${operation?.id}`,
  )
  const declared = Object.entries(OPERATIONS).map(([key, { id }]) => `${key} ${id}`)

  expect(served.toSorted()).toEqual(declared.toSorted())
})

const client = new ApiClient()
const TOKEN = { Name: 'ci', Role: 'deploy' }

test.each([
  ['tokens', { ...TOKEN, Stack: ['shop'] }, 'unknown field Stack: use Stacks'],
  ['tokens', { ...TOKEN, ExpiresAt: '2030-01-01T00:00:00Z' }, 'unknown field ExpiresAt'],
  ['stacks/shop', { Plan: true }, 'unknown field Plan: use the query parameter plan'],
  ['stacks/shop', { Expect: 1 }, 'unknown field Expect: use ExpectedRevision'],
  [
    'stacks/shop/rollback',
    { Revision: 1 },
    'unknown field Revision: use the query parameter revision',
  ],
])('POST %s refuses %j', async (path, body, message) => {
  expect(await client.ask(`POST /tsswarm/v1/${path}`, body)).toMatchObject({
    status: 400,
    body: { message },
  })
})
