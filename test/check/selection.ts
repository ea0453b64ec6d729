/**
 * Decides which unit tests a change can affect, and whether the simulator must run. `main.ts` runs
 * the selection, and `dependencies.ts` finds out what each file uses.
 */
import { findDependencies } from './dependencies.ts'

export type Repository = {
  /** The text of each source file, by its path. */
  readonly sources: ReadonlyMap<string, string>
  readonly tests: readonly string[]
}

export type Selection = {
  /** The selected tests, each with a changed file that affects it. */
  readonly tests: ReadonlyMap<string, string>
  /** A changed file that the simulator runs. */
  readonly simulatorCause: string | undefined
}

/** The files that configure the tools or the tests, or from which `proto/gen` is generated. */
const AFFECTS_ALL = [
  /^(?:package(?:-lock)?\.json|(?:ui\/)?tsconfig\.json|biome\.json|vitest\.config\.ts)$/,
  /^(?:\.node-version|\.npmrc)$/,
  /^test\/(?:compile-cache|patience|seeded-fast-check|sequencer|shared-process|unit-files)\.ts$/,
  /^proto\/(?:(?!testdata\/).*\.proto|(?:generate|emit|proto-file)\.ts)$/,
]
const SIMULATOR = 'test/sim/main.ts'

/** Returns a changed file after which everything must be checked, if there is one. */
export function findGlobalChange(changed: readonly string[]): string | undefined {
  return changed.find((path) => AFFECTS_ALL.some((pattern) => pattern.test(path)))
}

/** Returns what runs or reads one of the `changed` files, directly or through other files. */
export function select(changed: readonly string[], { sources, tests }: Repository): Selection {
  const runners = new Map<string, string[]>()
  const edited = new Map(changed.map((path) => [path, path]))
  const reading = new Map<string, string>()
  for (const [path, text] of sources) {
    const { runs, reads } = findDependencies(path, text)
    for (const target of runs) runners.set(target, [...(runners.get(target) ?? []), path])
    const read = changed.find((file) => reads.some((beginning) => file.startsWith(beginning)))
    if (read !== undefined) reading.set(path, read)
  }
  const running = spread(edited, runners)
  // The simulator can read any file to plant a bug, but only the files that it runs affect it.
  runners.delete(SIMULATOR)
  const causes = new Map([...spread(reading, runners), ...running])
  return {
    tests: new Map([...causes].filter(([path]) => tests.includes(path))),
    simulatorCause: running.get(SIMULATOR),
  }
}

/** Extends `first` by every file that runs one of its files. Such a file gets the same cause. */
function spread(
  first: ReadonlyMap<string, string>,
  runners: ReadonlyMap<string, readonly string[]>,
): ReadonlyMap<string, string> {
  const causes = new Map(first)
  // The loop also visits the entries that it adds.
  for (const [path, cause] of causes)
    for (const runner of runners.get(path) ?? []) if (!causes.has(runner)) causes.set(runner, cause)
  return causes
}
