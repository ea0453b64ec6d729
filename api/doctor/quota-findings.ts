/** Checks for `tsswarm doctor` whether the services of a token use more than its quota. */

import { isExpired } from '../../manager/model/access/access.ts'
import { newUsageMeter, RESOURCES } from '../../manager/model/access/quota.ts'
import type { View } from '../../manager/store/view.ts'
import { formatQuota } from '../../rules/quota.ts'
import type { Finding } from './findings.ts'

/** Returns a warning for each such token. Only an administrator's view contains tokens. */
export function checkQuotas(view: View, wallMs: number): readonly Finding[] {
  const measure = newUsageMeter(view)
  return [...view.tokens.list()].flatMap((token): readonly Finding[] => {
    const { name, quota } = token
    if (quota === undefined || isExpired(token, wallMs)) return []
    const usage = measure(token)
    return RESOURCES.filter((each) => quota[each] > 0 && usage[each] > quota[each]).map((each) => ({
      check: 'quotas',
      result: 'warning',
      message: `token "${name}" has a quota of ${formatQuota({ [each]: quota[each] })}, but its services use ${formatQuota({ [each]: usage[each] })}`,
      advice:
        'it cannot add more: scale its services down, or replace it with a token that has a larger quota',
    }))
  })
}
