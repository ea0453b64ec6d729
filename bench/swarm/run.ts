/**
 * Measures three managers with simulated agents that use all features. For each agent, the swarm has
 * 30 tasks, two services, an overlay network, and a route with a certificate. Every tenth agent adds
 * a mirrored volume. The nodes report their usage and requests, and a viewer follows the dashboard.
 *
 * The loss of a follower shows what an agent costs that reconnects. Then the leader is killed, and no
 * agent's node may be marked down.
 *
 * Options: `--agents N --steady SECONDS --after SECONDS`.
 */
import { readFileSync } from 'node:fs'
import { get } from 'node:http'
import { parseArgs } from 'node:util'
import { callApi } from '../../deploy/quickstart/api.ts'
import {
  cutPower,
  type Host,
  sleep,
  startDaemon,
  waitFor,
} from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { findLeader, newBenchFolder, startLoopback, stopLoopback } from '../cluster/loopback.ts'
import { countLosses, watchLoss } from '../cluster/lost-sessions.ts'
import { cpuTimeOf, residentMb } from '../cluster/processes.ts'
import { countRunning, createServices, drainManagers } from '../cluster/services.ts'
import { type SimulatedAgents, startAgents } from '../cluster/simulated-agents.ts'
import { printFigures } from '../report.ts'

const WAIT_MS = 900_000
const TASKS_EACH = 30
const POLL_MS = 2_000

/** Holds the CPU time of the managers' main threads, and the bytes that the agents have read. */
type Cost = { readonly mainMs: number; readonly bytes: number; readonly atMs: number }

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      agents: { type: 'string', default: '100' },
      steady: { type: 'string', default: '20' },
      after: { type: 'string', default: '30' },
    },
  })
  const count = Number(values.agents)
  await using cleanup = new AsyncDisposableStack()
  const state = cleanup.adopt(await startLoopback(newBenchFolder('swarm'), 3), stopLoopback)
  await drainManagers(state)
  const options = { agents: count, processes: 2, roundMs: 500, waitMs: WAIT_MS, nice: 0 }
  const agents = await startAgents(state, { ...options, isComplete: true })
  cleanup.defer(agents.stop)
  const findRoles = async (): Promise<readonly [Host, Host, Host]> => {
    const leader = await waitFor('a leader', WAIT_MS, () =>
      findLeader(state, defined(state.hosts[0], 'there are managers')),
    )
    const [first, second] = state.hosts.filter((host) => host !== leader)
    return [leader, defined(first, 'a follower'), defined(second, 'another follower')]
  }
  const deployFrom = performance.now()
  await deploy((await findRoles())[0], count)
  const deployMs = performance.now() - deployFrom

  const [leader, viewed, victim] = await findRoles()
  const viewer = get(
    { socketPath: viewed.socket, path: '/tsswarm/v1/overview?follow=1' },
    (reply) => reply.on('error', () => undefined).resume(),
  ).on('error', () => undefined)
  cleanup.defer(() => void viewer.destroy())
  // The nodes report their usage every 10 s, so the first reports are over after this.
  await sleep(10_000)
  const readCost = (): Cost => ({
    mainMs: sum([leader, viewed].map(({ pid }) => cpuTimeOf(pid).mainMs)),
    bytes: sum(agents.pids.map(readBytes)),
    atMs: performance.now(),
  })
  const [begin, cpuBefore] = [readCost(), state.hosts.map(({ pid }) => cpuTimeOf(pid).allMs)]
  await sleep(Number(values.steady) * 1_000)
  const steady = readCost()
  const cores = state.hosts.map(
    ({ pid }, at) => (cpuTimeOf(pid).allMs - (cpuBefore[at] ?? 0)) / (steady.atMs - begin.atMs),
  )
  printFigures(`${count} agents, ${count * TASKS_EACH} tasks and ${count} routes`, [
    { name: 'routers', unit: '', samples: [agents.total().routers] },
    { name: 'until all tasks and certificates exist', unit: 's', samples: [deployMs / 1_000] },
    { name: 'CPU of a manager', unit: '% of a core', samples: cores.map((each) => 100 * each) },
    {
      name: 'the same for each agent',
      unit: 'ms/s',
      samples: cores.map((each) => (1_000 * each) / count),
    },
    {
      name: 'memory of a manager',
      unit: 'MB',
      samples: state.hosts.map(({ pid }) => residentMb(pid)),
    },
  ])

  const lostBefore = countLosses(agents)
  cutPower(state, victim)
  await untilBack(agents, count, lostBefore)
  const [after, moved] = [readCost(), countLosses(agents) - lostBefore]
  const share = (after.atMs - steady.atMs) / (steady.atMs - begin.atMs)
  const each = (key: 'mainMs' | 'bytes'): number =>
    (after[key] - steady[key] - share * (steady[key] - begin[key])) / moved
  printFigures('a follower was killed', [
    { name: 'agents that reconnect', unit: '', samples: [moved] },
    { name: 'bytes for each', unit: 'kB', samples: [each('bytes') / 1_000] },
    { name: "the managers' main threads for each", unit: 'ms', samples: [each('mainMs')] },
  ])

  await startDaemon(state, victim)
  await waitFor('the follower', WAIT_MS, () => findLeader(state, victim).catch(() => undefined))
  await sleep(10_000)
  const [next, ...others] = await findRoles()
  const watch = { count, lostBefore: countLosses(agents), pollMs: POLL_MS }
  cutPower(state, next)
  const loss = await watchLoss(others, agents, { ...watch, afterMs: Number(values.after) * 1_000 })
  printFigures('the leader was killed; must: none down', [
    { name: 'all agents have a session again', unit: 's', samples: [loss.backMs / 1_000] },
    { name: 'most simulated nodes down at any look', unit: '', samples: [loss.downMax] },
    { name: 'tasks replaced', unit: '', samples: [agents.total().started - countTasks(count)] },
  ])
  if (loss.downMax > 0) process.exitCode = 1
}

