/**
 * Tests the detection of other programs' firewall rules that drop the swarm's traffic. A rule is
 * reported only if it is certain to drop the traffic.
 */
import { expect, test } from 'vitest'
import {
  type Chain,
  findBarriers,
  type Match,
  type Rule,
  type Verdict,
} from './foreign-firewalls.ts'

const match = (key: string, ...values: readonly string[]): Match => ({
  key,
  values,
  isNegated: false,
})
const rule = (kind: 'accept' | 'drop' | 'return', ...matches: readonly Match[]): Rule => ({
  matches,
  verdict: { kind },
})
const lead = (kind: 'jump' | 'goto', target: string, ...matches: readonly Match[]): Rule => {
  const verdict: Verdict = { kind, target }
  return { matches, verdict }
}

function chain(name: string, hook: string, policy: string, rules: readonly Rule[] = []): Chain {
  return { family: 'inet', table: 'filter', name, hook, policy, rules }
}

const find = (...chains: readonly Chain[]): readonly string[] =>
  findBarriers(chains, 'tsabc', 4_789).map((barrier) => `${barrier.chain} ${barrier.traffic}`)

test.each<readonly [string, readonly Rule[], readonly string[]]>([
  ['nothing', [], ['in tunnel', 'in names']],
  ['the port', [rule('accept', match('l4proto', 'udp'), match('dport', '4000-5000'))], []],
  ['another port', [rule('accept', match('dport', '53-54', '22'))], ['in tunnel']],
  ['the host itself', [rule('accept', match('iifname', 'lo'))], ['in tunnel', 'in names']],
  ['what is known', [rule('accept', match('state', 'established'))], ['in tunnel', 'in names']],
  ['tasks', [rule('accept', match('iifname', 'ts*'))], ['in tunnel']],
  ['nobody knows whom', [rule('accept', match(''))], []],
  ['all but TCP', [rule('accept', { ...match('l4proto', 'tcp'), isNegated: true })], []],
])('a chain with policy drop that accepts %s', (_, rules, wanted) => {
  expect(find(chain('in', 'input', 'drop', rules))).toEqual(wanted)
})

test('rules are followed into other chains, and back', () => {
  const accepting = chain('tasks', '', '', [rule('accept', match('iifname', 'tsabc-*'))])
  const leaving = chain('leaving', '', '', [rule('return'), rule('accept')])
  const forward = (...rules: readonly Rule[]): Chain => chain('fwd', 'forward', 'drop', rules)

  expect(find(forward(lead('jump', 'tasks')), accepting)).toEqual(['fwd published'])
  expect(find(forward(lead('jump', 'leaving')), leaving)).toEqual(['fwd outgoing', 'fwd published'])
  expect(find(forward(lead('goto', 'leaving'), rule('accept')), leaving)).toHaveLength(2)
  expect(find(forward(lead('jump', 'fwd')))).toEqual([])
})

test('a chain with policy accept blocks traffic only if one of its rules certainly drops it', () => {
  const forward = (given: Rule): Chain => chain('fwd', 'forward', 'accept', [given])

  expect(find(forward(rule('drop')))).toHaveLength(2)
  expect(find(forward(rule('drop', match(''))))).toEqual([])
  expect(find(forward(rule('drop', match('iifname', 'ts*'))))).toEqual(['fwd outgoing'])
})

test.each([
  ['return', rule('return', match(''))],
  ['goto', lead('goto', 'empty', match(''))],
])(
  'a drop is not certain after a %s that may apply, as in the chain `ufw-not-local`',
  (_, exit) => {
    const others = [chain('not-local', '', '', [exit, rule('drop')]), chain('empty', '', '')]
    const input = (...rules: readonly Rule[]): Chain =>
      chain('in', 'input', 'drop', [lead('jump', 'not-local'), ...rules])

    expect(find(input(rule('accept', match('l4proto', 'udp'))), ...others)).toEqual([])
    expect(find(input(), ...others)).toEqual(['in tunnel', 'in names'])
  },
)
