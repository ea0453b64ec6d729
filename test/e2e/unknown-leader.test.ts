/**
 * Tests a manager that was down while other managers joined. It refuses their Raft IDs until a
 * manager that it knows, or one that the operator names, confirms them.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { messageOf } from '../../lib/errors.ts'
import { type Cluster, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 90_000
let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(49, { hosts: 5, managers: 3, runtime: 'process' })
})

afterAll(() => cluster.close())

/** Waits until `asked` answers from the current state, and lists `host` as a reachable manager. */
function untilManager(asked: Host, { name }: Host): Promise<unknown> {
  return waitFor(`${name} to be a manager`, WAIT_MS, async () => {
    const nodes = await cluster.listNodes(asked).catch(() => [])
    return nodes.find(({ hostname }) => hostname === name)?.isReachable || undefined
  })
}

async function promote(asked: Host, hosts: readonly Host[]): Promise<void> {
  for (const host of hosts) {
    await cluster.updateNode(asked, (await cluster.nodeOf(asked, host)).id, { Role: 'manager' })
    await untilManager(host, host)
  }
}

test('after all other managers were replaced, a manager needs the address of a new one', async () => {
  const [away, asked] = [cluster.host(3), cluster.host(4)]
  await cluster.end(away, 'SIGTERM')
  await promote(cluster.host(1), [asked, cluster.host(5)])
  for (const host of [cluster.host(1), cluster.host(2)]) {
    const { id } = await cluster.nodeOf(asked, host)
    await waitFor(`the demotion of ${host.name}`, WAIT_MS, () =>
      cluster.updateNode(asked, id, { Role: 'worker' }).then(
        () => true,
        () => undefined,
      ),
    )
    await cluster.untilLogged(host, 'this node is no longer a manager')
  }
  const skipped = cluster.readLog(away).length

  await cluster.start(away)
  await cluster.untilLogged(away, 'tsswarm swarm reconnect', skipped)
  // Raft has its own thread, so it can log that before the manager takes requests.
  const ask = (): Promise<string> => cluster.listNodes(away).then(() => 'it answered', messageOf)
  const answer = await waitFor(`the manager of ${away.name} to start`, WAIT_MS, async () => {
    const text = await ask()
    return text.includes('Manager is being prepared') ? undefined : text
  })
  expect(answer).toContain('leader')
  await mustTsswarm(away, 'swarm', 'reconnect', asked.address)

  await untilManager(away, away)
})

test('a manager follows a leader that joined while it was down, once a known one confirms it', async () => {
  const away = cluster.host(3)
  const newcomers = [cluster.host(1), cluster.host(2)]
  await cluster.end(away, 'SIGTERM')
  await promote(cluster.host(4), newcomers)
  await waitFor('a new manager to lead', WAIT_MS, async () => {
    const leader = await cluster.leader()
    if (newcomers.includes(leader)) return true
    // Three of the five managers remain, so they elect a leader among themselves.
    await cluster.end(leader, 'SIGKILL')
    await cluster.leader()
    await cluster.start(leader)
    await untilManager(leader, leader)
    return undefined
  })

  await cluster.start(away)

  await untilManager(away, away)
})
