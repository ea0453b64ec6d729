/** Tests that the tools remove no service, and hide short values as the manual says. */
import { expect, onTestFinished, test } from 'vitest'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { connectAgent } from '../../test/mcp-agent.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

async function start(file: string) {
  const swarm = await StackSwarm.start({ nodes: 1 })
  const agent = await connectAgent(swarm.cli.host, ['--full-rights', '--write'], {})
  onTestFinished(async () => {
    await agent.close()
    await swarm.close()
  })
  await swarm.deploy(file)
  return { swarm, agent }
}

test('a rollback removes no service', async () => {
  const { swarm, agent } = await start('services: { web: { image: a } }')
  await swarm.deploy('services: { web: { image: a }, db: { image: b } }')

  const answer = await agent.call('rollback', { name: 'shop', revision: 1, Detach: true })

  expect(answer).toMatch(/^ERROR .*would remove service shop_db/s)
  expect(swarm.view().services.size).toBe(2)
})

test('a short value is hidden after its name, and alone if the name suggests a secret', async () => {
  const { swarm, agent } = await start(
    'services: { web: { image: a, environment: { CODE: "48151", DB_PASS: abcd, N: "7" } } }',
  )
  const text = Buffer.from('code=48151 {"CODE": "48151"} N: 7, tried abcd 7 times with code=2\n')
  swarm.cli.backend.logs = async function* () {
    for (const { id } of swarm.view().tasks.list())
      yield { kind: 'line', nodeId: 'node1', taskId: id, line: { ...emptyLogLine, text } }
  }

  const logs = await agent.call('logs', { stack: 'shop' })

  expect(logs).not.toContain('48151')
  expect(logs).toContain('N: …, tried … 7 times with code=2')
})
