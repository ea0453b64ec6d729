/** Tests that the server and the declaration of `/tsswarm/v1` have the same operations. */
import { expect, test } from 'vitest'
import { OPERATIONS } from '../rules/api/operations.ts'
import { ROUTES } from './routes/all-routes.ts'

test('each declared operation has one route, and each route of our own is declared', () => {
  const served = ROUTES.filter(({ path }) => path.startsWith('/tsswarm/')).map(
    ({ method, path, operation }) =>
      `${method} ${path.replace('/tsswarm/v1', '')} ${operation?.id}`,
  )
  const declared = Object.entries(OPERATIONS).map(([key, { id }]) => `${key} ${id}`)

  expect(served.toSorted()).toEqual(declared.toSorted())
})
