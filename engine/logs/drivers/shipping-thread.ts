/**
 * The thread that sends container logs to log servers and compresses rotated log files. It finds
 * containers by scanning the log directory, at startup and whenever the main thread sends the
 * message `look`. It reports errors and dropped lines to the main thread.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { parentPort, workerData } from 'node:worker_threads'
import { newId } from '../../../lib/id.ts'
import { systemRandom } from '../../../lib/io/random.ts'
import { isCompressed, isServerDriver, parseLogDriver } from '../../../rules/log-driver.ts'
import { type LogTarget, parseLogTarget } from '../../../rules/log-target.ts'
import { ConnectionSender } from './connection-sender.ts'
import { DatagramSender } from './datagram-sender.ts'
import { type DriverFile, readDriverFile } from './driver-file.ts'
import { compressFullFiles } from './file-compressor.ts'
import { newFluentdFormat } from './fluentd-format.ts'
import { newGelfFormat } from './gelf-format.ts'
import { newJournaldFormat } from './journald-format.ts'
import type { LogSender } from './log-sender.ts'
import type { FromShipping, ShippingStart } from './log-shipping.ts'
import { Shipment } from './shipment.ts'
import type { LineFormat } from './shipped-line.ts'
import { readShipped } from './shipped-state.ts'
import { newSyslogFormat } from './syslog-format.ts'
import { UnixDatagrams } from './unix-datagrams.ts'

const COMPRESS_MS = 5_000

const main = parentPort
if (main === null) throw new Error('shipping-thread.ts runs as a worker thread only')
const post = (message: FromShipping): void => main.postMessage(message)

const { logDirectory }: ShippingStart = workerData
const epoch = newId(systemRandom)
const running = new Set<string>()
/** Maps each container with log compression to its maximum number of log files. */
const compressed = new Map<string, number>()
const abort = new AbortController()

main.on('message', (message: 'look' | 'end') => {
  if (message === 'look') scanFolders()
  else {
    abort.abort()
    main.close()
  }
})
scanFolders()
compressAll()

function scanFolders(): void {
  for (const taskId of readdirSync(logDirectory)) {
    const folder = join(logDirectory, taskId)
    if (running.has(taskId) || readShipped(folder).isDone) continue
    const file = readDriverFile(folder)
    if (file === undefined) continue
    if (isCompressed(file.driver)) compressed.set(taskId, parseLogDriver(file.driver).fileCount)
    if (isServerDriver(file.driver.name)) ship(taskId, folder, file)
  }
}

function ship(taskId: string, folder: string, file: DriverFile): void {
  running.add(taskId)
  const target = parseLogTarget(file.driver, 'LogDriver.Options')
  const shipment = new Shipment({
    folder,
    target,
    signal: abort.signal,
    limits: parseLogDriver(file.driver),
    format: newFormat(target, file),
    sender: newSender(target),
    report: (news) => post({ kind: 'news', taskId, address: target.address, ...news }),
  })
  shipment
    .run()
    .catch((error: unknown) => post({ kind: 'failed', taskId, reason: String(error) }))
    .finally(() => {
      running.delete(taskId)
      post({ kind: 'ended', taskId })
    })
}

function newFormat({ protocol, address }: LogTarget, { source }: DriverFile): LineFormat {
  switch (protocol.kind) {
    case 'syslog':
      return newSyslogFormat(protocol, source, {
        transport: address.kind,
        pid: process.pid,
        offsetMinutes: (ms) => -new Date(ms).getTimezoneOffset(),
      })
    case 'gelf':
      return newGelfFormat(protocol, source, {
        isDatagram: address.kind === 'udp',
        random: systemRandom,
      })
    case 'fluentd':
      return newFluentdFormat(protocol, source, systemRandom)
    case 'journald':
      return newJournaldFormat(source, epoch)
    default:
      return protocol satisfies never
  }
}

function newSender(target: LogTarget): LogSender {
  const { address } = target
  if (address.kind === 'unixgram') return new UnixDatagrams(address.path)
  return address.kind === 'udp' ? new DatagramSender(address) : new ConnectionSender(target)
}

/**
 * Compresses rotated log files, one container at a time. Compression is CPU-bound, so running
 * several at once would not be faster.
 */
function compressAll(): void {
  const work = async (): Promise<void> => {
    for (const [taskId, fileCount] of compressed)
      if (!(await compressFullFiles(join(logDirectory, taskId), fileCount)))
        compressed.delete(taskId)
  }
  work()
    .catch((error: unknown) => post({ kind: 'failed', taskId: '', reason: String(error) }))
    .finally(() => {
      if (!abort.signal.aborted) setTimeout(compressAll, COMPRESS_MS)
    })
}
