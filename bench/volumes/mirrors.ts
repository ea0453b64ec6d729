/**
 * The case `mirrors` of `../volumes.ts`. It causes each fault of `test/e2e/mirror-faults.ts`, lets a
 * task at its memory limit write 2 GB, and stops all daemons for five minutes.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Cluster } from '../../test/e2e/cluster.ts'
import { untilVolume } from '../../test/e2e/database.ts'
import { MirrorSite, SITE_FAULTS } from '../../test/e2e/mirror-faults.ts'
import { POSTGRES_IMAGE } from '../../test/e2e/postgres-image.ts'

const MUST_ANSWER_MS = 15_000

export async function mirrors(cluster: Cluster, rounds: number): Promise<void> {
  const site = new MirrorSite(cluster)
  try {
    await site.open()
    await faults(site, rounds)
    await memory(site)
    await managers(site)
  } finally {
    await site.close()
  }
}

async function faults(site: MirrorSite, rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round++)
    for (const [name, fault] of Object.entries(SITE_FAULTS)) {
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
