/**
 * Measures volumes with mirrors on three managers, while clients record each acknowledged row:
 * - `faults`: each fault of `test/e2e/mirror-faults.ts`, and how long it stops PostgreSQL's writes
 * - `managers`: five minutes without any daemon
 * - `memory`: a task at its memory limit writes 2 GB
 *
 * The arguments choose among these cases. It needs root on Linux. Options: `--rounds N`, and
 * `--fault TEXT` for the faults whose names have this text. `volumes.ts` measures the throughput.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { usesContainers } from '../deploy/quickstart/cluster.ts'
import { MINUTE_MS } from '../lib/clock.ts'
import { openCluster } from '../test/e2e/cluster.ts'
import { untilVolume } from '../test/e2e/database.ts'
import { MirrorSite, SITE_FAULTS } from '../test/e2e/mirror-faults.ts'
import { POSTGRES_IMAGE } from '../test/e2e/postgres-image.ts'

const CLUSTER = 53
const MUST_ANSWER_MS = 15_000

type Options = { readonly rounds: string; readonly fault: string }

const CASES: Readonly<Record<string, (site: MirrorSite, options: Options) => Promise<void>>> = {
  faults,
  managers,
  memory,
}

export async function run(args: readonly string[]): Promise<void> {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: { rounds: { type: 'string', default: '2' }, fault: { type: 'string', default: '' } },
    allowPositionals: true,
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const names = positionals.length > 0 ? positionals : Object.keys(CASES)
  if (names.some((name) => !(name in CASES)))
    throw new Error(`the cases are ${Object.keys(CASES).join(', ')}`)
  const site = new MirrorSite(await openCluster(CLUSTER, { hosts: 3, managers: 3 }))
  try {
    await site.open()
    for (const name of names) await CASES[name]?.(site, values)
  } finally {
    await site.close()
  }
}

async function faults(site: MirrorSite, options: Options): Promise<void> {
  for (let round = 0; round < Number(options.rounds); round++)
    for (const [name, fault] of Object.entries(SITE_FAULTS)) {
      if (!name.includes(options.fault)) continue
      const [roles, leader] = [await site.untilProtected(), await site.cluster.leader()]
      const [role] = Object.entries(roles).find(([, host]) => host === leader) ?? []
      const pauseMs = await site.suffer(fault)
      print(
        `${name}, while the ${role} leads: no row lost, ${(pauseMs / 1_000).toFixed(1)} s without writes`,
        !name.startsWith('power cut of the') || pauseMs <= MUST_ANSWER_MS,
      )
    }
}

async function managers(site: MirrorSite): Promise<void> {
  const { cluster, database } = site
  let failures = 0
  await site.suffer(async () => {
    failures = database.countFailures()
    await Promise.all(cluster.hosts.map((host) => cluster.end(host, 'SIGTERM')))
    await delay(5 * MINUTE_MS)
    return () => Promise.all(cluster.hosts.map((host) => cluster.start(host)))
  })
  const failed = database.countFailures() - failures
  print(`five minutes without managers: ${failed} failed writes`, failed === 0)
}

async function memory(site: MirrorSite): Promise<void> {
  const { database, cluster } = site
  const readLink = async (): Promise<string> =>
    JSON.stringify((await untilVolume(cluster, 'lite', 'to be known', Boolean))['Standbys'])
  await site.untilProtected()
  const [link, beganMs] = [await readLink(), performance.now()]
  const script =
    'for n in $(seq 11); do dd if=/dev/zero of=/lite/large bs=1M count=190 conv=fsync; done; rm /lite/large'
  await database.tsswarm(
    ...[
      'service',
      'create',
      '--name',
      'writer',
      '--mode',
      'replicated-job',
      '--restart-condition',
      'none',
    ],
    ...[
      '--limit-memory',
      '32m',
      '--mount',
      'source=lite,target=/lite',
      POSTGRES_IMAGE,
      'sh',
      '-ec',
      script,
    ],
  )
  print(
    `2 GB within a limit of 32 MB, over one link: ${Math.round((performance.now() - beganMs) / 1_000)} s`,
    link === (await readLink()),
  )
}

function print(result: string, isMet: boolean): void {
  process.stdout.write(`${isMet ? 'ok    ' : 'MISSED'} ${result}\n`)
  if (!isMet) process.exitCode = 1
}
