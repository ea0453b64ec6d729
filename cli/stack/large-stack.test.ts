/**
 * Tests that a large stack is planned and deployed quickly, and that nothing restarts
 * unnecessarily.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { CliSwarm } from '../../test/cli-world.ts'

const CPU_MAX_MS = 1_000

test('a stack of 100 services, 20 networks and 50 configs takes less than a second', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'stack-large-'))
  const swarm = await CliSwarm.start()
  const numbers = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at)
  const services = numbers(100).map((at) => [
    `s${at}`,
    {
      image: `app:${at}`,
      environment: Object.fromEntries(numbers(20).map((each) => [`V${each}`, `${at}`])),
      networks: [`n${at % 20}`],
      configs: [`c${at % 50}`],
      depends_on: at < 10 ? [] : [`s${at % 10}`],
      healthcheck: { test: 'true' },
    },
  ])
  const file = {
    services: Object.fromEntries(services),
    networks: Object.fromEntries(numbers(20).map((at) => [`n${at}`, {}])),
    configs: Object.fromEntries(numbers(50).map((at) => [`c${at}`, { content: `config ${at}` }])),
  }
  writeFileSync(join(folder, 'compose.yaml'), stringify(file))
  const options = ['--resolve-image', 'never', '--file', join(folder, 'compose.yaml'), 'shop']
  // The CLI and the manager run in this process. The test limits their CPU time rather than elapsed
  // time, because the test machine may be busy.
  const measure = async (...command: readonly string[]): Promise<string> => {
    const start = process.cpuUsage()
    const { out } = await swarm.run('stack', ...command, ...options)
    const { user, system } = process.cpuUsage(start)
    expect((user + system) / 1_000).toBeLessThan(CPU_MAX_MS)
    return out
  }
  try {
    const first = await swarm.run('stack', 'deploy', '--detach', ...options)
    const tasks = [...swarm.backend.store.view().tasks.list()]
    expect([first.code, tasks.length]).toEqual([0, 100])

    expect(await measure('plan')).toBe('stack shop: no changes\n')
    expect(await measure('deploy')).toContain('nothing has changed, revision 1')
    expect([...swarm.backend.store.view().tasks.list()]).toEqual(tasks)
  } finally {
    await swarm.close()
    rmSync(folder, { recursive: true })
  }
})
