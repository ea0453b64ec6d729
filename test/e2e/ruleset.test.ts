/**
 * Tests the firewall rules and commands that a node generates from random network configurations,
 * including invalid ones. The real `nft`, `ip` and `bridge` tools must accept them. Also checks
 * that the simulator's kernel refuses everything that `nft` refuses.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { openHostNetwork } from '../../node/host/host-network.ts'
import { SimKernel } from '../sim/kernel.ts'
import { findRulesetFault } from '../sim/ruleset-grammar.ts'
import { strangeTables } from '../strange-networks.ts'
import { closeHosts, openHosts, setTables, type ToldHost } from './told-hosts.ts'

const NET = { prefix: 'tsr', number: 248 }
const STATES = 60
const WRONG = ['', '::1', '10.0.0.256', '10.0.1.3', '10.0.1.3, ', '{ }', 'nowhere']

let folder = ''
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'ruleset-'))
})
afterAll(() => rmSync(folder, { recursive: true }))

/**
 * Returns the errors of `nft --check` for the ruleset, or an empty string if it is valid. The check
 * runs in an empty namespace.
 */
async function check(ruleset: string): Promise<string> {
  const nft = spawn('unshare', ['-n', 'nft', '--check', '-f', '-'])
  nft.stdin.end(ruleset)
  return text(nft.stderr)
}

/** Returns all rulesets that a node loads for these networks. */
async function listRulesets(tables: readonly NetworkTable[]): Promise<readonly string[]> {
  const kernel = new SimKernel()
  const network = await openHostNetwork({
    kernel,
    hash: 'abc1234',
    stateDirectory: mkdtempSync(join(folder, 'n')),
    published: new Map(),
    findConfig: () => undefined,
    openResolver: () => Promise.resolve(5_300),
  })
  await network.redirectProbes(40_000)
  await network.setTables(tables, 'n1')
  await network.attach('t2', [{ networkId: 'front', addresses: ['10.0.1.2/24'] }])
  for (const [id, port] of network.ingressPorts ?? []) await network.publish(id, [port])
  return kernel.done.flatMap((change) => (change.kind === 'set-table' ? change.text : []))
}

test('nft accepts the rulesets of any state, and the simulated kernel is as strict as nft', async () => {
  const states = await fc.sample(fc.tuple(strangeTables, fc.nat(), fc.constantFrom(...WRONG)), {
    numRuns: STATES,
  })
  for (const [tables, at, wrong] of states) {
    const rulesets = await listRulesets(tables)
    const [last = ''] = rulesets.slice(-1)
    for (const ruleset of new Set([last, rulesets[at % rulesets.length] ?? '']))
      expect([await check(ruleset), ruleset]).toEqual(['', ruleset])

    const ruleset = rulesets[at % rulesets.length] ?? ''
    const addresses = [...ruleset.matchAll(/(?:[0-9]+\.){3}[0-9]+|fd00::[0-9]/g)]
    const address = addresses[at % addresses.length]
    if (address === undefined) continue
    const damaged = `${ruleset.slice(0, address.index)}${wrong}${ruleset.slice(address.index + address[0].length)}`
    const refusal = await check(damaged)
    if (refusal !== '')
      expect([findRulesetFault(damaged) ?? 'taken', refusal]).not.toContain('taken')
  }
})

test('a real kernel accepts the commands for any state, and tasks start', async () => {
  const hosts: ToldHost[] = await openHosts(NET, folder, 1)
  try {
    const [here] = hosts
    if (here === undefined) return
    for (const tables of await fc.sample(strangeTables, { numRuns: 12 })) {
      await setTables(here, tables)
      const { netnsPath } = await here.host.attachNetwork('t2', {
        mode: 'link',
        hostname: 't2',
        networks: [{ networkId: 'front', addresses: ['10.0.1.2/24'] }],
      })
      expect(netnsPath).toContain('-t2')
      await here.host.detachNetwork('t2')
    }
  } finally {
    await closeHosts(NET, hosts)
  }
})
