/** Measures the CPU, memory and generic resources that services reserve, so that `shares.ts` can divide them. */
import { MIB } from '../../../lib/amount.ts'
import type { Resources } from '../../../proto/gen/types.ts'
import { type Change, listNewSpecs } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import type { ApiCaller } from './access.ts'
import type { Limit } from './address-shares.ts'
import { countTasks } from './quota.ts'

type Resource = Pick<Limit, 'what' | 'advice'> & { readonly measure: (of: Resources) => number }

const CPU: Resource = {
  what: 'thousandths of a CPU reserved',
  advice: 'reserve less, ask for a quota with --max-cpu',
  measure: ({ nanoCpus }) => Math.ceil(nanoCpus / 1e6),
}
const MEMORY: Resource = {
  what: 'MiB of memory reserved',
  advice: 'reserve less, ask for a quota with --max-memory',
  measure: ({ memoryBytes }) => Math.ceil(memoryBytes / MIB),
}

/** An administrator who has set a quota for a resource has chosen the token's share of it. */
export function listResourceLimits(
  view: View,
  { quota }: ApiCaller,
  changes: readonly Change[],
): readonly Limit[] {
  const specs = [...listNewSpecs(changes).values()]
  const asked = specs.flatMap((spec) => spec?.task?.resources?.reservations ?? [])
  if (asked.length === 0) return []
  const kinds = new Set(asked.flatMap(({ generic }) => generic.map(({ kind }) => kind)))
  const offered = [...view.nodes.list()].flatMap(({ description }) => description?.resources ?? [])
  const resources = [
    ...(quota?.nanoCpus ? [] : [CPU]),
    ...(quota?.memoryBytes ? [] : [MEMORY]),
    ...[...kinds].map(toGeneric),
  ].filter(({ measure }) => offered.some((each) => measure(each) > 0))
  return resources.map(({ measure, ...words }) => ({
    ...words,
    max: offered.reduce((sum, each) => sum + measure(each), 0),
    table: 'services',
    list: (state) =>
      [...state.services.list()].flatMap(({ spec }) => {
        const { reservations } = spec?.task?.resources ?? {}
        const amount = reservations ? measure(reservations) : 0
        if (amount === 0) return []
        return { labels: spec?.annotations?.labels, amount: amount * countTasks(state, spec) }
      }),
  }))
}

function toGeneric(wanted: string): Resource {
  return {
    what: `of the resource ${wanted} reserved`,
    measure: ({ generic }) =>
      generic.reduce((sum, { kind, count }) => (kind === wanted ? sum + count : sum), 0),
  }
}
