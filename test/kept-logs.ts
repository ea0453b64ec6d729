/** Makes a node's store of kept logs in a temporary folder, with a clock and a disk that tests set. */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { KeptLogs, type KeptLogsOptions } from '../engine/logs/kept/kept-logs.ts'
import { encodeLogPiece, logFileName } from '../engine/logs/log-file.ts'
import { STACK_LABEL } from '../lib/docker/labels.ts'
import { silentLog } from '../lib/log.ts'
import { emptyTask, type Task } from '../proto/gen/objects.ts'

export const DISK_BYTES: number = 100 * 2 ** 30

export class KeptWorld {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'tsswarm-kept-'))
  readonly logDirectory: string = join(this.folder, 'logs')
  readonly directory: string = join(this.folder, 'kept')
  nowMs = 1_000
  /** The free space of the disk if no log were kept. */
  freeBytes: number = DISK_BYTES
  logs: KeptLogs
  #count = 0

  constructor(options: Partial<KeptLogsOptions> = {}) {
    onTestFinished(() => rmSync(this.folder, { recursive: true }))
    this.logs = this.restart(options)
  }

  restart(options: Partial<KeptLogsOptions> = {}): KeptLogs {
    const { logDirectory, directory } = this
    const disk = { blocks: DISK_BYTES, bsize: 1, ffree: 0, files: 0 }
    const readDisk = async () => ({ ...disk, bavail: this.freeBytes - this.logs.bytes })
    const wallMs = () => this.nowMs
    this.logs = new KeptLogs({
      logDirectory,
      directory,
      bytesMax: 2 ** 30,
      log: silentLog,
      wallMs,
      readDisk,
      ...options,
    })
    return this.logs
  }

  /** Writes one log file for each text. A service named like `shop_web` is in the stack `shop`. */
  run(name: string, texts: readonly string[], given: Partial<Task> = {}): Task {
    const id = `task${String(++this.#count).padStart(12, '0')}`
    mkdirSync(join(this.logDirectory, id), { recursive: true })
    for (const [at, text] of texts.entries()) {
      const piece = {
        stream: 'stdout',
        timestampMs: ++this.nowMs,
        timestampNs: 0,
        text: Buffer.from(text),
      } as const
      appendFileSync(join(this.logDirectory, id, logFileName(at + 1)), encodeLogPiece(piece))
    }
    const [stack = '', service] = name.split('_')
    const labels = new Map(service === undefined ? [] : [[STACK_LABEL, stack]])
    const serviceAnnotations = { name, labels }
    return {
      ...emptyTask,
      id,
      nodeId: 'n1',
      serviceId: `id-${name}`,
      slot: 1,
      serviceAnnotations,
      ...given,
    }
  }

  async keep(name: string, texts: readonly string[], given: Partial<Task> = {}): Promise<string> {
    const task = this.run(name, texts, given)
    await this.logs.keep(task)
    return task.id
  }
}
