/** Defines what a case of the `scale` benchmark gets and what it provides. */
import { callApi } from '../../deploy/quickstart/api.ts'
import type { Host, State } from '../../deploy/quickstart/cluster.ts'

export type Trial = {
  readonly state: State
  readonly host: Host
  readonly size: number
  /** Runs `work` and records its cost. Work outside of a step is not measured. */
  readonly step: (name: string, work: () => Promise<unknown>) => Promise<void>
}

export type Case = {
  /** The full size of the input, counted in `unit`. */
  readonly size: number
  readonly unit: string
  /** Throws if the daemon refuses a request or gives a wrong result. */
  run(trial: Trial): Promise<void>
}

export const WAIT_MS = 600_000

/** Sends a request and returns the body of the reply. Throws if the daemon refuses it. */
export async function call(
  { socket }: Host,
  method: 'GET' | 'POST' | 'DELETE',
  path: string,
  body?: unknown,
): Promise<unknown> {
  const answer = await callApi({ socket, method, path, body, timeoutMs: WAIT_MS })
  if (answer.status < 400) return answer.body
  throw new Error(`${method} ${path}: ${answer.status} ${JSON.stringify(answer.body)}`)
}

export function checkCount(what: string, found: number, wanted: number): void {
  if (found !== wanted) throw new Error(`there are ${found} ${what} instead of ${wanted}`)
}
