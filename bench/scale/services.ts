/**
 * The `scale` benchmark's case of many services. Each has a virtual IP on one network, and one task
 * that no node can take. The allocator and the scheduler therefore work, but no container starts.
 */
import {
  IMAGE,
  mustTsswarm,
  sleep,
  startDaemon,
  stopDaemon,
  waitFor,
} from '../../deploy/quickstart/cluster.ts'
import { member } from '../../test/api-client.ts'
import { type Case, call, checkCount, type Trial, WAIT_MS } from './trial.ts'

const CLIENTS = 16
const IDLE_MS = 5_000

export const services: Case = { size: 10_000, unit: 'services', run }

async function run({ state, host, size, step }: Trial): Promise<void> {
  const forEach = async (work: (name: string) => Promise<unknown>): Promise<void> => {
    let next = 0
    const client = async (): Promise<void> => {
      while (next < size) await work(`s${next++}`)
    }
    await Promise.all(Array.from({ length: CLIENTS }, client))
  }
  const countRows = async (...args: readonly string[]): Promise<number> =>
    (await mustTsswarm(host, ...args)).trim().split('\n').length - 1
  const untilPending = (count: number, version: number): Promise<unknown> =>
    waitFor(`${count} pending tasks`, WAIT_MS, async () => {
      const tasks = await call(host, 'GET', '/tasks')
      const pending = (Array.isArray(tasks) ? tasks : []).filter(
        (task) =>
          member(task, 'Status.State') === 'pending' &&
          member(task, 'Spec.ContainerSpec.Env.0') === `VERSION=${version}`,
      )
      if (pending.length === count) return true
      // Each listing costs CPU time, so they are kept rare.
      await sleep(size / 5)
      return undefined
    })
  await mustTsswarm(host, 'network', 'create', '--subnet', '10.64.0.0/16', 'wide')

  await step('create all', async () => {
    await forEach((name) => call(host, 'POST', '/services/create', newSpec(name, 1)))
    await untilPending(size, 1)
  })
  await step('service ls', async () =>
    checkCount('services', await countRows('service', 'ls'), size),
  )
  await step('service ps of one', async () =>
    checkCount('tasks', await countRows('service', 'ps', 's0'), 1),
  )
  await step('service ps of all', async () => {
    const names = Array.from({ length: size }, (_, at) => `s${at}`)
    checkCount('tasks', await countRows('service', 'ps', ...names), size)
  })
  await step('update all', async () => {
    await forEach(async (name) => {
      const version = member(await call(host, 'GET', `/services/${name}`), 'Version.Index')
      await call(host, 'POST', `/services/${name}/update?version=${version}`, newSpec(name, 2))
    })
    await untilPending(size, 2)
  })
  await step('idle for 5 s', () => sleep(IDLE_MS))
  await step('restart', async () => {
    await stopDaemon(state, host)
    await startDaemon(state, host)
    await waitFor('the manager', WAIT_MS, () => call(host, 'GET', '/swarm').catch(() => undefined))
    await untilPending(size, 2)
  })
  await step('remove all', async () => {
    await forEach((name) => call(host, 'DELETE', `/services/${name}`))
    await untilPending(0, 2)
  })
}

function newSpec(name: string, version: number): object {
  return {
    Name: name,
    TaskTemplate: {
      ContainerSpec: { Image: IMAGE, Env: [`VERSION=${version}`] },
      Placement: { Constraints: ['node.hostname==absent'] },
      Networks: [{ Target: 'wide' }],
    },
    Mode: { Replicated: { Replicas: 1 } },
  }
}
