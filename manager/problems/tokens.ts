/** Finds the tokens that are paused, and those whose services use more than their quota. */
import { formatQuota } from '../../rules/quota.ts'
import { isExpired } from '../model/access/access.ts'
import { newUsageMeter, RESOURCES } from '../model/access/quota.ts'
import { formatNames } from '../model/routes/status.ts'
import type { Facts } from './facts.ts'
import { ADMINISTRATORS, type Problem } from './problem.ts'

export function findPausedTokens({ view, wallMs }: Facts): readonly Problem[] {
  const paused = [...view.tokens.list()].filter((each) => each.isPaused && !isExpired(each, wallMs))
  if (paused.length === 0) return []
  return [
    {
      key: 'tokens',
      check: 'sign-in',
      severity: 'warning',
      subject: ADMINISTRATORS,
      title: `these tokens are paused: ${formatNames(paused.map(({ name }) => name).toSorted())}`,
      cause: 'the swarm was restored, and they may have been removed before that',
      fix: "see their rights with 'tsswarm token ls', and run 'tsswarm token resume NAME' or 'tsswarm token rm NAME'",
    },
  ]
}

export function findQuotaProblems({ view, wallMs }: Facts): readonly Problem[] {
  const measure = newUsageMeter(view)
  return [...view.tokens.list()].flatMap((token): readonly Problem[] => {
    const { id, name, quota } = token
    if (quota === undefined || isExpired(token, wallMs)) return []
    const usage = measure(token)
    return RESOURCES.filter((each) => quota[each] > 0 && usage[each] > quota[each]).map((each) => ({
      key: `quota ${id} ${each}`,
      check: 'quotas',
      severity: 'warning',
      subject: ADMINISTRATORS,
      title: `token "${name}" has a quota of ${formatQuota({ [each]: quota[each] })}, but its services use ${formatQuota({ [each]: usage[each] })}`,
      cause: '',
      fix: 'it cannot add more: scale its services down, or replace it with a token that has a larger quota',
    }))
  })
}
