/**
 * Measures how long writes are interrupted when a cluster of three managers loses its leader. The
 * benchmark writes through a follower. It measures the time from the loss until a newly sent write
 * is acknowledged. At the end, all acknowledged writes must exist. There are three scenarios:
 * - The leader's daemon is killed.
 * - The leader's host is cut off from the network (needs root on Linux).
 * - The leader's main thread is blocked for 20 s (needs root on Linux).
 *
 * Three etcd members take turns with the managers. Their leader is killed in the first scenario. In
 * the other two, it is stopped with SIGSTOP, so that it falls silent with its connections open.
 *
 * Options: `--kills N --cuts N --stalls N --nice=-10`. With `--idle N`, another process holds N idle
 * connections to the control port and the Raft port of each manager (needs root on Linux).
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { callApi } from '../deploy/quickstart/api.ts'
import {
  type Host,
  newState,
  removeAll,
  type State,
  sleep,
  startDaemon,
  stopDaemon,
  usesContainers,
  waitFor,
} from '../deploy/quickstart/cluster.ts'
import { setLink } from '../deploy/quickstart/hosts.ts'
import { kill } from '../deploy/quickstart/processes.ts'
import { defined } from '../lib/assert.ts'
import { formatIdleCommand } from '../test/e2e/idle-sockets.ts'
import { firstLine } from '../test/e2e/namespaces.ts'
import { putKey, startEtcd } from './cluster/etcd.ts'
import {
  findLeader,
  form,
  listNodes,
  newBenchFolder,
  startLoopback,
  stopLoopback,
} from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { type Figure, medianOf, printFigures } from './report.ts'

const MANAGERS = 3
const WRITE_EVERY_MS = 20
const STALL_MS = 20_000
const WAIT_MS = 30_000
/** The pause that lets the cluster recover before the benchmark takes the leader down again. */
const SETTLE_MS = 2_000
const IDLE_PORTS = [2_377, 7_946]

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      kills: { type: 'string', default: '10' },
      cuts: { type: 'string', default: '5' },
      stalls: { type: 'string', default: '1' },
      idle: { type: 'string', default: '0' },
      nice: { type: 'string', default: '0' },
    },
  })
  const nice = Number(values.nice)
  const idleCount = Number(values.idle)
  if (idleCount > 0 && !usesContainers) throw new Error('--idle needs root on Linux')
  const folder = newBenchFolder('failover')
  const place = { folder, net: { prefix: 'tsbf', number: 93 } }
  const state = usesContainers
    ? newState(place, {
        hosts: MANAGERS,
        managers: MANAGERS,
        environment: { TSSWARM_DEBUG_STALL_MS: String(STALL_MS) },
      })
    : await startLoopback(folder, MANAGERS)
  let idle: ChildProcess | undefined
  try {
    if (usesContainers) {
      await Promise.all(state.hosts.map((host) => startDaemon(state, host)))
      await form(state)
    }
    if (idleCount > 0) {
      const addresses = state.hosts.map(({ address }) => address)
      const [program, ...rest] = formatIdleCommand(addresses, IDLE_PORTS, idleCount)
      idle = spawn(program, rest, { stdio: ['ignore', 'pipe', 'inherit'] })
      await firstLine(idle)
    }
    raisePriority(nice, [process.pid])
    const acknowledged: string[] = []
    const losses: readonly Loss[] = [
      {
        name: 'daemon killed',
        rounds: Number(values.kills),
        etcdSignal: 'SIGKILL',
        lose: stopDaemon,
        restore: startDaemon,
      },
      {
        name: 'host cut off',
        rounds: usesContainers ? Number(values.cuts) : 0,
        etcdSignal: 'SIGSTOP',
        lose: async (_, host) => setLink(place.net, host.name, false),
        restore: async (_, host) => setLink(place.net, host.name, true),
      },
      {
        name: 'main thread stalled',
        rounds: usesContainers ? Number(values.stalls) : 0,
        etcdSignal: 'SIGSTOP',
        lose: async (_, host) => kill(host.pid, 'SIGUSR2'),
        restore: () => sleep(STALL_MS),
      },
    ]
    const figures: Figure[] = []
    for (const loss of losses.filter(({ rounds }) => rounds > 0)) {
      const [samples, references]: [number[], number[]] = [[], []]
      for (let round = 0; round < loss.rounds; round++) {
        samples.push(await measure(loss, { state, acknowledged, nice }))
        references.push(...(await measureEtcd(folder, loss.etcdSignal)))
      }
      const reference = references.length === 0 ? undefined : medianOf(references)
      figures.push({ name: loss.name, unit: 'ms', samples, reference })
    }
    const missing = await countMissing(state, acknowledged)
    printFigures(
      'from the loss of the leader to the next write, with etcd as the reference',
      figures,
    )
    process.stdout.write(`${acknowledged.length} writes acknowledged, ${missing} missing\n`)
    if (!usesContainers) process.stdout.write('skipped cuts and stalls: they need root on Linux\n')
    if (missing > 0) process.exitCode = 1
  } finally {
    idle?.kill('SIGKILL')
    if (usesContainers) removeAll(place)
    else stopLoopback(state)
  }
}

