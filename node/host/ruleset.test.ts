/**
 * Tests how firewall rules are parsed from the output of `nft --json`, including rules that
 * iptables created. Also tests which traffic the rules drop.
 */
import { expect, test } from 'vitest'
import { findBarriers } from '../../engine/network/diagnosis/foreign-firewalls.ts'
import { readChains } from './ruleset.ts'

const meta = (key: string, right: unknown, op = '=='): object => ({
  match: { op, left: { meta: { key } }, right },
})
const port = (protocol: string, right: unknown): object => ({
  match: { op: '==', left: { payload: { protocol, field: 'dport' } }, right },
})
const module = (type: string, name: string): object => ({ xt: { type, name } })
const counter = { counter: { packets: 0, bytes: 0 } }
const accept = { accept: null }

/**
 * Returns the kinds of traffic, such as `tunnel`, that a firewall with these rules drops. Its
 * default policy is to drop.
 */
function dropped(...rules: readonly (readonly object[])[]): readonly string[] {
  const place = { family: 'ip', table: 'filter' }
  const base = { ...place, name: 'INPUT', type: 'filter', hook: 'input', policy: 'drop' }
  const text = JSON.stringify({
    nftables: [
      { metainfo: { json_schema_version: 1 } },
      { chain: base },
      { chain: { ...base, table: 'tsswarm-abc' } },
      { chain: { ...place, name: 'user' } },
      ...rules.map((expr) => ({ rule: { ...place, chain: 'INPUT', expr } })),
      { rule: { ...place, chain: 'user', expr: [meta('iifname', 'tsabc-*'), counter, accept] } },
    ],
  })
  const chains = readChains(text, (table) => table === 'tsswarm-abc')
  return findBarriers(chains, 'tsabc', 4_789).map(({ traffic }) => traffic)
}

test.each<readonly [string, readonly (readonly object[])[], readonly string[]]>([
  ['no rule', [], ['tunnel', 'names']],
  ['a port', [[port('udp', 4_789), counter, accept]], []],
  ['ports', [[port('udp', { set: [22, { range: [4_000, 5_000] }] }), accept]], []],
  ['a port of TCP', [[port('tcp', 4_789), accept]], ['tunnel', 'names']],
  ['a jump', [[counter, { jump: { target: 'user' } }]], ['tunnel']],
  ['known connections of iptables', [[module('match', 'conntrack'), accept]], ['tunnel', 'names']],
  [
    'a map of states',
    [[{ vmap: { key: { ct: { key: 'state' } }, data: { set: [['established', accept]] } } }]],
    ['tunnel', 'names'],
  ],
  ['a comment', [[module('match', 'comment'), accept]], []],
  ['a refusal first', [[module('target', 'REJECT')], [accept]], ['tunnel', 'names']],
  ['a note first', [[module('target', 'LOG')], [accept]], []],
])('%s', (_, rules, wanted) => {
  expect(dropped(...rules)).toEqual(wanted)
})
