/**
 * Parses a Dockerfile into instructions. Like Docker's own parser, it handles line continuations,
 * comments, the escape directive, flags, byte-order marks and here-documents. `words.ts` expands
 * variables in the arguments. `settings.ts` applies the instructions that change an image's
 * configuration.
 */
import { refusal } from '../errors.ts'
import { parseJson } from '../json/json.ts'
import { type Flag, findFlagFault, splitFlags } from './flags.ts'
import { isOnlyMark, listMarks } from './heredoc-marks.ts'
import { checkFileSize, checkInstructionCount } from './limits.ts'
import { checkSpaces, ODD_SPACES } from './odd-spaces.ts'

export type Instruction = {
  /** The instruction's name in uppercase, such as `RUN`. */
  readonly name: string
  /** The flags before the arguments, such as `--from=build`, with their quotes removed. */
  readonly flags: readonly Flag[]
  /** The text after the flags, with continuation lines joined. */
  readonly text: string
  /** The complete instruction as one line, for display. */
  readonly source: string
  /** The 1-based number of the line where the instruction starts. */
  readonly line: number
  readonly documents: readonly HereDocument[]
}

/** A here-document in a Dockerfile: the lines between `<<NAME` and `NAME`. */
export type HereDocument = {
  readonly name: string
  readonly content: string
  /**
   * Whether variables in the here-document are expanded. Quoting the name after `<<` disables
   * expansion.
   */
  readonly isExpanded: boolean
}

export type Dockerfile = {
  readonly instructions: readonly Instruction[]
  readonly escapeChar: string
}

const NAMES: ReadonlySet<string> = new Set([
  ...['ADD', 'ARG', 'CMD', 'COPY', 'ENTRYPOINT', 'ENV', 'EXPOSE', 'FROM', 'HEALTHCHECK', 'LABEL'],
  ...['MAINTAINER', 'ONBUILD', 'RUN', 'SHELL', 'STOPSIGNAL', 'USER', 'VOLUME', 'WORKDIR'],
])
const HEREDOC_INSTRUCTIONS = ['ADD', 'COPY', 'RUN']
const COMMANDS = ['CMD', 'ENTRYPOINT', 'HEALTHCHECK', 'RUN', 'SHELL']
const PATH_LISTS = ['ADD', 'COPY', 'VOLUME']
/** COPY stores a here-document in a file of the same name, and Linux limits file names. */
const HEREDOC_NAME_LENGTH_MAX = 255
const DIRECTIVE = /^#\s*(syntax|escape|check)\s*=\s*(\S.*)$/i

/**
 * Parses a Dockerfile. If it is invalid, throws a SwarmError `invalid-argument` with the offending
 * line number.
 */
