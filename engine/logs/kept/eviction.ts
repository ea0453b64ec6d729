/**
 * Chooses the kept log that must give way. It is the oldest log of the largest service in the largest
 * stack, so a flood pushes out its own logs first. `kept-logs.ts` deletes the files.
 */

export type Evictable = {
  readonly stack: string
  readonly serviceName: string
  readonly keptMs: number
}

/** `weigh` returns how much a log takes of what is scarce. A service without a stack counts as one. */
export function chooseEvicted<T extends Evictable>(
  logs: readonly T[],
  weigh: (log: T) => number,
): T | undefined {
  const findHeaviest = (some: readonly T[], keyOf: (log: T) => string): readonly T[] => {
    let heaviest = { weight: -1, group: some }
    for (const group of Map.groupBy(some, keyOf).values()) {
      const weight = group.reduce((sum, log) => sum + weigh(log), 0)
      if (weight > heaviest.weight) heaviest = { weight, group }
    }
    return heaviest.group
  }
  const ofStack = findHeaviest(logs, ({ stack, serviceName }) => stack || `/${serviceName}`)
  let oldest: T | undefined
  for (const log of findHeaviest(ofStack, ({ serviceName }) => serviceName))
    if (oldest === undefined || log.keptMs < oldest.keptMs) oldest = log
  return oldest
}
