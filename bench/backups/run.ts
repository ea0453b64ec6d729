/**
 * Measures backups with production settings, the real restic, and SeaweedFS for S3:
 * - `queue`: the memory and the failures when 60 mirrored volumes on three hosts are due at once
 * - `images`: what the swarm's backup sends after a deployment, and whether it restores the images
 *
 * The arguments choose among these cases. It needs root on Linux. Options for `queue`: `--volumes N`,
 * and `--megabytes N` for the data in each.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { mustTsswarm, usesContainers } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { type Cluster, type ClusterOptions, openCluster } from '../../test/e2e/cluster.ts'
import { type S3Server, startS3Server } from '../../test/e2e/s3-server.ts'
import { images } from './images.ts'
import { queue } from './queue.ts'

const CLUSTER = 53

export async function run(args: readonly string[]): Promise<void> {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: {
      volumes: { type: 'string', default: '60' },
      megabytes: { type: 'string', default: '16' },
    },
    allowPositionals: true,
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const size = { volumes: Number(values.volumes), megabytes: Number(values.megabytes) }
  const cases: Readonly<Record<string, () => Promise<void>>> = {
    queue: () => withSwarm({ hosts: 3, managers: 3 }, (cluster) => queue(cluster, size)),
    images: () => withSwarm({ hosts: 3, managers: 1, strangers: 1 }, images),
  }
  for (const name of positionals.length > 0 ? positionals : Object.keys(cases)) {
    const measure = cases[name]
    if (measure === undefined) throw new Error(`the cases are ${Object.keys(cases).join(', ')}`)
    await measure()
  }
}

/** The cluster's folder gets the files `keys` and `recovery`. */
async function withSwarm(
  options: ClusterOptions,
  measure: (cluster: Cluster) => Promise<void>,
): Promise<void> {
  const cluster = await openCluster(CLUSTER, options)
  let s3: S3Server | undefined
  try {
    const { net, folder } = cluster.state.place
    s3 = await startS3Server({ address: uplinkAddressOf(net) })
    writeFileSync(join(folder, 'keys'), s3.credentials)
    await mustTsswarm(
      cluster.host(1),
      ...['swarm', 'update', '--yes', '--production', '--backup-to', s3.repository],
      ...['--credentials-file', join(folder, 'keys')],
      ...['--recovery-file', join(folder, 'recovery')],
    )
    await measure(cluster)
  } finally {
    await s3?.stop()
    cluster.close()
  }
}
