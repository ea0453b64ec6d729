/**
 * Decides which files a `.dockerignore` file excludes from the build context. As in Docker, a
 * pattern applies to a file if it matches the file or one of its parent folders. The last pattern
 * that applies wins. A pattern that starts with `!` includes the file again.
 */
import { refusal, SwarmError } from '../errors.ts'
import { compileLinear } from '../linear-regexp.ts'

/**
 * The most wildcards that a pattern can have in the default regexp engine. With more, backtracking
 * could block the thread.
 */
const STARS_MAX = 2
const PATTERNS_MAX = 10_000
const PATTERN_LENGTH_MAX = 4_096
/** The maximum product of the lengths of all patterns and of the path in `isIgnored`. */
const WORK_MAX = 10_000_000

type Pattern = {
  readonly isExcluding: boolean
  readonly expression: Pick<RegExp, 'test'>
  /** The pattern's literal prefix, up to its first wildcard. */
  readonly start: string
}

export type IgnoreRules = {
  /** Whether the file or folder at this path in the build context is excluded. */
  readonly excludes: (path: string) => boolean
  /**
   * Whether a `!` pattern could re-include files inside this excluded folder. If not, the whole
   * folder can be skipped.
   */
  readonly mayInclude: (folder: string) => boolean
}

/**
 * Parses the text of a `.dockerignore` file. Throws a SwarmError `invalid-argument` if a pattern is
 * invalid.
 */
export function parseIgnoreRules(text: string): IgnoreRules {
  const patterns = listIgnorePatterns(text).map((line) => newPattern(line, STARS_MAX))
  return {
    excludes: (path) => isExcluded(patterns, path),
    mayInclude: (folder) =>
      patterns.some(
        ({ isExcluding, start }) =>
          !isExcluding && (`${folder}/`.startsWith(start) || start.startsWith(`${folder}/`)),
      ),
  }
}

/**
 * Returns whether a `.dockerignore` file excludes one path. The daemon uses this function, because
 * its time is limited whatever the patterns and the path are.
 */
export function isIgnored(text: string, path: string): boolean {
  const lines = listIgnorePatterns(text)
  if (lines.join('').length * path.length > WORK_MAX)
    throw refusal(`.dockerignore has too many patterns to match against ${path}: remove some`)
  return isExcluded(
    lines.map((line) => newPattern(line, 0)),
    path,
  )
}

function isExcluded(patterns: readonly Pattern[], path: string): boolean {
  return patterns.findLast(({ expression }) => expression.test(path))?.isExcluding ?? false
}

/**
 * Returns a `.dockerignore` file's patterns as relative paths. Negated patterns keep their leading
 * `!`.
 */
export function listIgnorePatterns(text: string): readonly string[] {
  const lines = text
    .replace(/^\uFEFF/, '')
    .split(/\r?\n/)
    .filter((line) => !line.startsWith('#'))
    .map((line) => cleanPattern(line.trim()))
    .filter((line) => line !== '' && line !== '!')
  if (lines.length > PATTERNS_MAX || lines.some((line) => line.length > PATTERN_LENGTH_MAX))
    throw refusal(
      `.dockerignore can have ${PATTERNS_MAX} patterns of up to ${PATTERN_LENGTH_MAX} characters: use wildcards`,
    )
  return lines
}

function cleanPattern(line: string): string {
  const names: string[] = []
  for (const name of line.replace(/^!\s*/, '').split('/')) {
    if (name === '..') names.pop()
    else if (name !== '' && name !== '.') names.push(name)
  }
  return `${line.startsWith('!') ? '!' : ''}${names.join('/')}`
}

function newPattern(line: string, starsMax: number): Pattern {
  const isExcluding = !line.startsWith('!')
  const path = line.replace(/^!/, '')
  return {
    isExcluding,
    expression: compile(path, starsMax),
    start: path.replace(/[*?[\\].*$/s, ''),
  }
}

function compile(path: string, starsMax: number): Pattern['expression'] {
  try {
    // The match can end at a slash, because a pattern for a folder applies to all files in it.
    const text = `^${toExpression(path)}(?:/|$)`
    const stars = path.match(/\*\*?/g)?.length ?? 0
    return stars > starsMax ? compileLinear(text) : new RegExp(text)
  } catch (cause) {
    const message = `.dockerignore: syntax error in the pattern "${path}"`
    throw new SwarmError('invalid-argument', message, { cause })
  }
}

/**
 * In a pattern, `**` matches any number of folders, `*` matches any text without a slash, and `?`
 * matches one character.
 */
function toExpression(path: string): string {
  return path.replace(/\*\*\/?|\*|\?|\[(?:\\.|[^\]\\])*\]?|\\.|[^*?[\\]|[[\\]/gs, (part) => {
    if (part === '**/') return '(?:[^]*/)?'
    if (part === '**') return '[^]*'
    if (part === '*') return '[^/]*'
    if (part === '?') return '[^/]'
    if (part.length > 1) return part
    return part.replace(/[.+^${}()|[\]\\]/, '\\$&')
  })
}
