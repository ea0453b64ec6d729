/** Follows docs/agents.md with the SDK's client, the command of the release archive, and a token for previews. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { expect, onTestFinished, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { openAgent } from '../mcp-agent.ts'
import { IMAGE, openCluster } from './cluster.ts'
import { unpackOwnArchive } from './release-archive.ts'

const WAIT = { timeout: 60_000 }
const toFile = (environment: string): string => `
services:
  web:
    image: ${IMAGE}
    command:
      - sh
      - -c
      - echo "login with $$DB $$PLAIN"; [ -n "$$MODE" ] || { echo MODE is not set; exit 3; }; seq 9000; exec sleep 1000
    environment: [DB=$PIN, PLAIN=hunter2-plain, PREVIEW=shop-pr-7, ${environment}]
    stop_grace_period: 1s
    deploy: { update_config: { monitor: 1s }, rollback_config: { monitor: 1s }, restart_policy: { delay: 1s } }
`

test('an agent finds the cause of a crash, fixes a preview, and is refused in production', async () => {
  // Outside of the checkout, the release has only its own libraries.
  const folder = mkdtempSync('/var/tmp/tsswarm-mcp-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const command = join(await unpackOwnArchive(folder), 'bin', 'tsswarm')
  const cluster = await openCluster(98, { hosts: 1, managers: 1 })
  onTestFinished(() => cluster.close())
  const admin = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))
  const file = join(folder, 'compose.yaml')
  const name = 'shop-pr-7'
  writeFileSync(file, toFile('MODE=live'))
  await admin(`stack deploy --detach -f ${file} shop`)
  writeFileSync(file, toFile('MOOD=typo'))
  await admin(`stack env update ${name} PIN=hunter2-stored`)
  await admin(`stack deploy --detach --no-rollback --expires 1h -f ${file} ${name}`)
  const created = await admin('token create agent --role deploy --stack shop-pr-* --previews-only')
  const env = {
    TSSWARM_HOST: `unix://${cluster.host(1).socket}`,
    TSSWARM_TOKEN: /TSWTKN-1-[\w-]+/.exec(created)?.[0] ?? '',
  }
  const { client, call, close } = await openAgent(
    new StdioClientTransport({ command, args: ['mcp', '--write'], env }),
  )
  onTestFinished(close)
  // The client reports each line of standard output that is no message.
  const faults: Error[] = []
  client.onerror = (error) => faults.push(error)

  await expect.poll(() => call('tasks', { name }), WAIT).toContain('"ExitCode":3')
  await expect.poll(() => call('problems'), WAIT).toContain(`${name}_web`)
  expect(await call('logs', { stack: name })).toMatch(/<untrusted-.*with … …\nMODE is not set/s)
  expect(await call('logs', { stack: name, grep: 'with hunt' })).not.toContain('login')
  const fix = { name, File: toFile('MODE=test') }
  expect(await call('plan', fix)).toContain('"After":"MODE=…"')
  const progress: unknown[] = []
  const deployed = await call('deploy', fix, { onprogress: (each) => progress.push(each) })
  expect(deployed).toMatch(/^The text.*converged/s)
  expect(progress.length).toBeGreaterThan(2)
  expect(await call('tasks', { name })).toContain('"State":"running"')
  expect(await call('logs', { stack: name, tail: 'all' })).toContain('The answer was cut')
  expect(await call('logs', { stack: name, tail: 5 })).toContain('9000')
  expect(await call('usage')).toContain(`${name}_web`)
  expect(await call('protection')).toContain('"Production":false')
  expect(await call('timeline', { name })).toContain('"Kind":"deployment"')
  await call('deploy', { name, File: toFile('MODE=other') })
  expect(await call('rollback', { name })).toMatch(/^The text.*converged/s)
  expect(await admin(`service inspect ${name}_web`)).toMatch(/MODE=test.*PreviousSpec/s)

  const next = { ...fix, name: 'shop-pr-8', File: toFile('MODE=new'), Detach: true }
  expect(await call('deploy', next)).toMatch(/^ERROR/)
  expect(await call('deploy', { ...next, ExpiresSeconds: 600 })).toContain('shop-pr-8_web: created')
  expect(await call('stacks')).toContain('"LifetimeSeconds":600')

  const web = {
    image: IMAGE,
    command: ['/nope -p hunter2'],
    deploy: { restart_policy: { delay: '1s' } },
  }
  const broken = { name: 'shop-pr-9', File: JSON.stringify({ services: { web } }) }
  const answers = [
    await call('deploy', { ...broken, ExpiresSeconds: 600 }),
    await call('tasks', { name: broken.name }),
  ]
  for (const answer of answers) expect(answer).toContain('stat /nope …: no such file')
  await expect.poll(() => call('problems'), WAIT).toContain('/nope …')
  answers.push(await call('problems'), await call('logs', { stack: broken.name }))
  expect(answers.join()).not.toContain('hunter2')

  expect(await call('stacks')).not.toContain('"shop"')
  expect(await call('logs', { stack: 'shop' })).toMatch(/^ERROR/)
  expect(await call('deploy', { ...fix, name: 'shop' })).toMatch(/^ERROR.*may not change stack/s)
  expect(await call('rollback', { name: 'shop' })).toMatch(/^ERROR/)
  expect(await admin('service inspect shop_web')).not.toContain('MODE=test')
  const audit = await admin('audit')
  expect(audit).toMatch(/agent .* ok +POST \/stacks\/:name +shop-pr-7/)
  expect(audit).toMatch(/agent .* denied 403 +POST \/stacks\/:name +shop /)
  expect(faults).toEqual([])
})
