/** Tests that a node's config-only networks survive restarts and cannot be removed while in use. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { ConfigNetworkSpec } from '../../engine/network/config-network.ts'
import { silentLog } from '../../lib/log.ts'
import { ConfigNetworks } from './config-networks.ts'

let stateDirectory = ''

beforeEach(() => {
  stateDirectory = mkdtempSync(join(tmpdir(), 'configs-'))
})

afterEach(() => {
  rmSync(stateDirectory, { recursive: true })
})

const open = (isUsed = false): ConfigNetworks =>
  new ConfigNetworks({ stateDirectory, isUsed: () => isUsed, log: silentLog })

const wanted: ConfigNetworkSpec = {
  name: 'lan-config',
  labels: new Map([['of', 'office']]),
  options: new Map([['parent', 'eth0.100']]),
  ipam: {
    subnet: '192.168.7.0/24',
    range: '192.168.7.64/26',
    gateway: '192.168.7.1',
    auxiliary: new Map([['printer', '192.168.7.65']]),
  },
}

test('a config-only network survives a restart of the daemon until it is removed', () => {
  const made = open().create(wanted)

  expect(open().list()).toEqual([made])
  expect(open().find('lan-config')).toMatchObject(wanted)
  expect(() => open().create(wanted)).toThrow('network with name lan-config already exists')
  open().remove(made.id)
  expect(open().list()).toEqual([])
})

test('a config-only network whose addresses are in use cannot be removed', () => {
  const networks = open(true)
  const { id } = networks.create(wanted)

  expect(() => networks.remove(id)).toThrow('configuration network "lan-config" is in use')
  expect(networks.list()).toHaveLength(1)
})

test('an unreadable file is never replaced by new networks', () => {
  const path = join(stateDirectory, 'config-networks.json')
  const refuses = (): void => {
    expect(open().list()).toEqual([])
    expect(() => open().create(wanted)).toThrow('config-networks.json cannot be read')
  }
  writeFileSync(path, '{"networks": [{}]}')
  refuses()
  rmSync(path)
  mkdirSync(path)
  refuses()
})

test('one damaged network leaves the others available, and stays in the file', () => {
  const path = join(stateDirectory, 'config-networks.json')
  const made = open().create(wanted)
  writeFileSync(path, readFileSync(path, 'utf8').replace('[', '[{"name": "half"},'))

  expect(open().list()).toEqual([made])
  expect(open().damage?.path).toBe(path)
  expect(() => open().remove(made.id)).toThrow('config-networks.json cannot be read')
})
