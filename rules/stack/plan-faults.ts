/** Says why the deployment that a plan describes would be refused. */
import type { StackChanges } from '../api/stacks.ts'
import { formatLosses } from '../data/accepted-losses.ts'

type Swaps = NonNullable<StackChanges['Swaps']>

/** Returns a line for each fault. A token that may only plan gets a refusal for every file. */
export function listOpenFaults(
  { Refusal, Swaps }: Pick<StackChanges, 'Refusal' | 'Swaps'>,
  isPlan: boolean,
): readonly string[] {
  return [
    ...(Refusal === undefined || isPlan ? [] : [Refusal]),
    ...(Swaps?.[0] ? [formatSwaps(Swaps)] : []),
  ]
}

export function formatSwaps(swaps: Swaps): string {
  return formatLosses(
    swaps.map(({ Volume, Message }) => ({ volume: Volume, text: Message, isKept: true })),
  )
}
