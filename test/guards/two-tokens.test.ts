/** Proves that the search of `two-tokens.fuzz.test.ts` finds planted bugs. */
import { expect, test } from 'vitest'
import { type Bug, callWithBug } from './planted.ts'
import { ALL_STACKS } from './two-tokens/owners.ts'
import type { Wanted } from './two-tokens/search.ts'

const SEARCH = new URL('./two-tokens/search.ts', import.meta.url)
const KNOWN: readonly (Bug & Wanted)[] = [
  // The administrator deploys a token's variable, which mounts a folder of the host.
  {
    name: 'variables without writers',
    file: 'manager/model/stack-settings/writers.ts',
    search: 'return decodeWriters(revisions[0].variables, revisions[0].writers)',
    replacement: 'return new Map()',
    fault: '^admin: .* => escapes: .* has /etc',
    commands: ['^ann: stack env update shop DATA=/etc', '^admin: stack deploy .* shop .*\\{DATA'],
  },
  // A token takes a further host of a certificate that the route `*` serves.
  {
    name: 'certificates without claims',
    file: 'manager/model/claims/hosts.ts',
    search: ': listCertified(host)',
    replacement: ': []',
    fault: '^bob: .* => answers: .* takes (two.other|acme.tenants).test\\S* from \\S+ \\*$',
    commands: [
      ...ALL_STACKS.map((stack) => `stack deploy .* ${stack} `),
      '^admin: .*/certificates .*tenants',
      '^admin: .*/(shop|blog)/routes .*"\\*:80"',
      '^bob: .*(/routes .*"web"|--route).*(two.other|tenants).test:80',
    ],
  },
]

test.each(KNOWN)('the search finds $name', async (known) => {
  expect(await callWithBug(known, SEARCH, 'findKnown', [known])).toEqual([known.fault])
})
