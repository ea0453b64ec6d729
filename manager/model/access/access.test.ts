/**
 * Tests the rights of identities. `manager/requests/restricted-write.test.ts` tests how they are
 * enforced.
 */
import { expect, test } from 'vitest'
import { emptyToken } from '../../../proto/gen/access.ts'
import { applyTo, storeWith } from '../../../test/build.ts'
import { getCaller } from './access.ts'

test.each([
  ['view', 'operator', 'view'],
  ['deploy', 'operator', 'deploy'],
  ['operator', 'view', 'view'],
  ['admin', 'operator', 'operator'],
])('a %s token that is limited to %s has the role %s', (role, narrowedTo, expected) => {
  const store = storeWith()
  const object = { ...emptyToken, id: 't', name: 't', role }
  applyTo(store, [{ kind: 'create', table: 'tokens', object }])

  const caller = getCaller(store.view(), { tokenId: 't', narrowedTo }, 0)

  expect(caller).toMatchObject({ role: expected, isAdmin: false })
})
