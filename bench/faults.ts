/**
 * Plants twenty faults in a healthy swarm, one at a time. It measures the time until the fault is the
 * first entry in the dashboard, and until its notification arrives. Then it follows the printed fix.
 * It fails if a fault takes more than 30 s, or causes a second entry or a second message.
 *
 * The benchmark needs root on Linux. The arguments can name single faults.
 */
import { usesContainers } from '../deploy/quickstart/cluster.ts'
import { defined } from '../lib/assert.ts'
import { type Fault, FaultySwarm, HOST_FAULTS, SERVICE_FAULTS } from '../test/e2e/planted-faults.ts'
import { formatNumber, formatTable } from './report.ts'

const CLUSTER = 6
const MUST_S = 30

export async function run(args: readonly string[]): Promise<void> {
  if (!usesContainers) throw new Error('containers need root on Linux')
  const all = [...SERVICE_FAULTS, ...HOST_FAULTS]
  const unknown = args.find((word) => !all.some((name) => name === word))
  if (unknown !== undefined) throw new Error(`${unknown} is not one of: ${all.join(', ')}`)
  const rows = [['fault', 'first in the list', 'notified']]
  const swarm = await FaultySwarm.open(CLUSTER)
  try {
    for (const name of all.filter((each) => args.length === 0 || args.includes(each))) {
      process.stderr.write(`planting ${name}\n`)
      const seconds = await measure(swarm, swarm.faults[name])
      if (Math.max(...seconds) > MUST_S) process.exitCode = 1
      rows.push([name, ...seconds.map(formatNumber)])
    }
  } finally {
    swarm.close()
    process.stdout.write(formatTable(`seconds after the fault (must: ${MUST_S})`, rows, [0]))
  }
}

async function measure({ observer }: FaultySwarm, fault: Fault): Promise<readonly number[]> {
  const startMs = performance.now()
  const readSeconds = (): number => (performance.now() - startMs) / 1_000
  await fault.plant()
  const entries = await observer.untilListed([fault.pattern])
  const listed = readSeconds()
  await observer.expectOneMessageEach(entries)
  const notified = readSeconds()
  await fault.repair(defined(entries[0], 'the pattern has an entry'))
  await observer.untilListed([])
  await observer.expectOneMessageEach([])
  return [listed, notified]
}
