/**
 * Makes a manager's usage history last. It loads and saves the file (`history-file.ts`), and gets
 * from each other manager what this one has missed: first everything, and then the news of each
 * minute. No failure here stops the manager, because it costs only a part of the charts.
 */
import { setImmediate as nextRound } from 'node:timers/promises'
import type { UsageHistory } from '../../api/usage-history.ts'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import type { Log } from '../../lib/log.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { View } from '../../manager/store/view.ts'
import type { Member } from '../../proto/gen/types.ts'
import {
  type UsagePage,
  type UsageRequest,
  usageHistoriesService,
} from '../../proto/gen/usage-history.ts'
import { newChannel, newClient } from '../../proto/grpc.ts'
import type { RoundTime } from '../io/main-loop.ts'
import { credentialsOf, type TransportIdentity } from '../io/node-tls.ts'
import type { HistoryFile } from './history-file.ts'

const CHECK_MS = SECOND_MS
/** A large history is saved less often, to spare the disk. */
const SAVE = { minMs: MINUTE_MS, maxMs: 15 * MINUTE_MS, bytesPerMs: 10 }
const PULL_MS = MINUTE_MS
const PULL_RETRY_MS = 2 * SECOND_MS
const PULL_DEADLINE_MS = 5 * MINUTE_MS
const SKEW_MAX_MS = MINUTE_MS
const FILL_WAIT_MS = 3 * SECOND_MS

type Time = Omit<RoundTime, 'isOver'>

export type HistoryShellOptions = {
  readonly history: UsageHistory
  readonly file: Pick<HistoryFile, 'path' | 'load' | 'save'>
  readonly nodeId: string
  readonly view: () => View
  readonly now: () => Time
  readonly listMembers: () => readonly Member[]
  readonly readPeer: (
    member: Member,
    request: UsageRequest,
    signal: AbortSignal,
  ) => AsyncIterable<UsagePage>
  readonly log: Log
}

type Peer = { dueMs: number; failures: number; sinceWallMs: number }

export class HistoryShell {
  readonly #options: HistoryShellOptions
  readonly #stop = new AbortController()
  /** Resolves once the file is loaded, and each other manager has been asked. */
  readonly #filled = Promise.withResolvers<void>()
  readonly #peers = new Map<string, Peer>()
  #loading: Promise<void> | undefined
  #isLoaded = false
  #saving: Promise<void> | undefined
  #saveMs = 0
  #hasSaveFailed = false
  #checked: Time | undefined

  constructor(options: HistoryShellOptions) {
    this.#options = options
  }

  round(time: Time): void {
    this.#loading ??= this.#load()
    const last = this.#checked
    const passedMs = time.monotonicMs - (last?.monotonicMs ?? -Infinity)
    if (!this.#isLoaded || passedMs < CHECK_MS) return
    this.#checked = time
    // A wrong clock has written to the wrong slots, so everything is fetched again.
    if (last && Math.abs(time.wallMs - last.wallMs - passedMs) > SKEW_MAX_MS) this.#peers.clear()
    if (time.monotonicMs >= this.#saveMs) this.#saving = this.#save()
    this.#pullDue(time)
  }

  /** Waits a moment if this manager has just started, and is still getting its past. */
  async untilFilled(): Promise<void> {
    await raceTimeout(this.#filled.promise, FILL_WAIT_MS)
  }

  /** Answers another manager. */
  async *serve({ sinceWallMs, nowWallMs }: UsageRequest): AsyncGenerator<UsagePage> {
    const { history, now } = this.#options
    await this.#loading
    if (!this.#isLoaded) throw new SwarmError('unavailable', 'this manager is still starting')
    if (Math.abs(now().wallMs - nowWallMs) > SKEW_MAX_MS)
      throw new SwarmError('failed-precondition', 'the clocks of the two managers differ')
    for (const page of history.listPages(sinceWallMs)) {
      yield page
      await nextRound()
    }
  }

  /** Saves the history once more. Nothing is written afterwards. */
  async close(): Promise<void> {
    this.#stop.abort()
    await this.#loading
    await this.#saving
    if (this.#isLoaded) await this.#save()
  }

  async #load(): Promise<void> {
    const { file, now, log } = this.#options
    await this.#merge(file.load()).catch((error: unknown) => {
      if (systemCodeOf(error) === 'ENOENT') return
      log.warn(
        { path: file.path, error: messageOf(error) },
        'could not read all of the usage history, so the charts have gaps unless another manager fills them',
      )
    })
    this.#saveMs = now().monotonicMs + SAVE.minMs
    this.#isLoaded = true
  }

  async #save(): Promise<void> {
    const { history, file, now, log } = this.#options
    this.#saveMs = Infinity
    let bytes = 0
    try {
      bytes = await file.save(history.listPages(0))
      this.#hasSaveFailed = false
    } catch (error) {
      if (!this.#hasSaveFailed)
        log.warn({ path: file.path, error: messageOf(error) }, 'could not save the usage history')
      this.#hasSaveFailed = true
    }
    const pauseMs = Math.min(SAVE.maxMs, Math.max(SAVE.minMs, bytes / SAVE.bytesPerMs))
    this.#saveMs = now().monotonicMs + pauseMs
  }

  #pullDue(time: Time): void {
    const members = this.#options.listMembers()
    for (const id of this.#peers.keys())
      if (!members.some(({ nodeId }) => nodeId === id)) this.#peers.delete(id)
    const pulls = members.flatMap((member) => {
      if (member.nodeId === this.#options.nodeId) return []
      const peer = this.#peers.getOrInsert(member.nodeId, { dueMs: 0, failures: 0, sinceWallMs: 0 })
      return peer.dueMs <= time.monotonicMs ? [this.#pull(member, peer, time.wallMs)] : []
    })
    // A new member does not know the others yet.
    if (pulls.length > 0 || members.length === 1)
      void Promise.all(pulls).then(() => this.#filled.resolve())
  }

  async #pull(member: Member, peer: Peer, nowWallMs: number): Promise<void> {
    const { readPeer, now, log } = this.#options
    peer.dueMs = Infinity
    try {
      const request = { sinceWallMs: peer.sinceWallMs, nowWallMs }
      await this.#merge(readPeer(member, request, this.#stop.signal))
      // Once this manager has much that is new, a power cut must not take it for long.
      if (peer.sinceWallMs === 0 && this.#saveMs < Infinity) this.#saveMs = 0
      peer.sinceWallMs = Math.max(1, nowWallMs - SKEW_MAX_MS)
      peer.failures = 0
      peer.dueMs = now().monotonicMs + PULL_MS
    } catch (error) {
      log.debug({ node: member.nodeId, error: messageOf(error) }, 'could not get a usage history')
      peer.dueMs = now().monotonicMs + Math.min(PULL_MS, PULL_RETRY_MS * 2 ** peer.failures++)
    }
  }

  async #merge(pages: AsyncIterable<UsagePage>): Promise<void> {
    const { history, view, now } = this.#options
    for await (const page of pages) {
      history.merge(view(), page, now().wallMs)
      await nextRound()
    }
  }
}

/** Reads another manager's history on a connection of its own, so that no heartbeat waits for it. */
export async function* readPeer(
  { nodeId, addr }: Member,
  identity: TransportIdentity,
  request: UsageRequest,
  signal: AbortSignal,
): AsyncGenerator<UsagePage> {
  const channel = newChannel(addr, { credentials: credentialsOf(identity, nodeId) })
  try {
    const client = newClient(channel, usageHistoriesService)
    yield* client.read(request, { deadlineMs: PULL_DEADLINE_MS, signal })
  } finally {
    channel.close()
  }
}
