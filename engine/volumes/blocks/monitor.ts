/** A connection to a storage daemon in QMP, the JSON protocol of QEMU. A daemon serves one at a time. */

import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { connect, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../../lib/errors.ts'
import { at, type Json, listAt, parseJson, textAt } from '../../../lib/json/json.ts'

const POLL_MS = 20
const RELEASE_MS = 5_000
/** A `copy-before-write` node saves this much at least. */
const SAVED_CLUSTER_BYTES = 65_536
/** The block size of the file system. With larger clusters, an overlay would copy outdated data. */
export const SECTOR_BYTES = 4_096

export type FileNode = { readonly filename: string; readonly [option: string]: unknown }

export class Monitor implements Disposable {
  onEvent: (name: string, data: Json) => void = () => undefined
  readonly #socket: Socket
  readonly #waiting: ((answer: Json) => void)[] = []

  private constructor(path: string) {
    this.#socket = connect(path)
      .on('error', () => undefined)
      .on('close', () => {
        for (const settle of this.#waiting.splice(0)) settle(undefined)
      })
    createInterface({ input: this.#socket })
      .on('error', () => undefined)
      .on('line', (line) => {
        const message = parseJson(line)
        const event = textAt(message, 'event')
        if (event !== '') this.onEvent(event, at(message, 'data'))
        else if (at(message, 'QMP') === undefined) this.#waiting.shift()?.(message)
      })
  }

  static async open(path: string): Promise<Monitor> {
    const monitor = new Monitor(path)
    await monitor.call('qmp_capabilities')
    return monitor
  }

  async call(execute: string, args: object = {}): Promise<Json> {
    const answer = await new Promise<Json>((resolve) => {
      if (this.#socket.destroyed) return resolve(undefined)
      this.#waiting.push(resolve)
      this.#socket.write(`${JSON.stringify({ execute, arguments: args })}\n`)
    })
    const result = at(answer, 'return')
    if (result !== undefined) return result
    throw newRefused(execute, textAt(answer, 'error', 'desc') || 'the process has ended')
  }

  /**
   * Runs a command that starts a job, and completes that job. `onPending` runs before a job with
   * `auto-finalize: false` is finalized.
   */
  async runJob(
    execute: string,
    args: object,
    {
      signal,
      onPending,
    }: { readonly signal?: AbortSignal | undefined; readonly onPending?: () => Promise<void> } = {},
  ): Promise<void> {
    const id = `job-${randomBytes(4).toString('hex')}`
    await this.call(execute, { ...args, 'job-id': id })
    for (let isCompleting = false; ; await delay(POLL_MS, undefined, { signal })) {
      const job = listAt(await this.call('query-jobs')).find((each) => textAt(each, 'id') === id)
      const [status, error] = [textAt(job, 'status'), textAt(job, 'error')]
      if (status === 'ready' && !isCompleting) {
        isCompleting = true
        await this.call('job-complete', { id })
      }
      if (status === 'pending' && onPending !== undefined) {
        await onPending()
        await this.call('job-finalize', { id })
      }
      if (status !== 'concluded') continue
      await this.call('job-dismiss', { id })
      if (error !== '') throw newRefused(execute, error)
      return
    }
  }

  async hasNode(name: string): Promise<boolean> {
    const nodes = listAt(await this.call('query-named-block-nodes', { flat: true }))
    return nodes.some((each) => textAt(each, 'node-name') === name)
  }

  async dropNode(name: string): Promise<void> {
    if (await this.hasNode(name)) await this.call('blockdev-del', { 'node-name': name })
  }

  /** The export may be gone already, and it ends only after its last request. */
  async dropExport(id: string): Promise<void> {
    await this.call('block-export-del', { id, mode: 'hard' }).catch(() => undefined)
    const signal = AbortSignal.timeout(RELEASE_MS)
    while (listAt(await this.call('query-block-exports')).some((each) => textAt(each, 'id') === id))
      await delay(10, undefined, { signal })
  }

  /**
   * Adds the node `name`, which shows the blocks as they were when the `copy-before-write` node `filter`
   * began. If one read covers a saved cluster and then an unsaved one, QEMU 7.2 returns the present
   * data for both. So each read gets exactly one cluster.
   */
  async addSnapshotView(name: string, filter: string): Promise<void> {
    await this.call('blockdev-add', {
      driver: 'blkdebug',
      'node-name': name,
      'read-only': true,
      align: SAVED_CLUSTER_BYTES,
      'max-transfer': SAVED_CLUSTER_BYTES,
      image: { driver: 'snapshot-access', file: filter },
    })
  }

  /** Adds the node `name`. It reads from the node `backing`, and keeps its writes in a file. */
  async addOverlay(
    name: string,
    {
      file,
      backing,
      size,
    }: { readonly file: FileNode; readonly backing: string; readonly size: number },
  ): Promise<void> {
    await writeFile(file.filename, '', { mode: 0o600 })
    await this.runJob('blockdev-create', {
      options: { driver: 'qcow2', file, size, 'cluster-size': SECTOR_BYTES },
    })
    await this.call('blockdev-add', { driver: 'qcow2', 'node-name': name, file, backing })
  }

  [Symbol.dispose](): void {
    this.#socket.destroy()
  }
}

/** Describes a file that nobody reads after a crash. */
export function scratchNode(filename: string): FileNode {
  return { driver: 'file', filename, locking: 'off', cache: { 'no-flush': true } }
}

function newRefused(command: string, reason: string): SwarmError {
  return new SwarmError('internal', `${command} failed in qemu-storage-daemon: ${reason}`)
}
