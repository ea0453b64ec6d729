/**
 * Probes other nodes through the WireGuard tunnels. The tunnels are in their own network namespace,
 * and Node.js cannot open a socket in another namespace. So a worker process sends the probes
 * (`wireguard-probe-worker.ts`). It runs only while this host has an encrypted network.
 *
 * The two processes exchange lines of text over a unix socket. The daemon sends the nodes to probe,
 * and the worker sends the unreachable nodes. Without a worker, all nodes count as reachable.
 */
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { extname } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { inNamespace } from '../../../engine/network/command.ts'
import { NO_PROBES, type ProbePlan } from '../../../engine/network/diagnosis/probe-plan.ts'
import { pathsName } from '../../../engine/network/names.ts'
import type { Log } from '../../../lib/log.ts'
import { runOrThrow } from '../../keeper/client/command-failure.ts'
import type { KeeperClient } from '../../keeper/client/keeper-client.ts'
import type { HostPaths } from '../../keeper/host-paths.ts'

/** The worker has the same extension as this file: `.ts` in a checkout, `.js` in a release. */
const WORKER = fileURLToPath(
  new URL(`./wireguard-probe-worker${extname(import.meta.filename)}`, import.meta.url),
)
/** A shell script that starts its arguments as a background process. */
const DETACH = 'setsid "$@" </dev/null >/dev/null 2>&1 &'
/** How long a new worker may take to connect before another one is started. */
const START_TIMEOUT_MS = 5_000

export type WireGuardProbeOptions = {
  readonly keeper: KeeperClient
  readonly paths: Pick<HostPaths, 'hash' | 'probeSocket'>
  readonly log: Log
  readonly onChange: () => void
}

export class WireGuardProbe {
  readonly #options: WireGuardProbeOptions
  #plan: ProbePlan = NO_PROBES
  #unreachable: ReadonlySet<string> = new Set()
  #server: Server | undefined
  #worker: Socket | undefined
  #startedMs = Number.NEGATIVE_INFINITY

  constructor(options: WireGuardProbeOptions) {
    this.#options = options
  }

  get unreachable(): ReadonlySet<string> {
    return this.#unreachable
  }

  /** Sets the nodes to probe. If the worker has exited, this starts a new one. */
  setPlan(plan: ProbePlan): void {
    this.#plan = plan
    if (plan.wireguard === undefined) this.#stop()
    else if (this.#worker !== undefined) this.#sendPeers()
    else if (plan.wireguard.size > 0 && performance.now() - this.#startedMs > START_TIMEOUT_MS)
      this.#start().catch((error: unknown) => this.#warn(error))
  }

  #warn(error: unknown): void {
    this.#options.log.warn({ error }, 'cannot probe other nodes over WireGuard')
  }

  async #start(): Promise<void> {
    const { keeper, paths } = this.#options
    if (this.#server !== undefined) this.#warn('the probing process is gone and will be restarted')
    this.#stop()
    this.#startedMs = performance.now()
    rmSync(paths.probeSocket, { force: true })
    this.#server = createServer((socket) => this.#accept(socket)).unref()
    this.#server.on('error', (error) => this.#warn(error))
    await once(this.#server.listen(paths.probeSocket), 'listening')
    const namespace = pathsName(paths.hash)
    const worker = [process.execPath, WORKER, paths.probeSocket, namespace]
    await runOrThrow(keeper, ['sh', '-c', DETACH, 'sh', ...inNamespace(namespace), ...worker])
  }

  /** Closes the connection, which makes the worker exit. */
  #stop(): void {
    this.#server?.close()
    this.#server = undefined
    this.#worker?.destroy()
    this.#worker = undefined
    this.#startedMs = Number.NEGATIVE_INFINITY
    this.#setUnreachable([])
  }

  #accept(socket: Socket): void {
    this.#worker?.destroy()
    this.#worker = socket.unref()
    // An error needs no handling of its own, because the socket closes after it.
    const ignore = (): void => undefined
    socket.on('error', ignore).on('close', () => {
      if (this.#worker !== socket) return
      this.#worker = undefined
      this.#setUnreachable([])
    })
    createInterface(socket)
      .on('error', ignore)
      .on('line', (line) => this.#setUnreachable(line.split(' ').filter(Boolean)))
    this.#sendPeers()
  }

  #sendPeers(): void {
    const { wireguard = [], nodeCount } = this.#plan
    const peers = [...wireguard].map((pair) => pair.join('='))
    this.#worker?.write(`${[nodeCount, ...peers].join(' ')}\n`)
  }

  #setUnreachable(nodes: readonly string[]): void {
    if (nodes.length + this.#unreachable.size === 0) return
    this.#unreachable = new Set(nodes)
    this.#options.onChange()
  }
}
