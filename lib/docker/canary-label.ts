/**
 * A service with this label releases each new version through a canary (docs/canaries.md). It is a
 * label so that every Docker client can set it and none drops it. `rules/canary.ts` reads the value.
 */
export const CANARY_LABEL = 'tsswarm.canary'

/** The parts of a canary's settings, as the user wrote them. */
export type CanaryParts = Readonly<
  Record<'share' | 'promote' | 'observe' | 'requests', string | undefined>
>

/** Returns a text such as `10%,promote=auto`, which is empty if no part is given. */
export function formatCanaryParts({ share, ...options }: CanaryParts): string {
  const given = Object.entries(options).filter(([, value]) => value !== undefined)
  return [...(share === undefined ? [] : [share]), ...given.map((pair) => pair.join('='))].join(',')
}
