/**
 * Tests the WireGuard links between two nodes during a key rotation. The nodes switch to the new
 * keys at different times, but there must always be a link whose keys both nodes know.
 */
import { expect, test } from 'vitest'
import { emptyEndpoint } from '../../proto/gen/dispatcher.ts'
import type { PathKey } from '../../proto/gen/objects.ts'
import { tunnelAddressOf } from '../../rules/encryption.ts'
import { network } from '../../test/build.ts'
import type { NetworkCommand } from './command.ts'
import {
  choosePathPort,
  type FoundPaths,
  formatPathChanges,
  isRotatingKeys,
  listIdleLinks,
  type PathLink,
  type Paths,
  planPaths,
} from './encryption.ts'
import type { NetworkTable } from './swarm/network-table.ts'

const HASH = 'abc1234'
const OTHER = tunnelAddressOf('n2')

function keyOf(generation: number): PathKey {
  return { publicKey: `key${generation}`, port: 51_820 + (generation % 2), generation }
}

/**
 * Returns the desired WireGuard state of this node, with a single peer. The peer has one key for
 * each of the given `generations`. Each key rotation starts a new generation.
 */
function paths(generation: number, generations: readonly number[], nodeAddr = '192.0.2.2'): Paths {
  const keys = generations.map(keyOf)
  return {
    address: tunnelAddressOf('n1'),
    generation,
    mtu: 1_440,
    nodes: new Map([[OTHER, { nodeAddr, keys }]]),
  }
}

/**
 * Returns a WireGuard link with one peer. `isMet` is true if this node and the peer have exchanged
 * packets over the link.
 */
function link(generation: number, isMet: boolean): PathLink {
  const { publicKey, port } = keyOf(generation)
  const peer = { endpoint: `192.0.2.2:${port}`, address: OTHER, isMet }
  return {
    name: `w${generation % 2}`,
    generation,
    port,
    publicKey: `own${generation}`,
    peers: new Map([[publicKey, peer]]),
  }
}

function found(links: readonly PathLink[], route?: string): FoundPaths {
  return { links, routes: new Map(route === undefined ? [] : [[OTHER, route]]) }
}

function textOf(commands: readonly NetworkCommand[]): string {
  return commands
    .map((command) => (command.kind === 'run' ? `${command.argv.join(' ')}\n${command.input}` : ''))
    .join('\n')
}

test('only encrypted networks get WireGuard paths', () => {
  const path = (nodeId: string) => ({ nodeId, keys: [keyOf(1)] })
  const table = (isEncrypted: boolean, keyGeneration: number): NetworkTable => {
    const options = new Map(isEncrypted ? [['encrypted', '']] : [])
    const endpoints = ['n1', 'n2'].map((id) => {
      const place = { nodeAddr: `192.0.2.${id.slice(1)}`, path: path(id) }
      return [id, { ...emptyEndpoint, id, ...place }] as const
    })
    return {
      network: network({ keyGeneration, mtu: 1_370, spec: { options } }),
      endpoints: new Map(endpoints),
      services: new Map(),
    }
  }

  expect(planPaths([table(false, 0)], 'n1')).toBeUndefined()
  expect(planPaths([table(false, 0), table(true, 1)], 'n1')).toEqual(paths(1, [1]))
})

test('a node has a route as soon as its key is known, and WireGuard holds packets back until the handshake', () => {
  const commands = textOf(
    formatPathChanges(HASH, found([{ ...link(1, false), peers: new Map() }]), paths(1, [1])),
  )

  expect(commands).toContain('wg addconf w1 ')
  expect(commands).toContain(`PublicKey = key1\nEndpoint = 192.0.2.2:51821\nAllowedIPs = ${OTHER}`)
  expect(commands).toContain(`route replace ${OTHER}/128 dev w1`)
})

test('existing links and routes are not changed', () => {
  expect(formatPathChanges(HASH, found([link(1, true)], 'w1'), paths(1, [1]))).toEqual([])
})

test('a route moves to new keys after their handshake, and the old link is removed when it is idle', () => {
  const wanted = paths(2, [1, 2])
  const before = found([link(1, true), link(2, false)], 'w1')

  expect(formatPathChanges(HASH, before, wanted)).toEqual([])
  expect(isRotatingKeys(before, wanted)).toBe(true)
  expect(listIdleLinks(before, wanted)).toEqual([])

  const met = found([link(1, true), link(2, true)], 'w1')
  expect(textOf(formatPathChanges(HASH, met, wanted))).toContain(
    `route replace ${OTHER}/128 dev w0`,
  )
  expect(isRotatingKeys(met, wanted)).toBe(false)
  expect(listIdleLinks(met, wanted)).toEqual([link(1, true)])
})

test('a node without a new key is reached with its old one', () => {
  const wanted = paths(2, [1])
  const links = [link(1, true), { ...link(2, false), peers: new Map() }]

  expect(formatPathChanges(HASH, found(links, 'w1'), wanted)).toEqual([])
  expect(listIdleLinks(found(links, 'w1'), wanted)).toEqual([])
})

test.each([
  ['the two usual ports in turn', 1, [], 51_821],
  ['the two usual ports in turn', 2, [51_821], 51_820],
  ['the other one where a VPN has its port', 2, [51_820], 51_821],
  ['a further one where both are in use', 2, [51_820, 51_821], 51_822],
  ['none where all are in use', 2, Array.from({ length: 10 }, (_, at) => 51_820 + at), undefined],
])('port choice for new keys: %s', (_which, generation, used, port) => {
  expect(choosePathPort(51_820, generation, new Set(used))).toBe(port)
})

test('a node without a common network has neither a peer entry nor a route', () => {
  const commands = textOf(
    formatPathChanges(HASH, found([link(1, true)], 'w1'), { ...paths(1, []), nodes: new Map() }),
  )

  expect(commands).toContain('wg set w1 peer key1 remove')
  expect(commands).toContain(`route delete ${OTHER}/128`)
})

test('packets for a node with a new address are sent there', () => {
  const commands = formatPathChanges(
    HASH,
    found([link(1, true)], 'w1'),
    paths(1, [1], '2001:db8::2'),
  )

  expect(textOf(commands)).toContain('Endpoint = [2001:db8::2]:51821')
})
