/** Formats names and durations for exported Compose files. */
import type { Json } from '../../../lib/json/json.ts'

export type Names = {
  readonly stack: string
  /** The key of the exported service in the Compose file. */
  readonly service: string
  /** The cluster-wide names of all of the stack's services. */
  readonly services: ReadonlySet<string>
  /**
   * Maps the cluster-wide name of a network, secret, config or volume to its key in the exported
   * Compose file.
   */
  readonly keyOf: (name: string) => string
}

/** Removes the stack prefix from an object's name. */
export function stripStack(name: string, stack: string): string {
  return name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name
}

/**
 * Formats a duration given in nanoseconds, using the largest unit that divides it evenly, such as
 * `90s`.
 */
export function formatDuration(nanoseconds: Json): string | undefined {
  if (nanoseconds === undefined) return undefined
  const value = Number(nanoseconds)
  const units = [
    ['s', 1e9],
    ['ms', 1e6],
    ['us', 1e3],
  ] as const
  const [unit, size] = units.find(([, each]) => value % each === 0) ?? (['ns', 1] as const)
  return `${value / size}${unit}`
}
