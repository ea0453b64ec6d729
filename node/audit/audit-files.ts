/**
 * Stores this node's audit log in files and deletes old entries (docs/audit-log.md). The files use the
 * container log format, so the same code can read and ship them.
 */
import { closeSync, mkdirSync, openSync, readdirSync, rmSync, statSync, writeSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { AuditLog, AuditQuery } from '../../api/access/audit-log.ts'
import { DRIVER_FILE } from '../../engine/logs/drivers/driver-file.ts'
import { NodeLogShipping } from '../../engine/logs/drivers/log-shipping.ts'
import { encodeLogPiece, logFileName, parseLogFileName } from '../../engine/logs/log-file.ts'
import { readLogs } from '../../engine/logs/logs.ts'
import type { Log } from '../../lib/log.ts'
import { emptyTask } from '../../proto/gen/objects.ts'
import type { LogDriver } from '../../proto/gen/specs.ts'
import type { AuditEntry } from '../../rules/api/access.ts'
import type { AuditSettings } from './audit-settings.ts'

/**
 * The audit log is shipped to a remote log server as if it were a container's log. This is the
 * container name that the server sees.
 */
const NAME = 'audit'
/**
 * An audit file is rotated when its size or age reaches this fraction of the limit for the whole
 * audit log. Old entries can be deleted only as whole files, so each file must be a small part of
 * the log.
 */
const FILE_SHARE = 1 / 10
const PRUNE_MS = 600_000

type OpenFile = { readonly descriptor: number; readonly openedMs: number; bytes: number }

export class AuditFiles implements AuditLog {
  readonly #folder: string
  readonly #settings: AuditSettings
  readonly #log: Log
  readonly #shipping: NodeLogShipping | undefined
  readonly #timer: NodeJS.Timeout
  #file: OpenFile | undefined
  #isFailing = false

  constructor(directory: string, settings: AuditSettings, log: Log) {
    this.#folder = join(directory, NAME)
    this.#settings = settings
    this.#log = log
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 })
    // Remove the log driver settings that the previous run of the daemon saved, because they may be
    // outdated.
    rmSync(join(this.#folder, DRIVER_FILE), { force: true })
    this.#shipping = settings.driver && startShipping(directory, settings.driver, log)
    this.#tryWrite(() => this.#prune())
    this.#timer = setInterval(() => this.#tryWrite(() => this.#prune()), PRUNE_MS).unref()
  }

  append(entry: AuditEntry): void {
    const text = Buffer.from(`${JSON.stringify(entry)}\n`)
    const timestampMs = Date.parse(entry.Time)
    const bytes = encodeLogPiece({ stream: 'stdout', timestampMs, timestampNs: 0, text })
    this.#tryWrite(() => {
      const file = this.#open()
      if (writeSync(file.descriptor, bytes) < bytes.length) throw new Error('the disk is full')
      file.bytes += bytes.length
      this.#isFailing = false
    })
  }

  async *read({ sinceMs, ...query }: AuditQuery): AsyncGenerator<Uint8Array> {
    const oldestMs = Math.max(sinceMs, Date.now() - this.#settings.ageMaxMs)
    const options = { ...query, sinceMs: oldestMs, untilMs: 0, stdout: true, stderr: true }
    const source = { folder: this.#folder, isOver: async () => false }
    // Audit files use the container log format. Entries are tagged stdout, and notices about
    // deleted files stderr.
    for await (const { stream, text } of readLogs(source, options))
      if (stream === 'stdout') yield text
  }

  async close(): Promise<void> {
    clearInterval(this.#timer)
    this.#closeFile()
    await this.#shipping?.close()
  }

  #tryWrite(write: () => void): void {
    try {
      write()
    } catch (error) {
      if (!this.#isFailing)
        this.#log.error({ error: String(error) }, 'could not write the audit log')
      this.#isFailing = true
      // Start a new file after a failed write. The current file may end with a partial entry, and
      // readers would not get past it.
      this.#closeFile()
    }
  }

  #open(): OpenFile {
    const { sizeMaxBytes, ageMaxMs } = this.#settings
    const file = this.#file
    const isOld = file !== undefined && Date.now() - file.openedMs > ageMaxMs * FILE_SHARE
    if (file !== undefined && !isOld && file.bytes < sizeMaxBytes * FILE_SHARE) return file
    this.#closeFile()
    const name = logFileName((this.#listIndexes().at(-1) ?? 0) + 1)
    const descriptor = openSync(join(this.#folder, name), 'ax', 0o600)
    this.#file = { descriptor, openedMs: Date.now(), bytes: 0 }
    this.#prune()
    return this.#file
  }

  #closeFile(): void {
    const file = this.#file
    this.#file = undefined
    if (file !== undefined) closeSync(file.descriptor)
  }

  /**
   * Deletes the oldest audit files to enforce the size and age limits. The newest file always
   * stays, because the number of the next file is derived from it.
   */
  #prune(): void {
    const { sizeMaxBytes, ageMaxMs } = this.#settings
    let bytes = sizeMaxBytes * FILE_SHARE
    for (const index of this.#listIndexes().slice(0, -1).reverse()) {
      const path = join(this.#folder, logFileName(index))
      const { size, mtimeMs } = statSync(path)
      bytes += size
      if (size === 0 || bytes > sizeMaxBytes || mtimeMs < Date.now() - ageMaxMs) rmSync(path)
    }
  }

  #listIndexes(): readonly number[] {
    return readdirSync(this.#folder)
      .flatMap((name) => parseLogFileName(name) ?? [])
      .sort((a, b) => a - b)
  }
}

function startShipping(directory: string, logDriver: LogDriver, log: Log): NodeLogShipping {
  const shipping = new NodeLogShipping(directory, log)
  shipping.begin(
    { ...emptyTask, id: NAME, logDriver },
    {
      containerId: NAME,
      containerName: NAME,
      imageId: '',
      imageName: '',
      command: '',
      createdMs: Date.now(),
      hostname: hostname(),
      env: [],
      labels: new Map(),
    },
  )
  return shipping
}
