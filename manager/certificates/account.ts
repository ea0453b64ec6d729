/** The steps that create the swarm's ACME account and its local CA. All hosts share both. */
import {
  type AcmeAccount,
  emptyAcmeAccount,
  emptyRouting,
  type Routing,
} from '../../proto/gen/routes.ts'
import { getAcmeSpec } from '../model/routes/acme.ts'
import { findRouting } from '../model/routes/routes.ts'
import { type Attempt, ask } from './attempt.ts'
import type { Authority, Problem, Step } from './calls.ts'
import { newFailure, QUICK, SLOW } from './schedule.ts'

export function createLocalCa(attempt: Attempt): Step {
  return ask(attempt, [{ kind: 'create-ca' }, 'ca'], ({ ca }) =>
    storeKeys(attempt, { localCa: ca }),
  )
}

/** The key is stored before the authority learns of it, so a swarm never has two accounts. */
export function createAccountKey(attempt: Attempt): Step {
  const { directory } = getAcmeSpec(attempt.view)
  return ask(attempt, [{ kind: 'create-key' }, 'key'], ({ keyPem, thumbprint }) =>
    storeKeys(attempt, { account: { ...emptyAcmeAccount, directory, keyPem, thumbprint } }),
  )
}

/** Creates the account at the authority, or tells the authority a new contact. */
export function register(attempt: Attempt, authority: Authority): Step {
  const { account, spec } = authority
  return ask(
    attempt,
    [{ kind: 'register', authority }, 'url'],
    ({ url }) =>
      storeKeys(attempt, { account: { ...account, url, email: spec.email, failure: undefined } }),
    (later, problem) =>
      problem.type === 'accountDoesNotExist'
        ? forgetAccount(later, authority, problem)
        : failAccount(later, account, problem),
  )
}

/** Makes the leader register again, because the authority has lost the account. */
export function forgetAccount(attempt: Attempt, { account }: Authority, problem: Problem): Step {
  return failAccount(attempt, { ...account, url: '' }, { ...problem, isTemporary: true })
}

function failAccount(attempt: Attempt, account: AcmeAccount, problem: Problem): Step {
  const { message, isTemporary, retryAfterMs } = problem
  const { view, wallMs } = attempt
  const reason = `could not register at ${account.directory}: ${message}`
  const pace = isTemporary ? QUICK : SLOW
  const failure = newFailure(account.failure, reason, { view, wallMs, pace, retryAfterMs })
  return storeKeys(attempt, { account: { ...account, failure } })
}

function storeKeys({ view }: Attempt, part: Partial<Routing>): Step {
  const putKeys = { ...(findRouting(view) ?? emptyRouting), ...part }
  return { kind: 'write', change: { body: { kind: 'putKeys', putKeys } } }
}
