/** Declares the operations with which people sign in at their provider (docs/sign-in.md). */
import type { Operations } from './operation.ts'
import { about, count, type Infer, list, object, text, time } from './schema.ts'

const Issuer = about(text, 'the URL of the provider')
const Secret = about(text, 'what the start has returned; only this client may know it')
const Renewal = about(text, 'renews or ends the sign-in; each renewal replaces it')

export type SignInJson = Infer<typeof SignInJson>
const SignInJson = object(
  {
    Person: about(text, "the person's verified email address, or the subject with a label"),
    Token: about(text, 'the name of the token that trusts the person'),
    Role: text,
    Pass: about(text, 'a bearer token for all managers'),
    ExpiresAt: about(time, 'when the pass expires'),
    Renewal,
  },
  { RenewSeconds: about(count, 'when to renew; absent if the provider allows no renewal') },
)

export const SIGN_IN = {
  'GET /sign-in': {
    id: 'listProviders',
    permission: 'public',
    summary: 'The providers at which people can sign in',
    reply: object({
      Issuers: list(Issuer),
      Address: about(text, "the URL of the API's host; empty without a provider"),
    }),
  },
  'POST /sign-in/start': {
    id: 'startSignIn',
    permission: 'public',
    summary: 'Returns the page of the provider at which a person signs in. It stores nothing.',
    body: object({ Issuer }),
    reply: object({ URL: text, Secret, State: about(text, 'the state in that URL') }),
    refusals: { 404: 'no token trusts the people of this provider' },
  },
  'POST /sign-in/finish': {
    id: 'finishSignIn',
    permission: 'public',
    summary: "Exchanges the provider's answer for one pass for each token that trusts the person",
    body: object({
      Issuer,
      Secret,
      Answer: about(text, 'the query with which the provider has sent the browser back'),
    }),
    status: 201,
    reply: list(SignInJson),
    refusals: {
      401: 'the answer is not valid, or no token trusts the person',
      404: 'no token trusts the people of this provider',
    },
  },
  'POST /sign-in/renew': {
    id: 'renewSignIn',
    permission: 'public',
    summary: 'Asks the provider about the person again, and returns a new pass',
    body: object({ Renewal }),
    status: 201,
    reply: SignInJson,
    refusals: { 401: 'the sign-in has ended' },
  },
  'POST /sign-in/end': {
    id: 'endSignIn',
    permission: 'public',
    summary: 'Ends a sign-in, its passes and its open requests on all managers',
    body: object({ Renewal }),
  },
} as const satisfies Operations
