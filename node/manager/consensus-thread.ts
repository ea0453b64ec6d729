/**
 * The consensus thread runs Raft, its log on disk, and the connections to the other managers. It is
 * separate from the main thread, so that API requests, scheduling and the collection of their
 * garbage cannot delay a heartbeat. If the log fails, the process ends.
 *
 * The thread feeds clock ticks, Raft messages and the main thread's inputs into the `Consensus`
 * state machine. It then carries out the resulting actions in this order:
 * 1. It sends messages.
 * 2. It appends all pending data to the log, with one write and one sync.
 * 3. It runs the actions that require this data to be on disk.
 */
import '../../lib/io/module-pack.ts'
import { writeSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { parentPort, workerData } from 'node:worker_threads'
import { isDiskError } from '../../lib/disk.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { CommitNotifier } from '../../manager/consensus/commit-notifier.ts'
import { Consensus } from '../../manager/consensus/consensus.ts'
import type { MainEvent } from '../../manager/consensus/consensus-interface.ts'
import { MessageCoalescer } from '../../manager/consensus/message-coalescer.ts'
import { loadSnapshot, Persister } from '../../manager/consensus/persist.ts'
import { TICK_MS } from '../../manager/consensus/raft-config.ts'
import type { Message } from '../../manager/raft/message.ts'
import type { DataKeys } from '../../manager/wal/seal.ts'
import { type OpenedWal, openWal } from '../../manager/wal/wal.ts'
import { LOG_MARK } from '../identity/identity.ts'
import { readClaims } from '../io/certificate.ts'
import { NodeDisk } from '../io/disk.ts'
import { watchIdleMemory } from '../io/idle-memory.ts'
import { LOG_FOLDER } from '../io/log-folder.ts'
import { RaftTransport } from '../io/raft-transport.ts'
import type { ConsensusStart, FromThread, ThreadMetrics, ToThread } from './consensus-port.ts'

/**
 * How many batches of Raft output (writes, messages and events) the thread may process before it
 * yields to the event loop.
 */
const ROUNDS_MAX = 64
/**
 * While the disk is full, the Raft log write is retried every `RETRY_TICKS` Raft ticks (half a
 * second). A warning is logged every `WARN_TICKS` ticks (one minute).
 */
const RETRY_TICKS = 10
const WARN_TICKS = 1_200
/** How often the consensus thread polls for free space if the disk is full at startup. */
const SPACE_CHECK_MS = 1_000

const STDERR = 2

const port = parentPort
if (port === null) throw new Error('consensus-thread.ts runs as a worker thread only')
const post = (message: FromThread, transfer: ArrayBuffer[] = []): void =>
  port.postMessage(message, transfer)

const start: ConsensusStart = workerData
const log = logTo(post)
const progress = new Int32Array(start.progress)
const opened = await openWithSpace()
if (opened.torn !== undefined) log.warn({ ...opened.torn }, 'torn record dropped')

const consensus = new Consensus({
  raftId: start.raftId,
  random: systemRandom,
  log,
  hardState: opened.hardState,
  entries: opened.entries,
  snapshot: loadSnapshot(opened),
  snapshotInterval: start.snapshotInterval,
})

const transport = new RaftTransport({
  raftId: start.raftId,
  clusterId: start.clusterId,
  epoch: start.epoch,
  listen: start.listen,
  identity: start.identity,
  readClaims,
  log,
  admits: (raftId, nodeId) => consensus.admits(raftId, nodeId),
  onMessage: (message) => feed(() => consensus.step({ kind: 'message', message })),
  onPeer: (raftId, state) => feed(() => consensus.step({ kind: 'peer', raftId, state })),
  onUnreachable: (raftId) => feed(() => consensus.step({ kind: 'unreachable', raftId })),
  onSnapshotSent: (raftId, outcome) =>
    feed(() => consensus.step({ kind: 'snapshot-sent', raftId, outcome })),
  onShutOut: (epoch) => post({ kind: 'shut-out', epoch }),
})

const coalescer = new MessageCoalescer()
let coalescerTimer: NodeJS.Timeout | undefined
const notifier = new CommitNotifier()
let notifierTimer: NodeJS.Timeout | undefined
const persister = new Persister(opened.wal)
let ticks = 0
let isScheduled = false
let isClosing = false
let snapshotsInstalled = 0
let postedMetrics: ThreadMetrics | undefined
/** New encryption keys that the Raft log has not switched to yet. */
let newKeys: DataKeys | undefined

/**
 * Passes an input to the consensus state machine. Inputs that arrive together are batched into one
 * disk write and one sync.
 */
function feed(step: () => void): void {
  guarded(step)
  if (isScheduled) return
  isScheduled = true
  setImmediate(() => {
    isScheduled = false
    guarded(processReady)
  })
}

function processReady(): void {
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const ready = consensus.ready()
    if (ready === undefined) return
    // Delivers committed entries to the main thread before sending messages to other managers,
    // because users are waiting on those entries.
    notifyMain(ready.events)
    send(ready.send)
    if (ready.fatal !== undefined) endProcess(ready.fatal)
    if (ready.persist.length > 0) {
      snapshotsInstalled += ready.persist.filter((effect) => effect.snapshot !== undefined).length
      persister.add(ready.persist)
      writeLog()
    }
  }
  feed(() => undefined)
}

