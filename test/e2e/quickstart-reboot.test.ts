/** Tests the quickstart after a reboot of its machine, which keeps files but no namespaces. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { findState, isRunning, newState, removeAll } from '../../deploy/quickstart/cluster.ts'
import { removeHosts } from '../../deploy/quickstart/hosts.ts'

const PLACE = { folder: '/var/tmp/tsswarm-quickstart-reboot', net: { prefix: 'tsqr', number: 224 } }

test('a cluster from before a reboot counts as stopped, and can be removed', () => {
  newState(PLACE, { hosts: 1, managers: 1 })
  const path = join(PLACE.folder, 'hosts.json')
  const saved = JSON.parse(readFileSync(path, 'utf8'))
  // Another process has the daemon's ID by now.
  const hosts = [{ ...saved.hosts[0], pid: process.pid }]
  writeFileSync(path, JSON.stringify({ ...saved, hosts, bootId: 'an earlier one' }))
  removeHosts(PLACE.net)

  const running = findState(PLACE)?.hosts.map(isRunning)
  removeAll(PLACE)

  expect([running, existsSync(PLACE.folder)]).toEqual([[false], false])
})
