/**
 * Runs `./quickstart` and the README's `stack deploy`, without any flag for safety. The tests build on
 * each other.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { findState, mustTsswarm, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { Cluster, IMAGE } from './cluster.ts'
import { untilCopied } from './database.ts'

const QUICKSTART = join(import.meta.dirname, '../../quickstart')
const FOLDER = '/var/tmp/tsswarm-quickstart-test'
const PROJECT = join(FOLDER, 'shop')
const SLOW = { timeout: 120_000, interval: 1_000 }

let cluster: Cluster

function quickstart(...args: readonly string[]): Promise<unknown> {
  const env = { ...process.env, TSSWARM_QUICKSTART_DIR: FOLDER }
  return promisify(execFile)(QUICKSTART, args, { env })
}

/** The site serves its volume, and its first task writes the page. */
function deploy(script: string): Promise<{ readonly stdout: string }> {
  const command = ['sh', '-c', `[ -e /data/index.html ] || hostname >/data/index.html; ${script}`]
  const web = { image: IMAGE, command, stop_signal: 'SIGKILL', volumes: ['data:/data'] }
  mkdirSync(PROJECT, { recursive: true })
  writeFileSync(
    join(PROJECT, 'compose.yaml'),
    JSON.stringify({ services: { web }, volumes: { data: {} } }),
  )
  const env = { ...process.env, TSSWARM_HOST: `unix://${cluster.host(1).socket}` }
  const args = ['stack', 'deploy', '--route', 'web=shop.test:80,http=only', 'shop']
  return promisify(execFile)(TSSWARM, args, { cwd: PROJECT, env })
}

function visit(): Promise<string> {
  const options = { host: cluster.host(1).address, headers: { host: 'shop.test' }, agent: false }
  return new Promise((resolve, reject) =>
    get(options, (reply) => resolve(text(reply))).on('error', reject),
  )
}

const run = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))

beforeAll(async () => {
  await quickstart('down')
  await quickstart()
  // The saved state has the network that the quickstart has chosen.
  const state = findState({ folder: FOLDER, net: { prefix: '', number: 0 } })
  cluster = new Cluster(defined(state, 'the quickstart has formed a swarm'))
})

afterAll(() => quickstart('down'))

test("a stack's volume gets a mirror and checkpoints", async () => {
  await deploy('exec httpd -f -h /data')

  await untilCopied(cluster, 'shop_data')
  await expect
    .poll(() => run('volume status shop_data'), SLOW)
    .toMatch(/If the home dies now: .*at most \d+s of unsynced writes/)
  await run('stack checkpoint shop')
  expect(await run('stack timeline --no-backups shop')).toContain('on request')
})

test('a crashing version is rolled back, and the old one serves its data', async () => {
  const page = await visit()
  expect(page).toMatch(/^\w+\n$/)

  await expect(deploy('exit 1')).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/non-zero exit \(1\).*revision 1 was restored/s),
  })

  expect(await visit()).toBe(page)
  expect(await run('stack timeline --no-backups shop')).toContain('before a deployment')
})
