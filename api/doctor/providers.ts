/**
 * Tests from this manager whether people can sign in at each provider, and reviews the rules of the
 * tokens that trust them (docs/sign-in.md).
 */
import { SwarmError } from '../../lib/errors.ts'
import type { ApiCaller } from '../../manager/model/access/access.ts'
import { findRuleFault, listPeopleTokens } from '../../manager/model/access/people.ts'
import type { View } from '../../manager/store/view.ts'
import { findRuleWarning } from '../../rules/sign-in/providers.ts'
import type { SignIns } from '../people/sign-ins.ts'
import type { Finding } from './findings.ts'

const ADVICE =
  'check the provider, and the way to it from the managers; "tsswarm token update NAME --trust-people URL --client-secret-file FILE" sets a new secret'

export async function examineProviders(signIns: SignIns): Promise<readonly Finding[]> {
  const examine = async (issuer: string): Promise<Finding> => {
    try {
      await signIns.probe(issuer)
      return { check: 'sign-in', result: 'ok', message: `${issuer} accepts the client`, advice: '' }
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      const advice = error.code === 'unavailable' ? ADVICE : ''
      return { check: 'sign-in', result: 'problem', message: error.message, advice }
    }
  }
  return Promise.all((await signIns.list()).Issuers.map(examine))
}

/** Only administrators may list the tokens, so the others get no findings. */
export function reviewRules(view: View, caller: ApiCaller): readonly Finding[] {
  return (caller.isAdmin ? listPeopleTokens(view) : []).flatMap(({ name, trust }): Finding[] => {
    const fault = findRuleFault(trust)
    const text = fault ?? findRuleWarning(trust.issuer, trust.claims)
    if (text === undefined) return []
    const message = `token ${name} ${fault ? 'locks people out' : 'has a weak rule'}: ${text}`
    const advice = `give the whole rule to "tsswarm token update ${name} --trust-people ${trust.issuer}"`
    return [{ check: 'sign-in', result: fault ? 'problem' : 'warning', message, advice }]
  })
}
