/** Tests which ports and ranges count as ports of mirrors. */
import { expect, test } from 'vitest'
import { emptyStandaloneOptions } from '../../proto/gen/standalone.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { checkMirrorPorts } from './mirror-ports.ts'

test.each([
  ['tcp', 7_950, 0, true],
  ['tcp', 7_999, 0, true],
  ['tcp', 7_000, 9_000, true],
  ['tcp', 7_900, 7_949, false],
  ['tcp', 8_000, 0, false],
  ['tcp', 0, 0, false],
  ['udp', 7_950, 0, false],
] as const)('%s ports from %i to %i take one of mirrors: %s', (protocol, first, last, isTaken) => {
  const wanted = {
    ports: [{ ...emptyPortConfig, protocol, publishedPort: first }],
    options: { ...emptyStandaloneOptions, lastHostPorts: [last] },
  }

  expect(checkMirrorPorts(wanted, false)).toHaveLength(Number(isTaken))
  if (isTaken) expect(() => checkMirrorPorts(wanted, true)).toThrow('choose a port outside')
  else expect(checkMirrorPorts(wanted, true)).toEqual([])
})