type Loss = {
  readonly name: string
  readonly rounds: number
  readonly etcdSignal: NodeJS.Signals
  readonly lose: (state: State, host: Host) => Promise<void>
  readonly restore: (state: State, host: Host) => Promise<void>
}

type Rounds = { readonly state: State; readonly acknowledged: string[]; readonly nice: number }

async function measure(loss: Loss, { state, acknowledged, nice }: Rounds): Promise<number> {
  raisePriority(
    nice,
    state.hosts.map((host) => host.pid),
  )
  const leader = await waitFor('all managers', WAIT_MS, () => findSettledLeader(state))
  await sleep(SETTLE_MS)
  const asked = state.hosts[(state.hosts.indexOf(leader) + 1) % state.hosts.length] ?? leader
  const prefix = `write${acknowledged.length}`
  const writer = new Writer(async (number) => {
    const body = { Name: `${prefix}-${number}`, Labels: {}, Data: 'eA==' }
    const { socket } = asked
    const { status } = await callApi({ socket, method: 'POST', path: '/configs/create', body })
    if (status === 201) acknowledged.push(body.Name)
    return status === 201
  })
  await writer.untilWritten(performance.now())
  const lostMs = performance.now()
  await loss.lose(state, leader)
  const writtenMs = await writer.untilWritten(lostMs)
  await writer.stop()
  await loss.restore(state, leader)
  return writtenMs - lostMs
}

/** Signals the leader of a new etcd cluster. Returns one sample, or none if etcd is not installed. */
async function measureEtcd(folder: string, signal: NodeJS.Signals): Promise<readonly number[]> {
  const etcd = await startEtcd(mkdtempSync(join(folder, 'etcd-')), MANAGERS)
  if (etcd === undefined) return []
  let writer: Writer | undefined
  try {
    await sleep(SETTLE_MS)
    const leader = etcd.ports.indexOf(await etcd.findLeader())
    const asked = defined(etcd.ports[(leader + 1) % MANAGERS], 'a follower')
    writer = new Writer((number) => putKey(asked, String(number)))
    await writer.untilWritten(performance.now())
    const lostMs = performance.now()
    kill(defined(etcd.pids[leader], 'the leader'), signal)
    return [(await writer.untilWritten(lostMs)) - lostMs]
  } finally {
    etcd.stop()
    await writer?.stop()
  }
}

/** Returns the leader, or undefined if any manager is unreachable. */
async function findSettledLeader(state: State): Promise<Host | undefined> {
  for (const host of state.hosts) {
    const nodes = await listNodes(host).catch(() => [])
    const reachable = nodes.filter((node) => node.ManagerStatus?.Reachability === 'reachable')
    if (reachable.length < state.managers) return undefined
  }
  const [first] = state.hosts
  return first === undefined ? undefined : findLeader(state, first)
}

/** Sends writes at a constant rate, even if earlier writes have not been answered. */
class Writer {
  readonly #send: (number: number) => Promise<boolean>
  #timer: NodeJS.Timeout
  #pending = new Set<Promise<void>>()
  #count = 0
  #onWritten: (sentMs: number, doneMs: number) => void = () => undefined

  /** `send` makes one write, and returns whether it was acknowledged. */
  constructor(send: (number: number) => Promise<boolean>) {
    this.#send = send
    this.#timer = setInterval(() => this.#write(), WRITE_EVERY_MS)
  }

  /**
   * Waits until a write that was sent at or after `fromMs` is acknowledged. Returns the time of the
   * acknowledgement.
   */
  untilWritten(fromMs: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error('no write succeeds any more')), WAIT_MS)
      this.#onWritten = (sentMs, doneMs) => {
        if (sentMs < fromMs) return
        clearTimeout(timer)
        resolve(doneMs)
      }
    })
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#pending)
  }

  #write(): void {
    const sentMs = performance.now()
    const writing = this.#send(this.#count++)
      .then((isWritten) => {
        if (isWritten) this.#onWritten(sentMs, performance.now())
      })
      // Writes that fail while there is no leader are expected, and are ignored.
      .catch(() => undefined)
      .finally(() => this.#pending.delete(writing))
    this.#pending.add(writing)
  }
}

async function countMissing(state: State, acknowledged: readonly string[]): Promise<number> {
  const [first] = state.hosts
  if (first === undefined) return acknowledged.length
  await waitFor('all managers', WAIT_MS, () => findSettledLeader(state))
  const { body } = await callApi({ socket: first.socket, path: '/configs' })
  const configs: readonly { readonly Spec?: { readonly Name?: string } }[] = Array.isArray(body)
    ? body
    : []
  const names = new Set(configs.map((config) => config.Spec?.Name))
  return acknowledged.filter((name) => !names.has(name)).length
}
