/**
 * Checks the history that clients recorded during a fault: no acknowledged write may be lost, and
 * every register must be linearizable. A register is a Docker config with one label. Clients
 * overwrite that label with unique values.
 *
 * Each update records the value that it replaced, so the values form a chain back to the config's
 * creation. An acknowledged update that is missing from this chain was lost. The linearizability
 * checker in `test/sim/checkers` finds stale reads and all other violations.
 */
import type { History, Register } from '../../sim/checkers/history.ts'
import { checkHistory } from '../../sim/checkers/registers.ts'

export type Judgement = {
  /**
   * `updates` is the number of acknowledged updates. `lost` lists the writes that were acknowledged
   * but then lost. Each item gives the object's name and the label that was written.
   */
  readonly updates: number
  readonly lost: readonly string[]
  readonly reads: number
  readonly violations: readonly string[]
}

/**
 * Checks the recorded history for lost writes and linearizability. Before this call, all clients
 * must stop writing, and each written object must then be read one last time.
 */
export function judgeHistory(history: History): Judgement {
  const calls = [...history.registers.values()].flatMap((register) => register.calls)
  return {
    updates: calls.filter(
      ({ request, answer }) => request.kind === 'update' && answer.kind === 'done',
    ).length,
    reads: calls.filter(({ answer }) => answer.kind === 'value').length,
    lost: [...history.registers.values()].flatMap(listLost),
    violations: [...checkHistory(history)],
  }
}

function listLost({ name, calls }: Register): readonly string[] {
  const replaced = new Map<string, string>()
  const acknowledged: string[] = []
  let last = ''
  for (const { request, answer } of calls) {
    if (request.kind === 'update' && (answer.kind === 'done' || answer.kind === 'unknown'))
      replaced.set(request.to, request.from)
    if (request.kind === 'update' && answer.kind === 'done') acknowledged.push(request.to)
    if (request.kind === 'create' && answer.kind === 'done') acknowledged.push(request.label)
    if (answer.kind === 'value') last = answer.label
  }
  const chain = new Set<string>()
  for (let label: string | undefined = last; label !== undefined; label = replaced.get(label))
    chain.add(label)
  return acknowledged.filter((label) => !chain.has(label)).map((label) => `${name} ${label}`)
}
