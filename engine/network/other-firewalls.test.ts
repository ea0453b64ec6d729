/**
 * Tests the detection of third-party firewalls that drop task traffic, and of existing rules that
 * accept that traffic.
 */
import { expect, test } from 'vitest'
import { readFirewalls } from './other-firewalls.ts'

const UFW = '-P FORWARD DROP\n-N ufw-before-forward\n-A FORWARD -j ufw-before-forward\n'
const UFW_RULES = `-A ufw-before-forward -i tsx-+ -j ACCEPT
-A ufw-before-forward -o tsx-+ -j ACCEPT
-A ufw-before-input -i tsx-+ -m conntrack --ctstate DNAT -j ACCEPT
`
const DOCKER = '-P FORWARD DROP\n-N DOCKER-USER\n'
const DOCKER_RULES = '-A DOCKER-USER -i tsx-+ -j ACCEPT\n-A DOCKER-USER -o tsx-+ -j ACCEPT\n'

const FIREWALLD = `table inet firewalld {
	chain filter_FORWARD_ZONES {
		iifname "eth0" goto filter_FWD_public
		goto filter_FWD_public
	}
}
`
const OLD_FIREWALLD = '-P FORWARD ACCEPT\n-N FORWARD_IN_ZONES\n'

test.each([
  ['no other firewall', '-P FORWARD ACCEPT\n', [], []],
  ['Docker', DOCKER, ['docker'], []],
  ['Docker that lets tasks pass', DOCKER + DOCKER_RULES, ['docker'], ['docker']],
  ['Docker that forwards by itself', DOCKER.replace('DROP', 'ACCEPT'), [], []],
  ['ufw', UFW, ['ufw'], []],
  ['a chain that only rejects', '-A FORWARD -j REJECT\n', ['reject'], []],
  ["a user's own rules", '-A FORWARD -s 10.0.0.0/8 -j ACCEPT\n-A FORWARD -j REJECT\n', [], []],
  ['ufw that lets tasks pass', UFW + UFW_RULES, ['ufw'], ['ufw']],
  ['ufw that lacks a rule', UFW + UFW_RULES.replace(/.*DNAT.*\n/, ''), ['ufw'], []],
  ['ufw with rules of another node', UFW + UFW_RULES.replaceAll('tsx', 'tsy'), ['ufw'], []],
  ['both', UFW + DOCKER + DOCKER_RULES, ['docker', 'ufw'], ['docker']],
  ['firewalld in iptables', OLD_FIREWALLD, ['firewalld'], []],
  [
    'firewalld in iptables that trusts tasks',
    `${OLD_FIREWALLD}-A FORWARD_IN_ZONES -i tsx-+ -g FWDI_trusted\n`,
    ['firewalld'],
    ['firewalld'],
  ],
])('readFirewalls() with %s', (_what, iptables, droppingFirewalls, openedFirewalls) => {
  expect(readFirewalls({ iptables, firewalld: '' }, 'tsx-')).toEqual({
    droppingFirewalls,
    openedFirewalls,
  })
})

test.each([
  ['does not know tasks', FIREWALLD, []],
  ['trusts tasks', FIREWALLD.replace('eth0', 'tsx-*'), ['firewalld']],
  ['trusts tasks of another node', FIREWALLD.replace('eth0', 'tsy-*'), []],
])('a host with firewalld that %s', (_what, firewalld, openedFirewalls) => {
  expect(readFirewalls({ iptables: '-P FORWARD ACCEPT\n', firewalld }, 'tsx-')).toEqual({
    droppingFirewalls: ['firewalld'],
    openedFirewalls,
  })
})
