/** Watches simulated agents come back after they have lost their sessions. */
import { callApi } from '../../deploy/quickstart/api.ts'
import { type Host, sleep } from '../../deploy/quickstart/cluster.ts'
import { listNodes } from './loopback.ts'
import type { SimulatedAgents } from './simulated-agents.ts'

const WAIT_MS = 600_000
const POLL_MS = 500

type Watch = {
  readonly count: number
  readonly afterMs: number
  /** The result of `countLosses` before the fault. */
  readonly lostBefore: number
  readonly pollMs?: number
}

export function countLosses(agents: SimulatedAgents): number {
  return Object.values(agents.total().losses).reduce((all, each) => all + each, 0)
}

/**
 * Polls the node list after the benchmark has caused its fault. Returns once all agents have
 * reconnected, but not before `afterMs` milliseconds have passed.
 */
export async function watchLoss(
  managers: readonly Host[],
  agents: SimulatedAgents,
  { count, afterMs, lostBefore, pollMs = POLL_MS }: Watch,
): Promise<{ readonly backMs: number; readonly downMax: number; readonly looks: number }> {
  const from = performance.now()
  let backMs: number | undefined
  let wasCut = false
  let downMax = 0
  let looks = 0
  for (let passedMs = 0; passedMs < afterMs || backMs === undefined;) {
    await sleep(pollMs)
    passedMs = performance.now() - from
    const ready = agents.total().ready
    wasCut ||= countLosses(agents) > lostBefore
    if (wasCut && ready >= count) backMs ??= passedMs
    if (passedMs > WAIT_MS) throw new Error(`only ${ready} of ${count} agents came back`)
    const [asked] = managers
    const down = asked === undefined ? undefined : await countDown(asked).catch(() => undefined)
    if (down === undefined) continue
    looks += 1
    downMax = Math.max(downMax, down)
    const [seconds, lost] = [Math.round(passedMs / 1_000), countLosses(agents) - lostBefore]
    process.stdout.write(`${seconds} s: ${ready} with a session, ${down} down, ${lost} losses\n`)
  }
  return { backMs: backMs ?? 0, downMax, looks }
}

/**
 * Returns how many simulated nodes are marked down. The killed manager's node is not counted,
 * because it really is down.
 */
async function countDown(host: Host): Promise<number> {
  const { status } = await callApi({ socket: host.socket, path: '/_ping' })
  if (status !== 200) throw new Error('no answer')
  const nodes = await listNodes(host)
  if (nodes.length === 0) throw new Error('no answer')
  return nodes.filter(
    ({ Description, Status }) =>
      /^p\d+n\d+$/.test(Description?.Hostname ?? '') && Status?.State === 'down',
  ).length
}
