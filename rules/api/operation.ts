/** An Operation declares one request of `/tsswarm/v1`. `operations.ts` lists them all. */
import { REASONS } from '../../lib/docker/refusals.ts'
import {
  about,
  count,
  type Infer,
  type ObjectSchema,
  object,
  type Schema,
  text,
  texts,
} from './schema.ts'

export type Operation = {
  /** The operation's name in generated client libraries. */
  readonly id: string
  readonly permission: string
  readonly summary: string
  readonly query?: ObjectSchema
  readonly body?: Schema
  /** A reply is one JSON value, lines of JSON, other content of a media type, or empty. */
  readonly reply?: Schema
  readonly lines?: Schema
  readonly content?: string
  /** The default is 200, or 204 for an empty reply. */
  readonly status?: number
  /** The errors by HTTP status, without those that every operation can return. */
  readonly refusals?: Readonly<Record<number, string>>
  readonly refusesUnknownParameters?: true
  /** The request is exempt from the usual timeout. */
  readonly isPatient?: true
  /** The body is a stream of bytes instead of JSON. */
  readonly isStreamed?: true
}

export type Operations = Readonly<Record<`${'GET' | 'POST' | 'DELETE'} /${string}`, Operation>>

export type Refusal = Infer<typeof Refusal>
export const Refusal = object(
  { message: about(text, 'what is wrong, and what to do') },
  {
    reason: about(text, `a code, if the refusal is one of ${REASONS.join(', ')}`),
    losses: about(texts, 'the volumes that the header Tsswarm-Accept-Loss must name to go on'),
    service: about(text, "the name of the stack's service that is refused"),
    serviceIndex: about(count, "that service's index in the request, in place of its name"),
    volume: about(text, "that service's volume, if it has the fault"),
    fault: about(text, 'the message without the service and the volume'),
    line: about(count, 'the line of the Compose file that has the fault'),
  },
)

export const OWN_PATH = '/tsswarm/v1'

export function getStatus({ status, reply, lines, content }: Operation): number {
  return status ?? (reply || lines || content ? 200 : 204)
}
