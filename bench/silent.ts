/**
 * Cuts the link of one of three nodes, while a client calls a published port on another node. It
 * measures how long new calls fail, and how soon the node gets calls again after its return.
 *
 * The benchmark needs root on Linux. Option: `--rounds N`.
 */
import { parseArgs } from 'node:util'
import { sleep, usesContainers } from '../deploy/quickstart/cluster.ts'
import { type Cluster, openCluster } from '../test/e2e/cluster.ts'
import { listAnswering, PORT, publishWeb } from '../test/e2e/skipped-nodes.ts'
import { findWebFailure } from '../test/e2e/web-load.ts'
import { printFigures } from './report.ts'

const CLUSTER = 5
const HOSTS = 3
/** The cut ends before the managers mark the node as down. */
const CUT_MS = 6_000
const CALL_EVERY_MS = 20
/** A call fails before TCP repeats its first packet, which could then reach another task. */
const CALL_TIMEOUT_MS = 900
/** The pause that lets the node's heartbeats resume before the next cut. */
const SETTLE_MS = 10_000
const MUST_SKIP_MS = 2_000
const MUST_RETURN_MS = 5_000

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: 'string', default: '5' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: HOSTS, managers: 1 })
  try {
    await publishWeb(cluster)
    const rounds: Measured[] = []
    for (let round = 0; round < Number(values.rounds); round++) {
      if (round > 0) await sleep(SETTLE_MS)
      rounds.push(await measure(cluster))
    }
    const harmMs = rounds.map((round) => round.harmMs)
    const backMs = rounds.map((round) => round.backMs)
    printFigures('a node is silent for a while', [
      { name: 'new calls fail for', unit: 'ms', samples: harmMs, reference: MUST_SKIP_MS },
      { name: 'used again after', unit: 'ms', samples: backMs, reference: MUST_RETURN_MS },
    ])
    if (Math.max(...harmMs) > MUST_SKIP_MS || Math.max(...backMs) > MUST_RETURN_MS)
      process.exitCode = 1
  } finally {
    cluster.close()
  }
}

type Measured = { readonly harmMs: number; readonly backMs: number }

async function measure(cluster: Cluster): Promise<Measured> {
  const [asked, silent] = [cluster.host(1), cluster.host(HOSTS)]
  const calls: Promise<number>[] = []
  cluster.setLink(silent, false)
  const cutMs = performance.now()
  while (performance.now() - cutMs < CUT_MS) {
    const afterMs = performance.now() - cutMs
    const call = findWebFailure(asked.address, PORT, CALL_TIMEOUT_MS)
    calls.push(call.then((failure) => (failure === undefined ? 0 : afterMs)))
    await sleep(CALL_EVERY_MS)
  }
  const harmMs = Math.max(...(await Promise.all(calls)))
  cluster.setLink(silent, true)
  const returnedMs = performance.now()
  await listAnswering(asked, HOSTS)
  return { harmMs, backMs: performance.now() - returnedMs }
}
