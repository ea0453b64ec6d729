/** Sends one notice to one destination. The code for each protocol is loaded on demand. */
import { messageOf } from '../../lib/errors.ts'
import { withTimeout } from '../../lib/io/timeout.ts'
import { formatServer, SEND_TIMEOUT_MS } from '../../manager/model/notify/destinations.ts'
import type { SwarmIdentity } from '../../manager/model/notify/swarm-name.ts'
import {
  type DeliveryResult,
  type DestinationSpec,
  emptyDeliveryResult,
  type Notice,
} from '../../proto/gen/notify.ts'
import { withoutOutput } from '../../rules/reasons/quoted-output.ts'

const HINTS: readonly (readonly [RegExp, string])[] = [
  [/self.signed|unable to (?:verify|get)/i, 'if the server has a CA of its own, name it with --ca'],
  [/wrong version number/i, 'the server does not use TLS on this port'],
]

/** Never throws. The error in the result contains neither the URL's path nor the password. */
export async function sendNotice(
  spec: DestinationSpec,
  whole: Notice,
  swarm: SwarmIdentity,
  timeoutMs: number = SEND_TIMEOUT_MS,
): Promise<DeliveryResult> {
  const notice = spec.getsLogs
    ? whole
    : { ...whole, title: withoutOutput(whole.title), text: withoutOutput(whole.text) }
  const over = new AbortController()
  const send = async (): Promise<DeliveryResult> =>
    spec.type === 'email'
      ? (await import('./email.ts')).sendMail(spec, notice, swarm, over.signal)
      : (await import('./http.ts')).sendRequest(spec, notice, swarm, over.signal)
  const newError = (): Error => new Error(`no answer within ${timeoutMs / 1000} s`)
  const result = await withTimeout(send(), timeoutMs, newError).catch((error: unknown) => ({
    ...emptyDeliveryResult,
    error: describeError(error),
  }))
  over.abort()
  if (result.error === '') return result
  return { ...result, error: `${formatServer(spec)}: ${withoutSecrets(result.error, spec)}` }
}

function describeError(error: unknown): string {
  // A host with several addresses gives one error for each, and no message of its own.
  const text = messageOf(error instanceof AggregateError ? error.errors[0] : error).trim()
  const hint = HINTS.find(([pattern]) => pattern.test(text))?.[1]
  return hint === undefined ? text || 'the cause is unknown' : `${text.split(';')[0]}: ${hint}`
}

/** A server may repeat parts of the request in its answer. */
function withoutSecrets(text: string, { url, password }: DestinationSpec): string {
  const { pathname = '', search = '' } = URL.parse(url) ?? {}
  const parts = `${pathname}${search}`.split(/[/?&=]/).filter(({ length }) => length >= 6)
  return [password, ...parts].reduce(
    (rest, each) => (each ? rest.replaceAll(each, '…') : rest),
    text,
  )
}
