/** The commands that both `npm test` and `npm run check` run, in the repository's root folder. */
import { join } from 'node:path'

export type Step = { readonly name: string; readonly command: readonly string[] }

export const ROOT: string = join(import.meta.dirname, '..')

const BIN = join(ROOT, 'node_modules', '.bin')

/** Without further arguments, Biome checks all files. */
export const BIOME: Step = { name: 'Biome', command: [join(BIN, 'biome'), 'check'] }
export const TYPES: readonly Step[] = [
  { name: 'types', command: [join(BIN, 'tsc')] },
  { name: 'types of the dashboard', command: [join(BIN, 'tsc'), '-p', 'ui'] },
]
export const VITEST: readonly string[] = [process.execPath, join(BIN, 'vitest'), 'run']
