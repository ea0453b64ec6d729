/**
 * Runs a Docker Engine with a one-manager swarm, as the baseline for benchmarks of tsswarm's HTTP
 * API. The engine comes from Debian's `docker.io` package and keeps its data in the benchmark's
 * folder. It has its own network and mount namespaces, so it leaves nothing behind and does not
 * conflict with other engines.
 */
import { spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { callApi } from '../../deploy/quickstart/api.ts'
import { waitFor } from '../../deploy/quickstart/cluster.ts'

const START_MS = 120_000

export type DockerEngine = {
  readonly pid: number
  readonly socket: string
  stop(): Promise<void>
}

/**
 * Starts a Docker Engine as a swarm manager. Returns undefined if Docker is not installed or the
 * user lacks permission to start it.
 */
export async function startDockerEngine(folder: string): Promise<DockerEngine | undefined> {
  if (process.getuid?.() !== 0) return undefined
  const socket = join(folder, 'docker.sock')
  const output = openSync(join(folder, 'dockerd.log'), 'a', 0o600)
  const flags = [
    ...['--data-root', join(folder, 'docker'), '--exec-root', join(folder, 'docker-exec')],
    ...['--pidfile', join(folder, 'docker.pid'), '-H', `unix://${socket}`],
    ...['--iptables=false', '--bridge=none'],
  ]
  const child = spawn(
    'unshare',
    ['--net', '--mount', 'sh', '-c', 'ip link set lo up && exec dockerd "$@"', 'sh', ...flags],
    // Start the engine in its own process session (setsid), like each tsswarm daemon. Linux divides
    // CPU time equally among sessions, so both systems get the same share.
    { detached: true, stdio: ['ignore', output, output] },
  )
  closeSync(output)
  const ended = new Promise<void>((resolve) => {
    child.once('exit', () => resolve())
    child.once('error', () => resolve())
  })
  let hasEnded = false
  void ended.then(() => {
    hasEnded = true
  })
  const stop = async (): Promise<void> => {
    child.kill('SIGTERM')
    await ended
  }
  const isStarted = await waitFor('the Docker Engine to answer', START_MS, async () => {
    if (hasEnded) return false
    const answer = await callApi({ socket, path: '/_ping' }).catch(() => undefined)
    return answer?.status === 200 ? true : undefined
  })
  if (!isStarted) return undefined
  const body = { ListenAddr: '127.0.0.1:2377', AdvertiseAddr: '127.0.0.1' }
  const begun = await callApi({
    socket,
    method: 'POST',
    path: '/swarm/init',
    body,
    timeoutMs: START_MS,
  })
  if (begun.status === 200) return { pid: child.pid ?? 0, socket, stop }
  await stop()
  throw new Error(`the Docker Engine could not create a swarm: ${JSON.stringify(begun.body)}`)
}
