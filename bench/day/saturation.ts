/**
 * The containers of `bench/day.ts --production --saturate`, and the requirements that they add. They
 * are standalone containers, so a drain leaves them running, and a reboot starts them again.
 */
import { availableParallelism } from 'node:os'
import { sleep } from '../../deploy/quickstart/cluster.ts'
import { MIB } from '../../lib/amount.ts'
import { readText } from '../../lib/io/read-text.ts'
import { asJson, asList } from '../../test/e2e/cluster.ts'
import { NODES, type Site } from './site.ts'
import { checkRows, type Day } from './steps.ts'
import { TABLES } from './tally.ts'

/** A cgroup around each host keeps its containers from the rest of this machine's memory. */
export const HOST_BYTES: number = 2_048 * MIB

const forever = (command: string): string => `while :; do ${command}; done`
const LOADS: Readonly<Record<string, string>> = {
  cpu: `for each in $(seq ${8 * availableParallelism()}); do ${forever(':')} & done; wait`,
  // The buffer is larger than the host, so it grows until the kernel kills the process.
  memory: forever(`dd if=/dev/zero of=/dev/null bs=${(2 * HOST_BYTES) / MIB}M count=1`),
  disk: forever('dd if=/dev/zero of=/tmp/load bs=1M count=256 conv=notrunc,fsync'),
}

/** The seconds without writes on idle cores, from docs/performance.md. Other steps have none. */
const IDLE_PAUSES: readonly (readonly [RegExp, number])[] = [
  [/drain|reboot|restore/, 3.3],
  [/power cut/, 11],
  [/loss of all hosts/, 96],
]
const SLOWDOWN_MAX = 3
const ALONE_MS = 30_000

export function parseLoads(text: string): readonly string[] {
  const known = Object.keys(LOADS)
  const names = text === 'all' ? known : text.split(',')
  for (const name of names)
    if (!known.includes(name)) throw new Error(`load "${name}" is not one of ${known.join(', ')}`)
  return names
}

/** Starts the containers on each host, and returns a day whose steps check more. */
export async function saturate(day: Day, loads: readonly string[], shares: number): Promise<Day> {
  const { site, check } = day
  const start = (): Promise<unknown> => {
    const flags = `--detach --restart always --stop-signal KILL --network none --cpu-shares ${shares}`
    const script = loads.map(
      (load) => `tsswarm run ${flags} --name ${load} redis:7 sh -c '${LOADS[load]}'`,
    )
    // A restored host has only the images of its tasks.
    const all = [`tsswarm load --input ${site.hosts.folder}/redis:7.tar`, ...script].join('\n')
    return Promise.all(NODES.map((name) => site.hosts.runBeside(name, all)))
  }
  let before = await readUpsets(site)
  await start()
  const measure: Day['measure'] = async (name, act) => {
    const isRestored = name === 'loss of all hosts'
    const tallies = await day.measure(name, isRestored ? () => act().then(start) : act)
    const after = await readUpsets(site)
    const [elections, downs, failovers] = after.map(
      (all, at) => all.filter((each) => !before[at]?.includes(each)).length,
    )
    before = after
    const losesHost = /reboot|power cut/.test(name)
    if (!isRestored)
      check(
        `nothing happens unasked (${elections} elections, ${downs} nodes down, ${failovers} failovers)`,
        Number(elections) <= Number(losesHost && name.includes('leader')) &&
          Number(downs) <= Number(losesHost) &&
          (failovers === 0 || name.includes('power cut')),
      )
    const maxS = SLOWDOWN_MAX * (IDLE_PAUSES.find(([pattern]) => pattern.test(name))?.[1] ?? 0)
    const seconds = Math.max(...TABLES.map((table) => tallies[table].silentMs)) / 1_000
    check(`at most ${maxS.toFixed(1)} s without writes (${seconds.toFixed(1)} s)`, seconds <= maxS)
    check('each host still has its load', await hasLoads(site, loads))
    return tallies
  }
  checkRows(day, await measure('load alone', () => sleep(ALONE_MS)))
  return { ...day, measure }
}

/** Returns the elections, the nodes that counted as down, and the failovers so far. */
async function readUpsets(site: Site): Promise<readonly (readonly string[])[]> {
  const lines = NODES.flatMap((name) => readText(site.logOf(name)).split('\n'))
  const outcomes = asList(await site.read('/tsswarm/v1/volumes')).flatMap((volume) =>
    asList(asJson(volume)['Outcomes']),
  )
  return [
    lines.filter((line) => line.includes('"became leader"')),
    lines.filter((line) => line.includes('"node marked as down"')),
    outcomes.filter(({ Cause }) => Cause === 'lost-home').map(({ ID }) => String(ID)),
  ]
}

async function hasLoads(site: Site, loads: readonly string[]): Promise<boolean> {
  const script = `tsswarm container inspect --format '{{.State.Running}}' ${loads.join(' ')}`
  const answers = await Promise.all(NODES.map((name) => site.hosts.runBeside(name, script)))
  return answers.every((answer) => answer === 'true\n'.repeat(loads.length))
}
