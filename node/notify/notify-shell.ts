/** Runs a manager's `Notifier`, and carries out its writes and deliveries. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { systemRandom } from '../../lib/io/random.ts'
import { removeFileSafely, writeFileSafely } from '../../lib/io/safe-file.ts'
import type { Log } from '../../lib/log.ts'
import type { ManagerStatus } from '../../manager/manager-interface.ts'
import { identifySwarm } from '../../manager/model/notify/swarm-name.ts'
import { Notifier, type NotifierEffect } from '../../manager/notify/notifier.ts'
import type { ProblemWatch } from '../../manager/problems/problem-watch.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import {
  decodeQuorumLoss,
  encodeQuorumLoss,
  type NotifyChange,
  type QuorumLoss,
  type QuorumStatus,
} from '../../proto/gen/notify.ts'
import type { LoopPart, RoundTime } from '../io/main-loop.ts'
import { runJob } from '../jobs/run-job.ts'
import { type ReadLogs, readLogTail } from './log-tail.ts'
import { sendNotice } from './send.ts'

export type NotifyShellOptions = {
  readonly raftId: number
  readonly clusterId: string
  readonly stateDirectory: string
  readonly runner: Runner
  readonly view: () => View
  readonly status: () => ManagerStatus
  readonly problems: Pick<ProblemWatch, 'listed' | 'isComplete'>
  readonly readLogs: ReadLogs
  readonly write: (change: NotifyChange) => Promise<unknown>
  readonly log: Log
}

const TICK_MS = 250

export class NotifyShell implements LoopPart {
  readonly #options: NotifyShellOptions
  #notifier: Notifier
  /** The file with a reported loss of the quorum, so that a restart does not report it again. */
  readonly #path: string
  #saved: QuorumLoss | undefined
  #tickedMs = -Infinity

  constructor(options: NotifyShellOptions) {
    this.#options = options
    this.#path = join(options.stateDirectory, `quorum-loss-${options.clusterId}`)
    this.#saved = findLoss(this.#path)
    this.#notifier = new Notifier(options.raftId, systemRandom, this.#saved)
  }

  /** Returns the answer for another manager's probe. */
  quorum(): QuorumStatus {
    return { hasLeader: this.#options.status().leaderId !== 0, loss: this.#notifier.loss }
  }

  heard(raftId: number, status: QuorumStatus): void {
    this.#notifier.heard(this.#options.view(), raftId, status)
  }

  round({ monotonicMs, wallMs }: RoundTime): void {
    if (monotonicMs - this.#tickedMs < TICK_MS) return
    this.#tickedMs = monotonicMs
    const { runner, raftId, view, status, problems } = this.#options
    const { isLeading, leaderId, members } = status()
    runJob(runner, 'notifications', {
      tick: () =>
        this.#notifier.tick({
          view: view(),
          isLeading,
          hasLeader: leaderId !== 0,
          members,
          problems: problems.listed,
          isComplete: problems.isComplete,
          monotonicMs,
          wallMs,
        }),
      perform: (effect) => this.#perform(this.#notifier, effect),
      reset: () => {
        this.#notifier = new Notifier(raftId, systemRandom, this.#saved)
      },
    })
    this.#save()
  }

  async #perform(notifier: Notifier, effect: NotifierEffect): Promise<void> {
    const { write, view, readLogs, log } = this.#options
    if (effect.kind === 'send') {
      const { spec, notice } = effect
      const hasLogs = spec.getsLogs && notice.logServiceId !== ''
      const tail = hasLogs ? `\n${await readLogTail(view(), readLogs, notice)}` : ''
      const whole = { ...notice, text: notice.text + tail }
      const result = await sendNotice(spec, whole, identifySwarm(view()))
      const facts = { destination: spec.name, key: notice.key, id: notice.id }
      if (result.error !== '')
        log.warn({ ...facts, reason: result.error }, 'a notification was not delivered')
      else if (spec.type !== 'heartbeat') log.info(facts, 'notification sent')
      notifier.sent(effect.key, result)
      this.#tickedMs = -Infinity
      return
    }
    try {
      await write(effect.change)
      notifier.written(effect.key, true)
      this.#tickedMs = -Infinity
    } catch (error) {
      log.debug({ error }, 'the state of a notification was not stored')
      notifier.written(effect.key, false)
    }
  }

  #save(): void {
    const { loss } = this.#notifier
    if (loss === this.#saved) return
    this.#saved = loss
    try {
      if (loss === undefined) removeFileSafely(this.#path)
      else writeFileSafely(this.#path, encodeQuorumLoss(loss))
    } catch (error) {
      this.#options.log.warn({ error }, 'a restart may report the loss of the quorum again')
    }
  }
}

function findLoss(path: string): QuorumLoss | undefined {
  try {
    return decodeQuorumLoss(readFileSync(path))
  } catch {
    return undefined
  }
}
