/** Finds the words that open here-documents, such as `<<EOF`. `parse.ts` reads the documents. */
import { splitWords } from './words.ts'

export type HeredocMark = {
  readonly name: string
  readonly isExpanded: boolean
  /** Whether the tabs at the start of each line are removed, as `<<-` asks. */
  readonly isIndented: boolean
}

/** Like `splitWords`, but `<< NAME` is one word. */
export function splitArguments(text: string, escapeChar: string): readonly string[] {
  const words: string[] = []
  for (const word of splitWords(text, escapeChar))
    words.push(/^\d*<<-?$/.test(words.at(-1) ?? '') ? `${words.pop()} ${word}` : word)
  return words
}

/** Returns the marks in the arguments of an instruction. */
export function listMarks(text: string): readonly HeredocMark[] {
  const marks: HeredocMark[] = []
  let isArithmetic = false
  for (const word of text.includes('<<') ? splitArguments(text, '\\') : []) {
    if (word.startsWith('#')) break
    const mark = isArithmetic ? undefined : findMark(word)
    if (mark !== undefined) marks.push(mark)
    // In `$((1 << 2))`, the signs shift a number.
    isArithmetic = (isArithmetic || /^[^'"]*\(\(/.test(word)) && !word.includes('))')
  }
  return marks
}

/** Parses a word from `splitArguments`. Returns undefined if it opens no here-document. */
export function findMark(word: string): HeredocMark | undefined {
  const [, dash, rest = ''] = /^\d*<<(-?) ?(.*)$/s.exec(word) ?? []
  let name = ''
  let isExpanded = true
  for (const [, single, double, escaped, plain] of rest.matchAll(
    /'([^']*)'|"([^"]*)"|\\(.)|([^'"\\<>|&;)]+)/gy,
  )) {
    name += single ?? double ?? escaped ?? plain
    isExpanded &&= single === undefined && double === undefined
  }
  return name === '' ? undefined : { name, isExpanded, isIndented: dash === '-' }
}

/** Whether the text is only a mark. The here-document of such a RUN instruction is its script. */
export function isOnlyMark(text: string): boolean {
  const [first = '', ...others] = splitArguments(text, '\\')
  return others.length === 0 && findMark(first) !== undefined && !/[>|&;]/.test(first)
}
