/** Runs the `TagFollower` while this node is a manager, and carries out its lookups and writes. */
import type { LocalImages } from '../../engine/runtime/node-stores.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { localCaller } from '../../manager/manager.ts'
import { type FollowerEffect, TagFollower } from '../../manager/tags/follower.ts'
import type { Question, Reply } from '../../manager/tags/lookups.ts'
import type { LoopPart, RoundTime } from '../io/main-loop.ts'
import { runJob } from '../jobs/run-job.ts'
import type { ManagerShell } from '../manager/manager-shell.ts'
import { type OwnerWriteOptions, writeAsOwner } from './owner-writes.ts'

type Manager = Pick<ManagerShell, 'view' | 'status' | 'write' | 'runner'>

export type TagShellOptions = OwnerWriteOptions & {
  /** Returns undefined while this node runs no manager. */
  readonly findManager: () => Manager | undefined
  readonly images: Pick<LocalImages, 'pollDigest' | 'pollTags'>
}

const TICK_MS = SECOND_MS
/** An answer often leads to the next question, so it brings the next tick forward. */
const ANSWERED_TICK_MS = 100
const LOOKUP_TIMEOUT_MS = 30 * SECOND_MS

export class TagShell implements LoopPart {
  readonly #options: TagShellOptions
  #current: { readonly shell: Manager; readonly follower: TagFollower } | undefined
  #nowMs = 0
  #tickedMs = -Infinity
  #isAnswered = false

  constructor(options: TagShellOptions) {
    this.#options = options
  }

  round({ wallMs, monotonicMs }: RoundTime): void {
    this.#nowMs = monotonicMs
    if (monotonicMs - this.#tickedMs < (this.#isAnswered ? ANSWERED_TICK_MS : TICK_MS)) return
    this.#tickedMs = monotonicMs
    this.#isAnswered = false
    const shell = this.#options.findManager()
    if (shell !== this.#current?.shell)
      this.#current = shell && { shell, follower: new TagFollower() }
    if (shell === undefined || this.#current === undefined) return
    const { follower } = this.#current
    const time = { wallMs, monotonicMs }
    runJob(shell.runner, 'tags', {
      tick: () => follower.tick(shell.view(), shell.status().isLeading, time),
      perform: (effect) => this.#perform(shell, follower, effect),
      reset: () => {
        this.#current = undefined
      },
    })
  }

  async #perform(shell: Manager, follower: TagFollower, effect: FollowerEffect): Promise<void> {
    if (effect.kind === 'ask') {
      const reply = await this.#ask(effect.ask)
      follower.answered(effect.ask.id, reply, this.#nowMs)
      this.#isAnswered = true
      return
    }
    const body = { kind: 'serviceFollow', serviceFollow: effect.request } as const
    const write =
      effect.kind === 'report'
        ? shell.write({ caller: localCaller, body })
        : writeAsOwner(this.#options, shell, {
            owner: effect.owner,
            body,
            action: 'follow tag',
            object: effect.name,
          })
    const error = await write.then(
      () => undefined,
      (cause: unknown) =>
        cause instanceof SwarmError ? cause : new SwarmError('internal', messageOf(cause)),
    )
    follower.written(effect.request.id, error, this.#nowMs)
  }

  async #ask({ kind, registry, image, registryAuth }: Question): Promise<Reply> {
    const { images, log } = this.#options
    const request = { image, registryAuth }
    const signal = AbortSignal.timeout(LOOKUP_TIMEOUT_MS)
    try {
      return kind === 'digest'
        ? { digest: await images.pollDigest(request, signal) }
        : { tags: await images.pollTags(request, signal) }
    } catch (error) {
      const message = signal.aborted
        ? `registry ${registry} did not answer within ${LOOKUP_TIMEOUT_MS / SECOND_MS} s`
        : messageOf(error)
      log.debug({ image, reason: message }, 'a followed image could not be checked')
      return { failure: { message, retryAfterMs: findRetryAfterMs(error) } }
    }
  }
}

/** Returns undefined unless the registry has answered with status 429. */
function findRetryAfterMs(error: unknown): number | undefined {
  if (!(error instanceof SwarmError) || error.facts['status'] !== 429) return undefined
  return Number(error.facts['retryAfterMs'] ?? 0)
}
