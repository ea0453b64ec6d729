/**
 * Finds the services that cannot follow their tag. An image that was rolled back is no problem
 * here, because the result of its update reports it.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { FollowTroubleKind } from '../../proto/gen/following.ts'
import { formatSource } from '../model/following/tag-settings.ts'
import { type Followed, getTagStatus, listFollowed } from '../model/following/tag-status.ts'
import type { Facts } from './facts.ts'
import { type Problem, subjectOfService } from './problem.ts'

/** A check that a user has asked for stores its first error. The next attempt comes after 10 s. */
const CHECK_DELAY_MS = 15 * SECOND_MS

export function findFollowedTagProblems({ view }: Pick<Facts, 'view'>): readonly Problem[] {
  // A registry that is down, or a token that was removed, is one cause for many services.
  const firstKeys = new Map<string, string>()
  return listFollowed(view).flatMap((followed): readonly Problem[] => {
    const { service, name, settings, following } = followed
    const kind = following.pause === 'restore' ? 'restore' : following.trouble?.kind
    if (kind === undefined) return []
    const key = `follow ${service.id}`
    const cause = getTagStatus(followed).message
    const shared = cause.replaceAll(`${settings.repository}:${settings.tag}`, settings.registry)
    const first = firstKeys.getOrInsert(shared, key)
    return [
      {
        key,
        check: 'following',
        severity: kind === 'restore' ? 'warning' : 'problem',
        subject: subjectOfService(service),
        title: `service ${name} does not follow ${formatSource(settings)}`,
        cause,
        fix: getFix(followed, kind),
        follows: first === key ? [] : [first],
        delayMs: kind === 'check' ? CHECK_DELAY_MS : 0,
      },
    ]
  })
}

function getFix({ name, settings }: Followed, kind: FollowTroubleKind | 'restore'): string {
  const resume = `tsswarm service follow resume ${name}`
  const check = `tsswarm service follow run ${name}`
  return {
    restore: `if this swarm replaces the original, run: ${resume}`,
    rights: `take it over with your own rights: ${resume}`,
    deploy: `remove that obstacle, and run: ${check}`,
    check: `make sure that the managers can read the image from ${settings.registry}, and run: ${check}`,
  }[kind]
}
