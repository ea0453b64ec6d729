/**
 * Starts a daemon with containerd beside a Docker Engine, each in its own network namespace and with
 * the same image, and lets the two take turns. Neither is in a swarm yet.
 */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import {
  newState,
  removeAll,
  startDaemon,
  usesContainers,
} from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { Engines, newImageArchive } from '../../test/docker/engines.ts'
import { type Figure, medianOf } from '../report.ts'
import { newBenchFolder } from './loopback.ts'

/** The image contains only busybox. */
export const IMAGE = 'web:1'

export type Sockets = { readonly own: string; readonly engine: string }

/** `measure` may keep its files in `folder`. */
export async function withDockerPeer(
  name: string,
  measure: (sockets: Sockets, folder: string) => Promise<void>,
): Promise<void> {
  if (!usesContainers) throw new Error('containers need root on Linux')
  const place = { folder: newBenchFolder(name), net: { prefix: 'tsbd', number: 91 } }
  const engines = await Engines.open()
  try {
    const state = newState(place, { hosts: 1, managers: 1 })
    const host = defined(state.hosts[0], 'the state has one host')
    await startDaemon(state, host)
    const archive = join(place.folder, 'image.tar')
    writeFileSync(archive, newImageArchive())
    await timeDocker(host.socket, ['load', '--input', archive])
    await measure({ own: host.socket, engine: engines.socket }, place.folder)
  } finally {
    await engines.close()
    removeAll(place)
  }
}

/** Takes the times of both in turns. The first round is only a warm-up. */
export async function alternate(
  { own, engine }: Sockets,
  rounds: number,
  time: (socket: string) => Promise<number>,
): Promise<Omit<Figure, 'name'>> {
  const [samples, references]: [number[], number[]] = [[], []]
  for (let round = 0; round <= rounds; round++) {
    samples.push(await time(own))
    references.push(await time(engine))
  }
  return { unit: 'ms', samples: samples.slice(1), reference: medianOf(references.slice(1)) }
}

/** Returns how many milliseconds the docker command takes. Builds use the classic builder. */
export async function timeDocker(socket: string, args: readonly string[]): Promise<number> {
  const env = { ...process.env, DOCKER_HOST: `unix://${socket}`, DOCKER_BUILDKIT: '0' }
  const startMs = performance.now()
  await promisify(execFile)('docker', args, { env })
  return performance.now() - startMs
}
