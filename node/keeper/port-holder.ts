/**
 * Manages the published ports of all tasks on this host. Each task's open ports are recorded in a
 * file, so that a restarted keeper can reopen them. `held-port.ts` opens and forwards a single
 * port.
 */
import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { replaceFile } from '../../lib/io/safe-file.ts'
import type { Log } from '../../lib/log.ts'
import { HeldPort } from './held-port.ts'
import { type HostPort, readTaskPorts, type TaskPorts } from './protocol.ts'

const REOPEN_MS = 1_000

export class PortHolder {
  readonly #directory: string
  readonly #log: Log
  readonly #tasks: Map<string, readonly HeldPort[]> = new Map()
  /** Runs the requests that open or close the ports of a task one at a time. */
  readonly #lock = new KeyedLock()

  constructor(directory: string, log: Log) {
    this.#directory = directory
    this.#log = log
    mkdirSync(directory, { recursive: true, mode: 0o700 })
  }

  /**
   * Reopens the ports that were open before this process restarted. If another program has taken a
   * port, retries in the background until the port is free.
   */
  async reopen(): Promise<void> {
    for (const name of this.#names()) await this.#reopen(name)
  }

  /**
   * Opens all of a task's ports and returns them with their actual numbers. Ports that are already
   * open keep their numbers and connections. If another program is using a port, throws SwarmError
   * `already-exists`, naming the port.
   */
  open(request: TaskPorts): Promise<readonly HostPort[]> {
    return this.#lock.run(request.taskId, async () => {
      const ports = await this.#open(request)
      this.#save({ ...request, ports })
      return ports
    })
  }

  /** Closes the task's ports. Existing TCP connections stay open. */
  close(taskId: string): Promise<void> {
    return this.#lock.run(taskId, async () => {
      rmSync(join(this.#directory, `${taskId}.json`), { force: true })
      this.#closeAll(this.#tasks.get(taskId) ?? [])
      this.#tasks.delete(taskId)
    })
  }

  /** Returns all published ports, including those waiting for another program to release them. */
  list(): readonly TaskPorts[] {
    return this.#names().flatMap((name) => this.#find(name) ?? [])
  }

  /** Closes all ports. The files that record them are kept for the next keeper. */
  end(): void {
    for (const ports of this.#tasks.values()) this.#closeAll(ports)
    this.#tasks.clear()
  }

  async #open(request: TaskPorts): Promise<readonly HostPort[]> {
    const known = this.#tasks.get(request.taskId)
    const held = request.ports.map((port, at) => known?.[at] ?? new HeldPort(port))
    try {
      for (const [at, port] of request.ports.entries()) await held[at]?.set(port, request.backends)
    } catch (error) {
      if (known === undefined) this.#closeAll(held)
      throw error
    }
    this.#tasks.set(request.taskId, held)
    return held.map(({ port }) => port)
  }

  async #reopen(name: string): Promise<void> {
    const request = this.#find(name)
    if (request === undefined) {
      const path = join(this.#directory, name)
      this.#log.error({ path }, 'the record of published ports is damaged: restart their container')
      return
    }
    try {
      await this.#lock.run(request.taskId, () => this.#open(request))
    } catch (error) {
      // Binding the published port has failed, probably because another program took the port while
      // this process was down. Most connections still reach the task through the kernel's NAT
      // rules. But connections from this host need this process as a proxy, so they fail until a
      // retry succeeds.
      this.#log.warn({ task: request.taskId, error }, 'published port could not be held')
      setTimeout(() => {
        if (this.#names().includes(name)) void this.#reopen(name)
      }, REOPEN_MS)
    }
  }

  #names(): readonly string[] {
    return readdirSync(this.#directory).filter((name) => name.endsWith('.json'))
  }

  #find(name: string): TaskPorts | undefined {
    return findJsonFile(join(this.#directory, name), readTaskPorts)
  }

  #save(request: TaskPorts): void {
    replaceFile(join(this.#directory, `${request.taskId}.json`), JSON.stringify(request))
  }

  #closeAll(ports: readonly HeldPort[]): void {
    for (const port of ports) port.close()
  }
}
