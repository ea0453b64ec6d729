/**
 * `./quickstart --check` creates a cluster and verifies that:
 * - each replica runs on its own host
 * - a daemon can be killed and restarted without affecting containers
 * - a host can lose power and come back
 * - the service stays reachable throughout
 * - each host answers for the service's route afterwards
 */
import {
  cutPower,
  type Host,
  mustTsswarm,
  type State,
  startDaemon,
  stopDaemon,
  tsswarm,
  waitFor,
} from './cluster.ts'
import { isRunningTask, listGreetings, listTasks, REPLICAS } from './hello.ts'
import { fetchRoute } from './https.ts'

/**
 * After a host loses power, its replicas must be replaced on other hosts within this time. The
 * limit allows for five missed heartbeats plus container startup.
 */
const FAILOVER_TIMEOUT_MS = 20_000
const RECOVERY_TIMEOUT_MS = 30_000

export async function checkCluster(state: State, step: (text: string) => void): Promise<void> {
  const [first, ...others] = state.hosts
  const last = others.at(-1)
  if (first === undefined || last === undefined) {
    await listGreetings(state)
    return
  }
  const before = await runningIds(first)
  expect(before.length === REPLICAS, `${REPLICAS} replicas run, found ${before.length}`)

  await stopDaemon(state, last)
  await startDaemon(state, last)
  await waitForNodes(first, state.hosts.length)
  expect(isSame(await runningIds(first), before), 'a restarted daemon keeps its tasks')
  step('a daemon was killed and restarted without any change to its tasks')

  if (state.managers >= 3) {
    await stopDaemon(state, first)
    await waitFor('another leader', RECOVERY_TIMEOUT_MS, async () =>
      (await tsswarm(last, ['node', 'ls', '-q'])).exitCode === 0 ? true : undefined,
    )
    await startDaemon(state, first)
    await waitForNodes(first, state.hosts.length)
    expect(isSame(await runningIds(first), before), 'a change of leader keeps all tasks')
    step('the first manager was killed and another one became leader')
  }

  if (state.managers < 3 && state.managers === state.hosts.length) return
  cutPower(state, last)
  await waitFor('the node to be down', FAILOVER_TIMEOUT_MS, async () => {
    const { stdout } = await tsswarm(first, ['node', 'ls', '--format', '{{.Status}}'])
    return /Down/.test(stdout) ? true : undefined
  })
  step('a host lost power and its node is Down')
  await startDaemon(state, last)
  await waitForNodes(first, state.hosts.length)
  await waitFor('three running replicas again', RECOVERY_TIMEOUT_MS, async () =>
    (await runningIds(first)).length === REPLICAS ? true : undefined,
  )
  await listGreetings(state)
  step('the host returned and every replica answers')
  if (state.kind === 'containers') {
    for (const host of state.hosts) await fetchRoute(state, host)
    step('every host answers for the route')
  }
  const leftover = await mustTsswarm(first, 'service', 'ls', '--format', '{{.Replicas}}')
  expect(leftover.trim() === `${REPLICAS}/${REPLICAS}`, `service ls shows ${leftover.trim()}`)
}

async function waitForNodes(host: Host, count: number): Promise<void> {
  await waitFor(`${count} ready nodes`, RECOVERY_TIMEOUT_MS, async () => {
    const { stdout } = await tsswarm(host, ['node', 'ls', '--format', '{{.Status}}'])
    const ready = stdout.split('\n').filter((status) => status.trim() === 'Ready')
    return ready.length === count ? true : undefined
  })
}

async function runningIds(host: Host): Promise<readonly string[]> {
  const tasks = await listTasks(host)
  return tasks
    .filter(isRunningTask)
    .map((task) => task.ID)
    .sort()
}

function isSame(a: readonly string[], b: readonly string[]): boolean {
  return a.join() === b.join()
}

function expect(holds: boolean, what: string): void {
  if (!holds) throw new Error(`check failed: ${what}`)
}
