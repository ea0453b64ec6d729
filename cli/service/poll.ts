/** PollResult is what the CLI reads in one poll of a service that it waits for. */
import type { Json } from '../../lib/json/json.ts'

export type PollResult = {
  readonly service: Json
  /** The tasks that were created from the service's current spec. */
  readonly tasks: readonly Json[]
  readonly nodes: readonly Json[]
  readonly nowMs: number
}
