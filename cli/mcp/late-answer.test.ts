/** Tests that each tool answers before the official client gives up. The timers are fake. */
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { toChange } from '../../manager/verification/requests.ts'
import { emptyRouteTrouble } from '../../proto/gen/verification.ts'
import { TestBackend } from '../../test/backend.ts'
import { cluster, node } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { connectAgent } from '../../test/mcp-agent.ts'
import { KnownSecrets } from './known-secrets.ts'

async function open() {
  const swarm = await CliSwarm.start(
    new TestBackend({
      clusters: [cluster({ clusterVersion: CLUSTER_VERSION })],
      nodes: [node({ id: 'node1', description: { version: CLUSTER_VERSION } })],
    }),
  )
  // The swarm's own clock must not reach the managers' deadline.
  swarm.backend.stepsMax = 3
  const agent = await connectAgent(swarm.host, ['--full-rights', '--write'], {
    isClockStopped: true,
  })
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(async () => {
    vi.useRealTimers()
    await agent.close()
    await swarm.close()
  })
  return { agent, backend: swarm.backend }
}

/** No node starts its task within the test. */
function shop(image: string): object {
  const deploy = { placement: { constraints: ['node.hostname==later'] } }
  return { name: 'shop', File: JSON.stringify({ services: { web: { image, deploy } } }) }
}

/** Lets the client's whole minute pass, with time for the answer to arrive after each second. */
async function outwait(call: Promise<string>): Promise<string> {
  const answer = call.catch(String)
  for (let second = 0; second <= 60; second++) {
    await vi.advanceTimersByTimeAsync(1_000)
    await setImmediate()
  }
  return answer
}

test.each(['deploy', 'rollback'])('%s answers while a task starts slowly', async (tool) => {
  const { agent } = await open()
  for (const image of ['app:1', 'app:2'])
    await agent.call('deploy', { ...shop(image), Detach: true })
  const stored = Promise.withResolvers<unknown>()
  const input = tool === 'deploy' ? shop('app:3') : { name: 'shop', revision: 1 }
  const call = agent.call(tool, input, {
    onprogress: ({ message }) => /^shop_web: /m.test(message ?? '') && stored.resolve(0),
  })
  await Promise.race([stored.promise, call])

  expect(await outwait(call)).toMatch(
    /^The text.*revision 3.*<\/untrusted-[\w-]+>\nThe tool \w+ has not finished within 50 s. The change is stored.* Call stack /s,
  )
  expect(await agent.call('stack', { name: 'shop' })).toContain('"Result":"unfinished"')
})

test('a deployment that has failed says so while its rollback still runs', async () => {
  const { agent, backend } = await open()
  await agent.call('deploy', { ...shop('app:1'), Detach: true })
  const File = JSON.stringify({ services: { web: { image: 'app:2' } } })
  const call = agent.call('deploy', { name: 'shop', File })
  const findOpen = () =>
    [...backend.store.view().stacks.list()].find(({ revision }) => revision === 2)
  while (findOpen() === undefined) await setImmediate()
  const subject = defined(findOpen(), 'the revision is stored')
  const verification = defined(subject.verification, 'it is watched')
  const troubles = [{ ...emptyRouteTrouble, route: 'shop.test', symptom: 'no luck' }]
  backend.commit([toChange({ ...subject, verification: { ...verification, troubles } })])
  backend.play()

  expect(await outwait(call)).toMatch(/^ERROR .*no luck.*whether its rollback has ended/s)
})

test('a deployment that is late before it sends its change never sends it', async () => {
  const { agent } = await open()
  const [asked, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const learn = vi.spyOn(KnownSecrets.prototype, 'learn').mockImplementationOnce(() => {
    asked.resolve()
    return released.promise
  })
  onTestFinished(() => learn.mockRestore())
  const call = agent.call('deploy', shop('app:1'))
  await asked.promise

  expect(await outwait(call)).toMatch(/^ERROR .*Nothing has changed. Call problems/s)
  released.resolve()
  // This deployment takes the same steps, so the late one has had its turn afterwards.
  await agent.call('deploy', { ...shop('app:1'), name: 'next', Detach: true })
  expect(await agent.call('stacks')).not.toContain('"shop"')
})
