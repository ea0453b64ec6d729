/**
 * Parses the data-driven test format of etcd-io/raft. Other files define what the commands and
 * their arguments mean. A test case has these parts:
 * 1. a command line
 * 2. input lines
 * 3. a `----` separator
 * 4. the expected output, up to the next blank line
 *
 * Output that contains blank lines must be enclosed in doubled `----` lines. Between cases, `#`
 * starts a comment.
 */

/** An argument of a command: `key`, `key=value` or `key=(value, value)`. */
export type Argument = { readonly key: string; readonly values: readonly string[] }

export type Case = {
  /** The command's 1-based line number in the file. */
  readonly line: number
  readonly command: string
  readonly arguments: readonly Argument[]
  readonly input: string
  /** The command's expected output. It ends with a newline unless it is empty. */
  readonly expected: string
}

/**
 * Thrown if a data file or one of its commands is invalid. The rest of that file is then skipped.
 */
export class DataFileError extends Error {
  readonly line: number

  constructor(line: number, message: string) {
    super(message)
    this.name = 'DataFileError'
    this.line = line
  }
}

/** Returns all cases of the file in order. Throws a DataFileError if it is malformed. */
export function parseDataFile(text: string): readonly Case[] {
  const lines = text.replace(/\n$/, '').split('\n')
  const cases: Case[] = []
  let at = 0
  while (at < lines.length) {
    const line = lines[at] ?? ''
    if (line.trim() === '' || line.startsWith('#')) {
      at++
      continue
    }
    const parsed = parseCase(lines, at)
    cases.push(parsed.case)
    at = parsed.next
  }
  return cases
}

/** Returns the single value of an argument, or undefined if the argument is absent. */
export function findValue(from: Case, key: string): string | undefined {
  const argument = from.arguments.find((candidate) => candidate.key === key)
  if (argument === undefined) return undefined
  if (argument.values.length !== 1) {
    throw new DataFileError(from.line, `argument "${key}" takes one value`)
  }
  return argument.values[0]
}

/**
 * Returns the command's bare arguments, those not written as `key=value`. Most of them are node
 * ids, as in `stabilize 1 2`.
 */
export function listPlain(from: Case): readonly string[] {
  return from.arguments.filter(({ values }) => values.length === 0).map(({ key }) => key)
}

/** Parses a non-negative integer, or throws a DataFileError. */
export function parseNumber(text: string | undefined, line: number): number {
  if (text === undefined || !/^\d{1,15}$/.test(text)) {
    throw new DataFileError(line, `"${text ?? ''}" is not a number`)
  }
  return Number(text)
}

export function parseBoolean(text: string, line: number): boolean {
  if (text !== 'true' && text !== 'false') {
    throw new DataFileError(line, `"${text}" is not true or false`)
  }
  return text === 'true'
}

function parseCase(
  lines: readonly string[],
  start: number,
): { readonly case: Case; readonly next: number } {
  let at = start
  let commandLine = lines[at++] ?? ''
  while (commandLine.endsWith('\\') && at < lines.length) {
    commandLine = `${commandLine.slice(0, -1).trim()} ${(lines[at++] ?? '').trim()}`
  }
  const { command, arguments: args } = parseCommand(commandLine, start + 1)
  const inputStart = at
  while (at < lines.length && lines[at] !== '----') at++
  if (at === lines.length) {
    throw new DataFileError(start + 1, `"${command}" has no line ---- before its output`)
  }
  const input = lines.slice(inputStart, at).join('\n').trim()
  const output = parseOutput(lines, at + 1, start + 1)
  return {
    case: { line: start + 1, command, arguments: args, input, expected: output.expected },
    next: output.next,
  }
}

function parseOutput(
  lines: readonly string[],
  start: number,
  line: number,
): { readonly expected: string; readonly next: number } {
  const isDoubled = lines[start] === '----'
  let at = isDoubled ? start + 1 : start
  const output: string[] = []
  if (!isDoubled) {
    for (; at < lines.length && lines[at]?.trim() !== ''; at++) output.push(lines[at] ?? '')
    return { expected: joinLines(output), next: at }
  }
  while (at + 1 < lines.length && !(lines[at] === '----' && lines[at + 1] === '----')) {
    output.push(lines[at++] ?? '')
  }
  if (at + 1 >= lines.length) {
    throw new DataFileError(line, 'the output between doubled ---- lines does not end')
  }
  if (lines[at + 2] !== undefined && lines[at + 2]?.trim() !== '') {
    throw new DataFileError(at + 3, 'a blank line must follow the second pair of ---- lines')
  }
  return { expected: joinLines(output), next: at + 2 }
}

function joinLines(lines: readonly string[]): string {
  return lines.map((line) => `${line}\n`).join('')
}

/**
 * Parses a command line such as `command key key=value key=(value, value)`. As in etcd's parser,
 * quotes have no special meaning: a key or value is any text without a space. Values in parentheses
 * may contain nested parentheses.
 */
function parseCommand(
  text: string,
  line: number,
): { readonly command: string; readonly arguments: readonly Argument[] } {
  const words: Argument[] = []
  let rest = text.trim()
  while (rest !== '') {
    const [key = ''] = /^[^ =]*/.exec(rest) ?? []
    const value = rest.startsWith('=', key.length) ? findValueText(rest.slice(key.length + 1)) : ''
    if (key === '' || value === undefined)
      throw new DataFileError(line, `cannot read the command at "${rest}"`)
    words.push({ key, values: parseValues(value) })
    rest = rest.slice(key.length + (rest[key.length] === '=' ? 1 : 0) + value.length).trim()
  }
  const [first, ...args] = words
  if (first === undefined || first.values.length > 0) {
    throw new DataFileError(line, `"${text}" does not start with a command`)
  }
  return { command: first.key, arguments: args }
}

/**
 * Returns the argument value at the start of `text`, or undefined if the value starts with a
 * parenthesis that is never closed.
 */
function findValueText(text: string): string | undefined {
  if (!text.startsWith('(')) return /^[^ ]*/.exec(text)?.[0]
  let depth = 0
  for (const [at, character] of [...text].entries()) {
    if (character === '(') depth++
    if (character === ')' && --depth === 0) return [...text].slice(0, at + 1).join('')
  }
  return undefined
}

function parseValues(text: string): readonly string[] {
  if (text === '' || text === '()') return []
  if (!text.startsWith('(')) return [text]
  const values = ['']
  let depth = 0
  for (const character of text.slice(1, -1)) {
    if (character === '(') depth++
    if (character === ')') depth--
    if (character === ',' && depth === 0) values.push('')
    else values.push(`${values.pop() ?? ''}${character}`)
  }
  return values.map((value) => value.trim())
}