export function parseDockerfile(given: string): Dockerfile {
  checkFileSize('the Dockerfile', given.length)
  const lines = given
    .replace(/^\uFEFF/, '')
    .split('\n')
    .map((line) => line.replace(/\r$/, ''))
  const escapeChar = findEscape(lines)
  const instructions: Instruction[] = []
  for (let at = 0; at < lines.length;) {
    const first = at
    const { text, next, lineOf } = joinLines(lines, at, escapeChar)
    at = next
    if (text === '') continue
    const instruction = parseInstruction(text, first + 1, escapeChar)
    const isTrigger = instruction.name === 'ONBUILD'
    const inner = isTrigger
      ? parseInstruction(instruction.text, first + 1, escapeChar)
      : instruction
    if (
      COMMANDS.includes(inner.name) ||
      (PATH_LISTS.includes(inner.name) && inner.text.startsWith('['))
    )
      checkSpaces(inner.text, (position) => lineOf(text.length - inner.text.length + position))
    const { documents, end } = readHeredocs(lines, at, inner)
    const script = inner.name === 'RUN' ? findScript({ ...inner, documents })?.content : undefined
    // A script in another language, or with here-documents of its own, has text without quotes.
    if (script !== undefined && !/^#!|<</.test(script))
      checkSpaces(script, (position) => next + script.slice(0, position).split('\n').length)
    at = end
    instructions.push({ ...instruction, documents })
    checkInstructionCount(instructions.length)
  }
  if (instructions.length === 0) throw refusal('file with no instructions')
  return { instructions, escapeChar }
}

/** Returns the here-document of an instruction such as `RUN <<EOF`, which has no other command. */
export function findScript({ text, documents }: Instruction): HereDocument | undefined {
  return documents.length === 1 && isOnlyMark(text) ? documents[0] : undefined
}

/** Returns the text of an instruction, followed by its here-documents. */
export function formatWithHeredocs({
  text,
  documents,
}: Pick<Instruction, 'text' | 'documents'>): string {
  return [text, ...documents.map(({ content, name }) => `${content}${name}`)].join('\n')
}

/**
 * Parses the instructions that an image stores as ONBUILD triggers. In each text, the instruction
 * comes first, and any here-documents follow on the next lines.
 */
export function parseTriggers(
  texts: readonly string[],
  escapeChar: string,
): readonly Instruction[] {
  checkInstructionCount(texts.length)
  checkFileSize('the ONBUILD list of the base image', texts.join('').length)
  return texts.map((text) => parseTrigger(text, escapeChar))
}

function parseTrigger(text: string, escapeChar: string): Instruction {
  const lines = text.split('\n')
  const first = joinLines(lines, 0, escapeChar)
  const instruction = parseInstruction(first.text, 0, escapeChar)
  return { ...instruction, documents: readHeredocs(lines, first.next, instruction).documents }
}

/**
 * Parses a single instruction without here-documents, such as the instruction inside an ONBUILD.
 */
export function parseInstruction(given: string, line: number, escapeChar: string): Instruction {
  const source = given.trim()
  const [, word = '', rest = ''] = /^(\S+)(?!\S)\s*(?!\s)(.*)$/s.exec(source) ?? []
  const name = word.toUpperCase()
  const where = `dockerfile parse error line ${line}`
  if (!NAMES.has(name)) throw refusal(`${where}: unknown instruction: ${name}`)
  const { flags, text } = splitFlags(rest, escapeChar)
  if (text === '' && name !== 'RUN' && name !== 'CMD' && name !== 'ENTRYPOINT')
    throw refusal(`${where}: ${name} requires ${ARGUMENTS[name] ?? 'at least one argument'}`)
  const fault = findFlagFault(name, flags) ?? findArrayFault(name, text)
  if (fault !== undefined) throw refusal(`${where}: ${fault}`)
  return { name, flags, text, source, line, documents: [] }
}

/** Finds the mistakes that would silently turn a JSON array into a shell command or a path. */
function findArrayFault(name: string, given: string): string | undefined {
  const text = name === 'HEALTHCHECK' ? given.replace(/^\S+\s*/, '') : given
  if (!text.startsWith('[') || ![...COMMANDS, ...PATH_LISTS].includes(name)) return undefined
  if (/^\[\s*[“”„]/.test(text)) return 'the array has typographic quotes: use " instead'
  const isMixed = Array.isArray(parseJson(text)) && parseArray(text) === undefined
  return isMixed ? 'a JSON array can contain only strings: put each item in quotes' : undefined
}

const ARGUMENTS: Readonly<Record<string, string>> = {
  FROM: 'either one or three arguments',
  ADD: 'at least two arguments',
  COPY: 'at least two arguments',
  USER: 'exactly one argument',
  WORKDIR: 'exactly one argument',
  STOPSIGNAL: 'exactly one argument',
  MAINTAINER: 'exactly one argument',
}

/** Parses a JSON array of strings. Returns undefined for any other input. */
export function parseArray(text: string): readonly string[] | undefined {
  if (!text.trimStart().startsWith('[')) return undefined
  const value = parseJson(text)
  return Array.isArray(value) && value.every((item) => typeof item === 'string') ? value : undefined
}

/**
 * Returns the escape character, which the directive `# escape=…` can set. Directives are only valid
 * at the very top of the Dockerfile.
 */
function findEscape(lines: readonly string[]): string {
  const values = new Map<string, string>()
  for (const [at, line] of lines.entries()) {
    const [, word, value = ''] = DIRECTIVE.exec(line.trim()) ?? []
    if (word === undefined) break
    const name = word.toLowerCase()
    const where = `dockerfile parse error line ${at + 1}`
    if (values.has(name)) throw refusal(`${where}: only one ${name} directive can be used`)
    if (name === 'escape' && value !== '\\' && value !== '`')
      throw refusal(`${where}: invalid escape token '${value}' does not match ${'`'} or \\`)
    values.set(name, value)
  }
  return values.get('escape') ?? '\\'
}

/**
 * Joins the line at `start` with its continuation lines. As in Docker, comments and blank lines in
 * between are skipped. Returns empty text if the line at `start` is itself a comment or blank.
 * `lineOf` returns the line number for a position in the text.
 */
function joinLines(
  lines: readonly string[],
  start: number,
  escapeChar: string,
): { readonly text: string; readonly next: number; readonly lineOf: (position: number) => number } {
  // An escape character at the end of a line continues the line, unless it is doubled.
  const end = escapeChar === '\\' ? /(?<!\\)\\\s*$/ : /(?<!`)`\s*$/
  const first = (lines[start] ?? '').trim()
  if (first === '' || first.startsWith('#'))
    return { text: '', next: start + 1, lineOf: () => start + 1 }
  let text = ''
  const starts: { readonly position: number; readonly line: number }[] = []
  let next = start
  while (next < lines.length) {
    const line = lines[next] ?? ''
    next += 1
    starts.push({ position: text.length, line: next })
    text += line
      .replace(end, '')
      .replace(/^\s+/, (indent) => (text === '' ? '' : indent.replace(ODD_SPACES, ' ')))
    if (!end.test(line)) break
    while (next < lines.length && /^\s*(?:#.*)?$/.test(lines[next] ?? '')) next += 1
  }
  const lineOf = (at: number): number =>
    starts.findLast(({ position }) => position <= at)?.line ?? next
  return { text: text.trimEnd(), next, lineOf }
}

function readHeredocs(
  lines: readonly string[],
  start: number,
  { name, text, line }: Instruction,
): { readonly documents: readonly HereDocument[]; readonly end: number } {
  const documents: HereDocument[] = []
  let end = start
  const isArray = parseArray(text) !== undefined
  const marks = HEREDOC_INSTRUCTIONS.includes(name) && !isArray ? listMarks(text) : []
  for (const { name: mark, isExpanded, isIndented } of marks) {
    if (mark.length > HEREDOC_NAME_LENGTH_MAX)
      throw refusal(
        `dockerfile parse error line ${line}: the name of a heredoc can have at most ${HEREDOC_NAME_LENGTH_MAX} characters`,
      )
    const content: string[] = []
    for (;;) {
      const next = lines[end]
      if (next === undefined)
        throw refusal(
          `dockerfile parse error line ${line}: unterminated heredoc: end it with a line that contains only ${mark}`,
        )
      end += 1
      const shown = isIndented ? next.replace(/^\t+/, '') : next
      if (shown === mark) break
      content.push(`${shown}\n`)
    }
    documents.push({ name: mark, content: content.join(''), isExpanded })
  }
  return { documents, end }
}
