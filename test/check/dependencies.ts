/**
 * Finds the files that a source file depends on when it runs, by reading its text. These are its
 * imports, the threads and programs that it starts, and the files that it reads from disk. Imports of
 * types do not count, because the compiler checks them. `selection.ts` follows the dependencies.
 */
import { posix } from 'node:path'

export type Dependencies = {
  /** The files that it may run. Their own dependencies count too. */
  readonly runs: readonly string[]
  /** The beginnings of the paths that it may read. The empty text stands for all files. */
  readonly reads: readonly string[]
}

const COMMENT_OR_TYPE_IMPORT = /^ *(?:\/\/|\/?\*).*|^(?:import|export) type \{[^}]*\} from .*/gm
const LITERAL = /'([\w./-]+\.\w+)'/g
/** The three ways to build a path from the file's own place. Each captures the fixed beginning. */
const JOINED = /import\.meta\.dirname((?:,\s*'[^']*')*)(?!\})/g
const TEMPLATE = /\$\{import\.meta\.dirname\}([^$`']*)/g
const URL_PATH = /new URL\(\s*['`]([^$`']*)[^,;]*,\s*import\.meta\.url/g
/** The launcher is a shell script, so its text does not show what it runs. */
const LAUNCHER = {
  paths: ['cli', 'cli/tsswarm'],
  runs: ['cli/main.ts', 'cli/start-cache.ts'],
}

/** Returns the dependencies of the file at `path`. All paths are relative to the repository. */
export function findDependencies(path: string, source: string): Dependencies {
  const text = source.replace(COMMENT_OR_TYPE_IMPORT, '')
  const resolve = (relative: string): string =>
    posix.join(posix.dirname(path), relative).replace(/^\.\/?$|\/$/, '')
  const capture = (pattern: RegExp): readonly string[] =>
    [...text.matchAll(pattern)].map(([, found = '']) => found)

  const literals = capture(LITERAL)
  const places = [
    ...capture(JOINED).map((parts) => parts.replace(/',\s*'|,\s*'|'/g, '/')),
    ...capture(TEMPLATE),
    ...capture(URL_PATH),
  ].map(resolve)
  const runs = [
    ...literals.filter((literal) => /^\.\.?\//.test(literal)).map(resolve),
    // The file ending of a program is often computed, because a release has compiled files.
    ...places.flatMap((place) => [place, `${place}.ts`]),
    ...(places.some((place) => LAUNCHER.paths.includes(place)) ? LAUNCHER.runs : []),
  ]
  // Tests run in the root folder, so they can also name a file without `import.meta`.
  return { runs, reads: [...places, ...literals.filter((literal) => literal.includes('/'))] }
}