/**
 * Writes pending data to the Raft log. If the disk is full, nothing is acknowledged, and the write
 * is retried until it succeeds.
 */
function writeLog(): void {
  const wasFull = persister.isFull
  const sequence = persister.run()
  if (sequence !== undefined) consensus.step({ kind: 'persisted', sequence })
  if (persister.isFull === wasFull) return
  consensus.step({ kind: 'disk', isFull: persister.isFull })
  if (persister.isFull) log.error({}, 'disk full, nothing is written or acknowledged')
  else log.info({}, 'disk has space again')
}

/**
 * Creates the Raft log's next segment file ahead of time, so that a full disk is detected while the
 * current segment still has room.
 */
function prepareSegment(): void {
  try {
    opened.wal.prepare()
  } catch (error) {
    if (!isDiskError(error, 'enospc') || opened.wal.isStopped) throw error
    if (ticks % WARN_TICKS === 0) log.warn({}, 'disk full, the log has no room to grow')
  }
}

/**
 * Switches the Raft log to the new encryption keys. The switch requires a new segment file. If the
 * disk is too full to create one, the old keys stay in use until a later call succeeds.
 */
function useNewKeys(): void {
  if (newKeys === undefined) return
  try {
    opened.wal.setKeys(newKeys)
    newKeys = undefined
  } catch (error) {
    if (!isDiskError(error, 'enospc') || opened.wal.isStopped) throw error
  }
}

/**
 * Kills the process from the consensus thread. This is the last resort when the main thread is
 * blocked, so it must work even if everything else has failed.
 */
function endProcess(reason: string): never {
  try {
    // Write the message directly to the file descriptor. In a worker thread, `process.stderr` goes
    // through the main thread, and the daemon is being killed because that thread hangs.
    writeSync(
      STDERR,
      `${JSON.stringify({ level: 'error', msg: 'the daemon is exiting after a fatal error', reason })}\n`,
    )
  } finally {
    process.kill(process.pid, 'SIGKILL')
  }
  throw new Error(reason)
}

function send(messages: readonly Message[]): void {
  if (messages.length === 0) return
  transmit(coalescer.add(messages, performance.now()))
  armOutbox()
}

function armOutbox(): void {
  const waitMs = coalescer.waitMs(performance.now())
  if (waitMs === undefined || coalescerTimer !== undefined) return
  coalescerTimer = setTimeout(() => {
    coalescerTimer = undefined
    transmit(coalescer.takeDue(performance.now()))
    armOutbox()
  }, Math.ceil(waitMs))
}

function transmit(messages: readonly Message[]): void {
  if (messages.length > 0) transport.send(messages)
}

/**
 * Sends events to the main thread. On the leader they are sent immediately, because clients are
 * waiting for them. On a follower, committed log entries are briefly buffered and sent as a batch.
 */
function notifyMain(events: readonly MainEvent[]): void {
  const isLeader = consensus.status().role === 'leader'
  postEvents(notifier.add(events, { isLeader, nowMs: performance.now() }))
  armHold()
}

function armHold(): void {
  const waitMs = notifier.waitMs(performance.now())
  if (waitMs === undefined || notifierTimer !== undefined) return
  notifierTimer = setTimeout(() => {
    notifierTimer = undefined
    postEvents(notifier.takeDue(performance.now()))
    armHold()
  }, Math.ceil(waitMs))
}

/**
 * Posts events to the main thread. A byte array may be a view of a much larger buffer, which
 * `postMessage` would clone in full. So each array is copied into a buffer of its own, and that
 * buffer is transferred.
 */