function countVolumes(agents: number): number {
  return Math.ceil(agents / 10)
}

function countTasks(agents: number): number {
  return agents * TASKS_EACH + countVolumes(agents)
}

async function deploy(leader: Host, count: number): Promise<void> {
  const post = async (path: string, body: object): Promise<void> => {
    const answer = await callApi({ socket: leader.socket, method: 'POST', path, body })
    if (answer.status >= 300) throw new Error(`${path}: ${JSON.stringify(answer.body)}`)
  }
  const volumes = countVolumes(count)
  for (let at = 0; at < count; at++)
    await post('/networks/create', { Name: `net${at}`, Driver: 'overlay' })
  for (let at = 0; at < volumes; at++)
    await post(`/tsswarm/v1/volumes/data${at}/set`, { Mirrors: 1, Size: 2 ** 30 })
  await createServices(leader, { tasks: volumes, services: volumes }, 'db', (at) => ({
    Networks: [{ Target: `net${at}` }],
    Mounts: [{ Type: 'volume', Source: `data${at}`, Target: '/data' }],
  }))
  await createServices(leader, { tasks: count * TASKS_EACH, services: 2 * count }, 's', (at) => ({
    Networks: [{ Target: `net${at >> 1}` }],
    Labels: at % 2 === 0 ? { 'tsswarm.route': `s${at}.bench.test:80` } : {},
  }))
  await waitFor('all tasks and certificates', WAIT_MS, async () => {
    await sleep(POLL_MS)
    const { body } = await callApi({ socket: leader.socket, path: '/tsswarm/v1/certificates' })
    const issued = Array.isArray(body) ? body.filter(({ ExpiresAt }) => ExpiresAt).length : 0
    const running = await countRunning(leader)
    process.stdout.write(`${running} tasks run, and ${issued} certificates exist\n`)
    return (running >= countTasks(count) && issued >= count) || undefined
  })
}

async function untilBack(agents: SimulatedAgents, count: number, lost: number): Promise<void> {
  await waitFor(
    'the sessions',
    WAIT_MS,
    async () => (countLosses(agents) > lost && agents.total().ready >= count) || undefined,
  )
  // The first assignments follow the start of a session.
  await sleep(1_000)
}

function readBytes(pid: number): number {
  return Number(/^rchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1])
}

function sum(values: readonly number[]): number {
  return values.reduce((all, each) => all + each, 0)
}
