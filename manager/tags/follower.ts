/**
 * TagFollower is the state machine that follows tags while its manager leads. At each tick it
 * compares every followed service with what its registry has answered, so a write that is lost is
 * simply sent again. `requests.ts` refuses the writes that an outdated view causes.
 *
 * All that must outlast a leader is in the service. A new leader begins with a check of each image.
 */

import { isEqual } from '../../lib/equal.ts'
import type { SwarmError } from '../../lib/errors.ts'
import type { ServiceFollow } from '../../proto/gen/follow-tag.ts'
import type { FollowOwner } from '../../proto/gen/following.ts'
import { type CodedNote, newNote } from '../../rules/reasons/codes.ts'
import { findOwnerFault } from '../model/following/owner.ts'
import type { Trouble } from '../model/following/state.ts'
import { formatImage, imageOf } from '../model/following/tag-failures.ts'
import { checkMayFollow, type Followed, listFollowed } from '../model/following/tag-status.ts'
import { findRegistryAuth, toImageUse } from '../model/logins/logins.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { type Choice, chooseImage } from './choice.ts'
import { type Ask, getPauseMs, Lookups, type Reply } from './lookups.ts'
import { withReport } from './requests.ts'

/** The caller reports the end of an `ask` to `answered`, and that of the others to `written`. */
export type FollowerEffect =
  | { readonly kind: 'ask'; readonly ask: Ask }
  | { readonly kind: 'report'; readonly request: ServiceFollow }
  | {
      readonly kind: 'deploy'
      readonly request: ServiceFollow
      readonly owner: FollowOwner
      readonly name: string
    }

export type FollowerTime = { readonly monotonicMs: number; readonly wallMs: number }

/** A value of a service, and the round in which this leader first saw it. */
type Seen<T> = { readonly value: T; readonly round: number }

type Refused = {
  readonly image: string
  readonly message: string
  readonly count: number
  readonly atMs: number
}

type Memory = {
  image: Seen<string>
  checks: Seen<number>
  /** The image of the write that is under way. It is empty for a report. */
  writing: string | undefined
  refused: Refused | undefined
}

/** The codes of writes that were late or lost. They say nothing about the image. */
const PASSING = ['aborted', 'unavailable', 'deadline-exceeded', 'cancelled', 'not-found']

export class TagFollower {
  readonly #lookups = new Lookups()
  #memories = new Map<string, Memory>()

  tick(view: View, isLeading: boolean, time: FollowerTime): readonly FollowerEffect[] {
    const round = this.#lookups.begin(time.monotonicMs)
    const active = (isLeading ? listFollowed(view) : [])
      .filter(({ following }) => following.pause === 'none')
      .map((followed) => ({ followed, memory: this.#recall(followed, round) }))
    this.#memories = new Map(active.map(({ followed, memory }) => [followed.service.id, memory]))
    const writes = active.flatMap(({ followed, memory }) => {
      const effect = isolate('services', followed.service.id, () =>
        this.#decide({ view, ...time }, followed, memory),
      )
      if (effect === undefined || memory.writing !== undefined) return []
      const { body } = effect.request
      memory.writing = body?.kind === 'deploy' ? body.deploy.image : ''
      return [effect]
    })
    return [...this.#lookups.end().map((ask) => ({ kind: 'ask', ask }) as const), ...writes]
  }

  answered(id: number, reply: Reply, monotonicMs: number): void {
    this.#lookups.answered(id, reply, monotonicMs)
  }

  written(serviceId: string, error: SwarmError | undefined, monotonicMs: number): void {
    const memory = this.#memories.get(serviceId)
    if (memory === undefined) return
    const { writing: image, refused } = memory
    memory.writing = undefined
    if (!image || error === undefined || PASSING.includes(error.code)) return
    const count = refused?.image === image ? refused.count + 1 : 1
    memory.refused = { image, message: error.message, count, atMs: monotonicMs }
  }

  #recall({ service, following }: Followed, round: number): Memory {
    const image = { value: imageOf(service.spec), round }
    const checks = { value: following.checksRequested, round }
    const memory = this.#memories.get(service.id)
    if (memory === undefined) return { image, checks, writing: undefined, refused: undefined }
    if (memory.image.value !== image.value) Object.assign(memory, { image, refused: undefined })
    if (memory.checks.value !== checks.value) Object.assign(memory, { checks, refused: undefined })
    return memory
  }

  #decide(
    at: FollowerTime & { readonly view: View },
    followed: Followed,
    memory: Memory,
  ): Exclude<FollowerEffect, { readonly kind: 'ask' }> | undefined {
    const { service, name, settings, following } = followed
    const { owner, checksRequested: checksDone } = following
    const fault = findOwnerFault(at, owner, (caller) =>
      checkMayFollow(at.view, caller, service.spec),
    )
    if (fault !== undefined || owner === undefined)
      return newReport(followed, { kind: 'rights', message: fault ?? '' })
    const choice = this.#choose(at.view, followed, memory)
    switch (choice.kind) {
      case 'unknown':
        return undefined
      case 'failed':
        if (!choice.isLasting && checksDone === following.checksDone) return undefined
        return newReport(followed, { kind: 'check', message: choice.message })
      case 'stay':
        return newReport(followed, undefined, choice.note)
      case 'deploy': {
        const { image } = choice
        const { refused } = memory
        const pauseMs = getPauseMs(refused?.count ?? 0, settings.intervalMs)
        if (refused?.image === image && at.monotonicMs < refused.atMs + pauseMs) {
          const message = `${formatImage(image)} was refused: ${refused.message}`
          return newReport(followed, { kind: 'deploy', message })
        }
        const deploy = { specVersion: service.specVersion, image, checksDone }
        const request = { id: service.id, body: { kind: 'deploy', deploy } } as const
        return { kind: 'deploy', request, owner, name }
      }
      default:
        return choice satisfies never
    }
  }

  #choose(view: View, followed: Followed, memory: Memory): Choice {
    const { service, settings, following } = followed
    const { registry, intervalMs } = settings
    const use = toImageUse(service.spec?.annotations, service.spec?.task?.container)
    const registryAuth = findRegistryAuth(view, use)
    const chooseSince = (sinceRound: number): Choice =>
      chooseImage(view, followed, (kind, image) =>
        this.#lookups.read({ kind, registry, image, registryAuth }, { sinceRound, intervalMs }),
      )
    const requested = following.checksRequested > following.checksDone ? memory.checks.round : 0
    const choice = chooseSince(requested)
    // A user may have deployed a push that is newer than the answer.
    return choice.kind === 'deploy' ? chooseSince(Math.max(requested, memory.image.round)) : choice
  }
}

/** Returns the write that stores the result of a check, unless it is stored already. */
function newReport(
  { service, following }: Followed,
  found: Trouble | undefined,
  note: CodedNote = newNote(''),
): { readonly kind: 'report'; readonly request: ServiceFollow } | undefined {
  const trouble = found && { ...found, sinceWallMs: 0 }
  const report = { checksDone: following.checksRequested, trouble, ...note }
  if (isEqual(withReport(following, report, 0), following)) return undefined
  return { kind: 'report', request: { id: service.id, body: { kind: 'report', report } } }
}
