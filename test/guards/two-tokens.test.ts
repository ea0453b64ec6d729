/** Proves that the search of `two-tokens.fuzz.test.ts` finds the faults of a release that has some. */
import { expect, test } from 'vitest'
import { callRelease } from '../released-code.ts'
import { ALL_STACKS } from './two-tokens/owners.ts'
import type { Wanted } from './two-tokens/search.ts'

const SEARCH = new URL('./two-tokens/search.ts', import.meta.url)
const KNOWN: readonly Wanted[] = [
  // The administrator deploys a token's variable, which mounts a folder of the host.
  {
    fault: '^admin: .* => escapes: .* has /etc',
    commands: ['^ann: stack env update shop DATA=/etc', '^admin: stack deploy .* shop .*\\{DATA'],
  },
  // A token takes a further host of a certificate that the route `*` serves.
  {
    fault: '^bob: .* => answers: .* takes (two.other|acme.tenants).test\\S* from \\S+ \\*$',
    commands: [
      ...ALL_STACKS.map((stack) => `stack deploy .* ${stack} `),
      '^admin: .*/certificates .*tenants',
      '^admin: .*/(shop|blog)/routes .*"\\*:80"',
      '^bob: .*(/routes .*"web"|--route).*(two.other|tenants).test:80',
    ],
  },
]

test('the search finds that ef670a8 gives a token the host, and the hosts of a certificate', async () => {
  const found = await callRelease('ef670a8', SEARCH, 'findKnown', KNOWN)

  expect(found).toEqual(KNOWN.map(({ fault }) => fault))
})
