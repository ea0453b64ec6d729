/** Tests how the rules for people match claims, and that such a token needs a host for the API. */
import { expect, test } from 'vitest'
import { emptyToken } from '../../../proto/gen/access.ts'
import { cluster, storeWith } from '../../../test/build.ts'
import { checkPeople, isTrustingPerson } from './people.ts'

const iss = 'https://id.test'
const ruleOf = (name: string, value: string) => ({
  issuer: iss,
  audience: '',
  claims: [{ name, values: [value] }],
})
const verified = (email: string) => ({ email, email_verified: true })

test.each([
  ['groups', 'ops', { groups: ['dev', 'ops'] }, true],
  ['groups', 'ops', { groups: 'ops' }, true],
  ['groups', 'ops-*', { groups: ['ops-eu'] }, true],
  ['groups', 'ops', { groups: ['ops-eu', 'OPS', ['ops']] }, false],
  ['groups', 'ops', {}, false],
  ['groups', 'ops', { groups: ['ops'], iss: 'https://other.test' }, false],
  ['email', 'kim@a.test', verified('Kim@A.test'), true],
  ['email', 'kim@a.test', { email: 'kim@a.test', email_verified: 'true' }, true],
  ['email', 'kim@a.test', { email: 'kim@a.test', email_verified: 'false' }, false],
  ['email', 'kim@a.test', { email: 'kim@a.test' }, false],
  ['email', 'kim@a.test', verified('\u212aim@a.test'), false],
  ['email', '*@a.test', verified('kim@a.test'), true],
  ['email', '*@a.test', verified('kim@sub.a.test'), false],
  ['email', '*@a.test', verified('kim@b.test@a.test'), false],
])('the rule %s=%s for the claims %j gives %s', (name, value, claims, isTrusted) => {
  expect(isTrustingPerson(ruleOf(name, value), { iss, ...claims })).toBe(isTrusted)
})

test('a swarm without a host for its API refuses the token', () => {
  const view = storeWith({ clusters: [cluster()] }).view()
  const client = { id: 'swarm', secret: '', scopes: [], omitted: [] }

  expect(() => checkPeople(view, { ...emptyToken, trust: ruleOf('groups', 'a'), client })).toThrow(
    '--api-host',
  )
})
