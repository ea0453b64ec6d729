/** Limits the objects of one deployment, which the leader handles in one step. */
import { refusal } from '../../lib/errors.ts'

const COUNTS_MAX = { services: 1_000, networks: 250, secrets: 1_000, configs: 1_000 } as const

/** Throws if a stack has too many objects of one kind. */
export function checkStackCounts(count: (kind: keyof typeof COUNTS_MAX) => number): void {
  for (const kind of ['services', 'networks', 'secrets', 'configs'] as const)
    if (count(kind) > COUNTS_MAX[kind])
      throw refusal(
        `a stack may have at most ${COUNTS_MAX[kind]} ${kind}: divide it into several stacks`,
      )
}
