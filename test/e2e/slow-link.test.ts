/** Tests that the pings between two nodes get through while a transfer fills a slow link. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { openCluster } from './cluster.ts'

test('a volume moves over a link of 1 Mbit/s', async () => {
  const cluster = await openCluster(9, { hosts: 2, managers: 1 })
  onTestFinished(() => cluster.close())
  const [manager, home] = [cluster.host(1), cluster.host(2)]
  const fileOn = ({ stateDirectory }: Host): string =>
    join(stateDirectory, 'volumes/named/data/_data/file')
  const data = randomBytes(3_500_000)
  await mustTsswarm(home, 'volume', 'create', 'data')
  writeFileSync(fileOn(home), data)
  await expect
    .poll(() => mustTsswarm(manager, 'volume', 'adopt', '--yes', 'data', home.name))
    .toContain('data')
  execFileSync(
    'tc',
    `-n ${home.netns} qdisc add dev eth0 root tbf rate 1mbit burst 16k latency 30ms`.split(' '),
  )

  await mustTsswarm(manager, 'volume', 'move', 'data', manager.name)

  expect(readFileSync(fileOn(manager)).equals(data)).toBe(true)
})
