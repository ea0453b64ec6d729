/** Checks the text of the rules. `test/e2e/private-ports.test.ts` sends packets. */
import { expect, test } from 'vitest'
import { findRulesetFault } from '../../test/sim/ruleset-grammar.ts'
import { formatPrivatePorts } from './private-ports.ts'
import { ALL_IPV4, ALL_IPV6, type PublishedPort } from './published.ts'

const PORT: PublishedPort = {
  protocol: 'tcp',
  publishedPort: 15432,
  targetPort: 5432,
  backends: [],
  hostAddress: '',
  hostInterface: '',
  openOn: undefined,
  preserveSource: false,
}

test('a host without private ports gets no further hook', () => {
  expect(formatPrivatePorts([PORT], '"ts-*"')).toBe('')
})

test.each([
  [undefined, ['']],
  [[ALL_IPV4], ['meta nfproto ipv4 ']],
  [[ALL_IPV6], ['meta nfproto ipv6 ']],
  [
    ['10.0.0.1', 'fd00::1'],
    ['ip daddr { 10.0.0.1 } ', 'ip6 daddr { fd00::1 } '],
  ],
])('a private port on %j is guarded on those addresses only', (openOn, matches) => {
  const text = formatPrivatePorts([{ ...PORT, openOn, isPrivate: true }], '"ts-*"')

  expect([...text.matchAll(/^ {4}(.*)tcp dport 15432 /gm)].map(([, match]) => match)).toEqual(
    matches,
  )
  expect(text).toMatch(/ return\n +drop\n/)
  expect(findRulesetFault(text)).toBeUndefined()
})
