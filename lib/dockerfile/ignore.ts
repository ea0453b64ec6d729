/**
 * Decides which files a `.dockerignore` file excludes from the build context. As in Docker, a
 * pattern applies to a file if it matches the file or one of its parent folders. The last pattern
 * that applies wins. A pattern that starts with `!` includes the file again.
 */
import { refusal, SwarmError } from '../errors.ts'
import { compileLinear } from '../linear-regexp.ts'
import { ODD_SPACES } from './odd-spaces.ts'

/**
 * The most wildcards that a pattern can have in the default regexp engine. With more, backtracking
 * could block the thread.
 */
const STARS_MAX = 2
const PATTERNS_MAX = 10_000
const PATTERN_LENGTH_MAX = 4_096
/** The maximum product of the lengths of all patterns and of a path that the daemon matches. */
const WORK_MAX = 10_000_000

/** A pattern, and where it is written. */
type Line = { readonly text: string; readonly place: string }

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
  return newRules(listLines(text), STARS_MAX)
}

/** Parses the patterns of a flag such as `COPY --exclude`. Each match takes a limited time. */
export function parseFlagRules(patterns: readonly string[], flag: string): IgnoreRules {
  const lines = cleanLines(
    patterns.map((text) => ({ text, place: flag })),
    flag,
  )
  const rules = newRules(lines, 0)
  return {
    ...rules,
    excludes: (path) => {
      checkWork(lines, path, flag)
      return rules.excludes(path)
    },
  }
}

function newRules(lines: readonly Line[], starsMax: number): IgnoreRules {
  const patterns = lines.map((line) => newPattern(line, starsMax))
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
  const lines = listLines(text)
  checkWork(lines, path, '.dockerignore')
  return newRules(lines, 0).excludes(path)
}

function checkWork(lines: readonly Line[], path: string, name: string): void {
  if (lines.reduce((sum, { text }) => sum + text.length, 0) * path.length > WORK_MAX)
    throw refusal(`${name} has too many patterns to match against ${path}: remove some`)
}

function isExcluded(patterns: readonly Pattern[], path: string): boolean {
  return patterns.findLast(({ expression }) => expression.test(path))?.isExcluding ?? false
}

/**
 * Returns a `.dockerignore` file's patterns as relative paths. Negated patterns keep their leading
 * `!`.
 */
export function listIgnorePatterns(text: string): readonly string[] {
  return listLines(text).map((line) => line.text)
}

function listLines(file: string): readonly Line[] {
  const lines: Line[] = []
  for (const [at, line] of file
    .replace(/^\uFEFF/, '')
    .split('\n')
    .entries()) {
    const text = line.trim()
    if (text === '' || line.startsWith('#')) continue
    const place = `.dockerignore line ${at + 1}`
    lines.push({ text, place })
    // A no-break space may be a part of the file's name, or an editor may have put it there.
    if (text.search(ODD_SPACES) >= 0) lines.push({ text: text.replace(ODD_SPACES, ' '), place })
    if (lines.length > PATTERNS_MAX) break
  }
  return cleanLines(lines, '.dockerignore')
}

function cleanLines(lines: readonly Line[], name: string): readonly Line[] {
  if (lines.length > PATTERNS_MAX || lines.some(({ text }) => text.length > PATTERN_LENGTH_MAX))
    throw refusal(
      `${name} can have ${PATTERNS_MAX} patterns of up to ${PATTERN_LENGTH_MAX} characters: use wildcards`,
    )
  return lines
    .map(({ text, place }) => ({ text: cleanPattern(text), place }))
    .filter(({ text }) => text !== '' && text !== '!')
}

function cleanPattern(line: string): string {
  const names: string[] = []
  const path = line.replace(/^!\s*/, '')
  for (const name of path.split('/')) {
    // A pattern for files outside of the context matches nothing.
    if (name === '..' && names.length === 0 && !path.startsWith('/')) return ''
    if (name === '..') names.pop()
    else if (name !== '' && name !== '.') names.push(name)
  }
  return `${line.startsWith('!') ? '!' : ''}${names.join('/')}`
}

function newPattern({ text: line, place }: Line, starsMax: number): Pattern {
  const isExcluding = !line.startsWith('!')
  const path = line.replace(/^!/, '')
  return {
    isExcluding,
    expression: compile(path, place, starsMax),
    start: path.replace(/[*?[\\].*$/s, ''),
  }
}

function compile(path: string, place: string, starsMax: number): Pattern['expression'] {
  try {
    // The match can end at a slash, because a pattern for a folder applies to all files in it.
    const text = `^${toExpression(path)}(?:/|$)`
    const stars = path.match(/\*\*?/g)?.length ?? 0
    return stars > starsMax ? compileLinear(text) : new RegExp(text)
  } catch (cause) {
    const message = `${place}: syntax error in the pattern "${path}"`
    throw new SwarmError('invalid-argument', message, { cause })
  }
}

/**
 * In a pattern, `**` matches any number of folders, `*` matches any text without a slash, and `?`
 * matches one character. As in Docker, `**` also matches a part of a name if it ends the pattern,
 * or if it starts a pattern that has no other wildcards.
 */
function toExpression(path: string): string {
  const isSuffix = /^\*\*[^*?[\]\\]*$/.test(path)
  return path.replace(
    /\*\*\/?|\*|\?|\[(?:\\.|[^\]\\])*\]?|\\.|[^*?[\\]|[[\\]/gs,
    (part, at: number) => {
      if (part === '**' && (isSuffix || at === path.length - 2)) return '[^]*'
      if (part.startsWith('**')) return '(?:[^]*/)?'
      if (part === '*') return '[^/]*'
      if (part === '?') return '[^/]'
      if (part.length > 1) return part
      return part.replace(/[.+^${}()|[\]\\]/, '\\$&')
    },
  )
}
