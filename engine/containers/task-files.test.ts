/** Tests the files that a container gets from its node. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { writeTaskFiles } from './task-files.ts'

test("host-gateway as an address becomes the node's address in /etc/hosts", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'task-files-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const address = '172.30.0.2'
  const link = { netnsPath: '/run/netns/a', address, ownAddress: address, networks: [] }
  const network = { ...link, resolvConf: '', gateway: '172.30.0.1' }
  const hosts = ['host-gateway node', '10.0.0.1 host-gateway']

  const paths = await writeTaskFiles(folder, 'web', network, { hosts, dns: undefined })

  expect(readFileSync(paths.hosts, 'utf8')).toMatch(/\n172.30.0.1 node\n10.0.0.1 host-gateway\n$/)
})
