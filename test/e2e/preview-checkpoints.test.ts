/** Gives previews the data of a mirrored volume's checkpoints (docs/rehearse.md). */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { IMAGE, openCluster } from './cluster.ts'
import { untilCopied } from './database.ts'

const FILE = `
services:
  app:
    image: ${IMAGE}
    command: [sleep, '1000']
    stop_grace_period: 1s
    volumes: [data:/data]
    deploy: { update_config: { monitor: 1s } }
  clean:
    image: ${IMAGE}
    command: [rm, /data/personal]
    volumes: [data:/data]
    deploy: { replicas: 0, update_config: { monitor: 1s } }
    x-tsswarm: { cleans_previews: true }
volumes:
  data: { x-tsswarm: { size: 256m } }
`

test("previews copy the newest checkpoint or an earlier one, on the mirror's node", async () => {
  const cluster = await openCluster(28, { hosts: 2, managers: 1 })
  onTestFinished(() => cluster.close())
  const run = (...args: readonly string[]): Promise<string> => mustTsswarm(cluster.host(1), ...args)
  const file = join(cluster.state.place.folder, 'compose.yaml')
  const write = async (text: string): Promise<void> => {
    await run(
      'task',
      'exec',
      'shop_app.1',
      'sh',
      '-c',
      `echo ${text} | tee /data/rows /data/personal; sync`,
    )
    await run('stack', 'checkpoint', 'shop')
  }
  const read = (name: string) => run('task', 'exec', `${name}_app.1`, 'sh', '-c', 'cat /data/*')
  writeFileSync(file, FILE)
  await run('swarm', 'update', '--production', '--yes')
  await run('stack', 'deploy', '-f', file, 'shop')
  const mirror = await untilCopied(cluster, 'shop_data')
  await write('early')
  const between = new Date().toISOString()
  await write('late')
  const plan = async (): Promise<string> =>
    run('stack', 'plan', '-f', file, '--expires', '1h', '--data-from', 'shop', 'x').catch(String)
  await expect.poll(plan, { timeout: 30_000 }).toContain(`on ${mirror}`)

  const withData = ['stack', 'deploy', '-f', file, '--expires', '1h', '--data-from', 'shop']
  await run(...withData, '--data-at', between, 'old')
  await cluster.call(cluster.host(1), 'POST', '/tsswarm/v1/stacks/new/preview', {
    DataFrom: 'shop',
    ExpiresSeconds: 3_600,
    CopySecrets: true,
  })
  await cluster.untilRunning(cluster.host(1), 'new_app', 1)

  expect([await read('old'), await read('new')].map((text) => text.trim())).toEqual([
    'early',
    'late',
  ])
  expect(await run('volume', 'status')).toMatch(new RegExp(`^new_data +${mirror} `, 'm'))
  await run('stack', 'expire', 'old', 'new')
  expect(await run('--node', mirror, 'volume', 'ls')).not.toMatch(/old_data|new_data/)
})