function postEvents(events: readonly MainEvent[]): void {
  if (events.length === 0) return
  const transfer: ArrayBuffer[] = []
  const owned = (bytes: Uint8Array): Uint8Array => {
    if (bytes.length === 0) return bytes
    const buffer = new ArrayBuffer(bytes.length)
    const copy = new Uint8Array(buffer)
    copy.set(bytes)
    transfer.push(buffer)
    return copy
  }
  const outgoing = events.map((event): MainEvent => {
    if (event.kind === 'members') transport.setMembers(event.members)
    if (event.kind === 'install') return { ...event, store: owned(event.store) }
    if (event.kind !== 'committed') return event
    return {
      ...event,
      entries: event.entries.map((entry) => ({ ...entry, data: owned(entry.data) })),
    }
  })
  post({ kind: 'events', events: outgoing }, transfer)
}

function receive(message: ToThread): void {
  switch (message.kind) {
    case 'inputs':
      feed(() => {
        for (const input of message.inputs) consensus.step(input)
      })
      break
    case 'identity':
      transport.setIdentity(message.identity)
      break
    case 'bar':
      transport.updateDenyList(message.nodes)
      break
    case 'found':
      transport.overrideAddress(message.nodeId, message.host)
      break
    case 'keys':
      newKeys = message.keys
      useNewKeys()
      break
    case 'close':
      close()
      break
    default:
      message satisfies never
  }
}

function close(): void {
  if (isClosing) return
  isClosing = true
  clearInterval(timer)
  guarded(processReady)
  clearTimeout(coalescerTimer)
  transmit(coalescer.flush())
  clearTimeout(notifierTimer)
  postEvents(notifier.flush(performance.now()))
  opened.wal.sync()
  transport.close()
  port?.close()
}

/**
 * Calls `work` and terminates the daemon if an assertion fails, because Raft, the log or the
 * cluster state may be corrupt. The main thread is asked to exit. If it is blocked, the consensus
 * thread kills the process.
 */
function guarded(work: () => void): void {
  try {
    work()
  } catch (error) {
    const reason = reasonOf(error)
    if (consensus.isMainStalled) endProcess(reason)
    post({ kind: 'fatal', reason })
    throw error
  }
}

/**
 * Formats an error for display. A SwarmError needs only its message. Any other error is a bug, so
 * its stack trace is included.
 */
function reasonOf(error: unknown): string {
  if (error instanceof SwarmError) return error.message
  return error instanceof Error ? (error.stack ?? error.message) : String(error)
}

function logTo(send: (message: FromThread) => void): Log {
  const at =
    (level: 'error' | 'warn' | 'info' | 'debug') =>
    (fields: Readonly<Record<string, unknown>>, message: string): void =>
      send({ kind: 'log', level, fields, message })
  const made: Log = {
    error: at('error'),
    warn: at('warn'),
    info: at('info'),
    debug: start.isDebug ? at('debug') : () => undefined,
    trace: () => undefined,
    child: () => made,
  }
  return made
}

/** Each message wakes the main thread, so an idle manager sends none. */
function postMetrics(): void {
  const { commit, applied } = consensus.status()
  const metrics = { commit, applied, snapshotsInstalled }
  if (isEqual(metrics, postedMetrics)) return
  postedMetrics = metrics
  post({ kind: 'metrics', metrics })
}

port.on('message', (message: ToThread) => guarded(() => receive(message)))

const timer = setInterval(() => {
  guarded(() => {
    const counter = Atomics.load(progress, 0)
    consensus.step({ kind: 'main-progress', counter })
    feed(() => consensus.tick())
    ticks++
    if (persister.isFull && ticks % RETRY_TICKS === 0) feed(writeLog)
    if (!persister.isFull) {
      useNewKeys()
      prepareSegment()
    }
    postMetrics()
  })
}, TICK_MS)

const listenPort = await transport.listen()
transport.setMembers(consensus.listMembers())
post({ kind: 'listening', port: listenPort })
feed(() => undefined)
watchIdleMemory()

/**
 * Opens the Raft log. Opening creates a new file, so if the disk is full, this function waits for
 * free space.
 */
async function openWithSpace(): Promise<OpenedWal> {
  for (let look = 0; ; look++) {
    try {
      return openWal(new NodeDisk(start.directory), LOG_FOLDER, {
        identity: { clusterId: start.clusterId, raftId: start.raftId },
        keys: start.keys,
        random: systemRandom,
        mark: LOG_MARK,
      })
    } catch (error) {
      if (!isDiskError(error, 'enospc')) throw error
      if (look % 60 === 0)
        log.error(
          { directory: start.directory, reason: error.message },
          'disk full: this manager will start once 32 MB of space is free',
        )
      await delay(SPACE_CHECK_MS)
    }
  }
}
