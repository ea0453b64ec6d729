/**
 * Simulates the runtime for standalone (`docker run`) containers, for API and node tests.
 * Containers run until a test ends them or they receive a signal.
 */

import type {
  Container,
  Exit,
  ProbeOutcome,
  StandaloneRuntime,
  StandaloneStarted,
} from '../engine/runtime/runtime.ts'
import { Bridges } from '../engine/standalone/bridges.ts'
import type { Codec, RecordFiles } from '../engine/standalone/record-files.ts'
import {
  NodeStandalone,
  type StandaloneContainersOptions,
} from '../engine/standalone/standalone-containers.ts'
import type { SwarmError } from '../lib/errors.ts'
import { silentLog } from '../lib/log.ts'
import { checkDescription } from '../manager/dispatcher/node-description.ts'
import {
  decodeNetwork,
  encodeNetwork,
  type Network,
  type NetworkAddress,
  type Task,
} from '../proto/gen/objects.ts'
import {
  decodeStandaloneContainer,
  encodeStandaloneContainer,
  type StandaloneContainer,
  type StandaloneOptions,
} from '../proto/gen/standalone.ts'
import { NO_PLUGINS } from './runtime-host.ts'

const SIGKILL_EXIT_CODE = 137

export class TestStandaloneRuntime implements StandaloneRuntime {
  readonly routes: readonly string[] = []
  readonly bridge = { subnet: '172.28.0.0/20', gateway: '172.28.0.1' }
  plugins: StandaloneRuntime['plugins'] = NO_PLUGINS
  readonly containers: Map<string, Container> = new Map()
  readonly tasks: Map<string, Task> = new Map()
  /**
   * The addresses that the managers would assign to a container, by the id or name of the swarm
   * network.
   */
  readonly given: Map<string, NetworkAddress> = new Map()
  /** If set, every container start fails with this error. */
  failure: SwarmError | undefined
  health: ProbeOutcome = { kind: 'exited', exitCode: 0, output: '' }
  /** Reports that the kernel killed a process for lack of memory. */
  onOomKill: (id: string, atMs: number) => void = () => undefined
  #onExit: (exit: Exit) => void = () => undefined
  #lastPid = 100

  async prepare(task: Task): Promise<void> {
    const { id } = task
    this.tasks.set(id, task)
    const none = { pid: 0, exit: undefined, hostPorts: [] }
    this.containers.set(id, { taskId: id, containerId: id, state: 'created', ...none })
  }

  async start(task: Task, _options: StandaloneOptions): Promise<StandaloneStarted> {
    if (this.failure !== undefined) throw this.failure
    this.#lastPid += 1
    const ports = task.endpoint?.ports ?? []
    const hostPorts = ports.map((port) => ({
      ...port,
      publishedPort: port.publishedPort || 32_768,
    }))
    const started = { containerId: task.id, pid: this.#lastPid, hostPorts }
    this.containers.set(task.id, { taskId: task.id, ...started, state: 'running', exit: undefined })
    return { ...started, address: '172.28.0.2' }
  }

  async pause(): Promise<void> {}

  async resume(): Promise<void> {}

  async changeEnvironment(): Promise<void> {}

  async setNetworks(): Promise<void> {}

  findAddress(_id: string, network: string): NetworkAddress | undefined {
    return this.given.get(network)
  }

  listAddresses(id: string): readonly NetworkAddress[] {
    return this.tasks.get(id)?.networks ?? []
  }

  async connect(task: Task): Promise<void> {
    this.tasks.set(task.id, task)
  }

  async update(task: Task): Promise<void> {
    this.tasks.set(task.id, task)
  }

  listWarnings(_task: Task, options: StandaloneOptions): readonly string[] {
    return options.resources?.oomKillDisable === true ? ['OomKillDisable discarded.'] : []
  }

  watch(onExit: (exit: Exit) => void): void {
    this.#onExit = onExit
  }

  watchOomKills(onKill: (id: string, atMs: number) => void): void {
    this.onOomKill = onKill
  }

  end(id: string, exitCode: number): void {
    const container = this.containers.get(id)
    if (container?.state !== 'running') return
    const exit = { taskId: id, exitCode, oomKilled: false, error: '', atMs: Date.now() }
    this.containers.set(id, { ...container, state: 'exited', pid: 0, exit })
    this.#onExit(exit)
  }

  /** Returns the runtime functions that the node needs to manage standalone containers. */
  calls(): StandaloneContainersOptions['runtime'] {
    return {
      standalone: this,
      list: async () => [...this.containers.values()],
      probe: async () => this.health,
      remove: async (id) => {
        this.end(id, SIGKILL_EXIT_CODE)
        this.containers.delete(id)
      },
      inspection: {
        signal: async (id, number) => this.end(id, 128 + number),
        stop: async (id) => this.end(id, SIGKILL_EXIT_CODE),
      },
    }
  }
}

/**
 * Stores records in memory instead of in files. Like files, they survive a simulated daemon
 * restart.
 */
export function newMemoryFiles<T extends { readonly id: string }>({
  encode,
  decode,
}: Codec<T>): RecordFiles<T> {
  const files = new Map<string, Uint8Array>()
  return {
    load: () => ({ records: [...files.values()].map(decode), damaged: new Set() }),
    save: (record) => void files.set(record.id, encode(record)),
    remove: (id) => void files.delete(id),
    pathOf: (id) => id,
  }
}

export function newContainerFiles(): RecordFiles<StandaloneContainer> {
  const codec = { encode: encodeStandaloneContainer, decode: decodeStandaloneContainer }
  return newMemoryFiles(codec)
}

export function newNetworkFiles(): RecordFiles<Network> {
  return newMemoryFiles({ encode: encodeNetwork, decode: decodeNetwork })
}

export function newTestStandalone(
  runtime: TestStandaloneRuntime,
  files: RecordFiles<StandaloneContainer> = newContainerFiles(),
  networkFiles: RecordFiles<Network> = newNetworkFiles(),
): NodeStandalone {
  return new NodeStandalone({
    runtime: runtime.calls(),
    files,
    log: silentLog,
    checkDescription: (description) => checkDescription('', description, []),
    removeVolume: async () => undefined,
    bridges: new Bridges({ runtime, files: networkFiles }),
  })
}
