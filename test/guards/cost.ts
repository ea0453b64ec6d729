/**
 * Sends ever larger requests to the API of a manager, and runs its control loops and its search for
 * problems on the result. Reports those whose processor time grows much faster than their size, and
 * those in which one step blocks the thread.
 */

import { newSeededRandom } from '../../lib/random.ts'
import { ControlLoops } from '../../manager/control-loops.ts'
import { newLoops } from '../../manager/handlers.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { CALLS, forwardTo, NODES, newCallBackend, toUrl } from '../api-calls.ts'
import { ApiClient } from '../api-client.ts'
import { WALL_MS } from '../backend.ts'
import { network } from '../build.ts'
import { readCpuMs } from '../cpu-time.ts'
import { type Growth, listGrowths } from './growths.ts'

type Cost = { readonly totalMs: number; readonly stepMs: number; readonly isRefused: boolean }

const GROWTHS = listGrowths()
const SIZES = [10, 100, 1_000, 10_000]
const STEP_MS_MAX = 1_000
/** Ten times the size costs ten times as much in linear code, and a hundred times in quadratic code. */
const FACTOR_MAX = 40
/** A shorter time says more about the garbage collector than about the code. */
const NOISE_MS = 500
const ATTEMPTS = 3
/** `doctor` and the dashboard ask for these, which say what would happen to each volume. */
const READS = ['volumes', 'overview']

let backend = await newCallBackend()
const client = new ApiClient(forwardTo(() => backend))

/** Tries the growths whose operation and name begin with `start`, and describes the costly ones. */
export async function findCostly(
  start: string,
  sizes: readonly number[] = SIZES,
): Promise<readonly string[]> {
  const found: string[] = []
  for (const growth of GROWTHS) {
    const name = `${growth.operation} ${growth.name}`
    const fault = name.startsWith(start) && (await findFault(growth, [...sizes]))
    if (fault) found.push(`${name}: ${fault}`)
  }
  return found
}

async function findFault(growth: Growth, sizes: number[]): Promise<string | undefined> {
  const costs = new Map<number, Cost>()
  for (const size of sizes) {
    const cost = await measure(growth, size)
    costs.set(size, cost)
    // The limit lies between this size and the last one.
    if (cost.isRefused && costs.get(size / 10)?.isRefused === false && SIZES.includes(size))
      sizes.push(size / 5, size / 2)
    let fault = await judge(growth, size, cost)
    for (let attempt = 1; attempt < ATTEMPTS && fault && cost.stepMs < 2 * STEP_MS_MAX; attempt++)
      fault = await judge(growth, size, await measure(growth, size))
    if (fault !== undefined) return fault
  }
  return undefined
}

async function judge(
  growth: Growth,
  size: number,
  { totalMs, stepMs }: Cost,
): Promise<string | undefined> {
  if (stepMs > STEP_MS_MAX) return `one step takes ${Math.round(stepMs)} ms at size ${size}`
  const tenthMs = totalMs > NOISE_MS ? (await measure(growth, size / 10)).totalMs : totalMs
  if (totalMs <= FACTOR_MAX * tenthMs) return undefined
  return `size ${size} takes ${Math.round(totalMs)} ms, and a tenth of it ${Math.round(tenthMs)} ms`
}

async function measure({ operation, grow, query, prepare }: Growth, size: number): Promise<Cost> {
  const call = { ...CALLS[operation], ...(query !== undefined && { query }) }
  backend = await newCallBackend(call)
  backend.node = { ...backend.node, ...NODES[call.node ?? 'manager'] }
  backend.commit([
    {
      kind: 'create',
      table: 'networks',
      object: network({ id: 'ingress', spec: { ingress: true } }),
    },
  ])
  for (const [line, body] of prepare?.(size) ?? []) {
    const { status, text } = await client.askUnchecked(line, JSON.stringify(body), {})
    if (status >= 400) throw new Error(`${line}: ${text}`)
  }
  // The control loops run after the reply, one step at a time.
  let hasWritten = false
  backend.play = () => {
    hasWritten = true
  }
  const body = JSON.stringify(grow(size))
  const line = `${operation.split(' ')[0]} ${toUrl(operation, call, new Map())}`
  const startMs = readCpuMs()
  const { status } = await client.askUnchecked(line, body, call.headers ?? {})
  const steps = [readCpuMs() - startMs]
  const time = <T>(work: () => T): T => {
    const beforeMs = readCpuMs()
    const result = work()
    steps.push(readCpuMs() - beforeMs)
    return result
  }
  const loops = new ControlLoops(hasWritten ? newLoops() : [])
  const round = { now: 1_000, wallMs: WALL_MS, random: newSeededRandom(size) }
  // One step that blocks decides the result, and the next ones could take minutes.
  const hasBlocked = (): boolean => (steps.at(-1) ?? 0) > STEP_MS_MAX
  while (loops.isDue(round.now, WALL_MS) && !hasBlocked())
    time(() => {
      const run = loops.runNext({ ...round, view: backend.store.view() })
      backend.commit(run?.outcome.changes ?? [])
      loops.noteChanges(run?.outcome.changes ?? [], run?.name)
    })
  if (hasWritten && !hasBlocked()) time(() => backend.listProblems(ADMIN))
  for (const path of hasWritten && backend.store.view().volumes.size > 10 ? READS : []) {
    if (hasBlocked()) break
    const beforeMs = readCpuMs()
    await client.askUnchecked(`GET /tsswarm/v1/${path}`, undefined, {})
    steps.push(readCpuMs() - beforeMs)
  }
  return {
    totalMs: steps.reduce((a, b) => a + b),
    stepMs: steps.reduce((a, b) => Math.max(a, b)),
    isRefused: status >= 400,
  }
}
