/**
 * Replays the transcripts (recorded sessions of the docker CLI) that need containers, and compares
 * the output with that of a real Docker Engine. `test/docker/transcripts` contains the recordings,
 * and docs/docker-differences.md lists the permitted differences.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, test } from 'vitest'
import type { Host } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { type Client, openShell } from '../docker/client.ts'
import { newImageArchive } from '../docker/engines.ts'
import { newOutput, type Output, type Step } from '../docker/transcript.ts'
import { expectAsRecorded, listRuns, WITH_CONTAINERS } from '../docker/transcripts.ts'
import { type Cluster, openCluster, untilAllOpen } from './cluster.ts'

const OPTIONS = {
  hosts: 1,
  managers: 1,
  // Turn off image exchange between nodes. With that feature, tsswarm pins a service's image to a
  // digest even if the image came from `docker load`. Docker Engine does not, so tsswarm's output
  // would differ from the Engine's recorded output.
  flags: ['--image-exchange', 'off'],
  prepare: async ({ stateDirectory }: Host): Promise<void> =>
    writeFileSync(join(stateDirectory, '..', 'images', 'web.tar'), newImageArchive()),
}
/** The timeout for replaying all transcripts with one docker CLI version, in milliseconds. */
const CLIENT_MS = 480_000
const runs = listRuns().filter(({ name }) => WITH_CONTAINERS.includes(name))
const versions = [...new Set(runs.map(({ client }) => client.version))]
/** Each version of the docker CLI has its own cluster, so that the clients can run in parallel. */
const clusters = new Map<string, Cluster>()

beforeAll(async () => {
  const opened = await untilAllOpen([openCluster(43, OPTIONS), openCluster(42, OPTIONS)])
  for (const [at, cluster] of opened.entries()) clusters.set(versions[at] ?? '', cluster)
})

afterAll(() => {
  for (const cluster of clusters.values()) cluster.close()
})

test.concurrent.each(versions)(
  'docker %s writes what was recorded',
  async (version) => {
    const host = defined(clusters.get(version), 'each client has a cluster').host(1)
    for (const { client, steps } of runs.filter((run) => run.client.version === version))
      expectAsRecorded(steps, client, await replay(host, client, steps))
  },
  CLIENT_MS,
)

/** Runs the command lines of a transcript, and returns their output. */
async function replay(
  host: Host,
  client: Client,
  steps: readonly Step[],
): Promise<readonly Output[]> {
  const home = mkdtempSync(join(tmpdir(), 'tsswarm-replay-'))
  const run = openShell(client, { home, socket: host.socket })
  const outputs: Output[] = []
  for (const { command } of steps) {
    const { stdout, stderr, status } = await run(command)
    // Replaces the host's name in the output with `alpha`, the manager's name in the recorded
    // output.
    const rename = (text: string): string =>
      text.replaceAll(new RegExp(`\\b${host.name}\\b`, 'g'), 'alpha')
    outputs.push(newOutput({ stdout: rename(stdout), stderr: rename(stderr), status }, '29.0.0'))
  }
  rmSync(home, { recursive: true })
  return outputs
}
