/**
 * Checks the daemon's regular expressions for catastrophic backtracking (ReDoS). One long string
 * from a client, an image or a registry could otherwise block the thread. For example, `/\/+$/`
 * takes minutes for a million slashes.
 *
 * The test runs each expression on long strings. Each string repeats a fragment that matches, then
 * ends with a character that does not.
 * A slow part may come only after a certain start, so scslre also looks for repetitions that can
 * match the same characters.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createContext, Script } from 'node:vm'
import { analyse } from 'scslre'
import { describe, expect, test } from 'vitest'
import { parseAst } from 'vitest/node'
import { readCpuMs } from './cpu-time.ts'

const ROOT = join(import.meta.dirname, '..')
/**
 * Source files whose regular expressions are not tested, because they only process repository files
 * or input from the user who runs the program.
 */
const EXEMPT = /(?:\.test|^proto\/(?:emit|generate|proto-file)|^proto\/gen\/.*)\.ts$/
const LENGTH = 40_000
/**
 * The limit of processor time for matching one long string. A quadratic expression takes about a
 * second, and a linear one under a millisecond.
 */
const CPU_MS_MAX = 200

type Found = { readonly pattern: string; readonly flags: string }

function listExpressions(source: string): readonly Found[] {
  const found: Found[] = []
  const visit = (node: unknown): void => {
    if (typeof node !== 'object' || node === null) return
    if ('regex' in node && node.regex) found.push(node.regex as Found)
    for (const value of Object.values(node)) visit(value)
  }
  visit(parseAst(source, { lang: 'ts' }))
  return found
}

/**
 * Returns fragments for inputs that could slow the regex `pattern` down: its literals and words,
 * and one character per class.
 */
function listPieces(pattern: string): readonly string[] {
  const plain = pattern.replaceAll(/\\[dDsSwWbB]|\\0|\\[nrt]/g, (code) => SAMPLES[code] ?? '')
  const runs = pattern.match(/(?:[A-Za-z0-9 :,_=-]|\\[/.])+/g) ?? []
  const pieces = new Set([
    ...plain.replaceAll('\\', ''),
    ...runs.map((run) => run.replaceAll('\\', '')),
  ])
  return [...pieces, 'a', '1']
}

const SAMPLES: Readonly<Record<string, string>> = {
  '\\d': '1',
  '\\D': 'x',
  '\\s': ' ',
  '\\S': 'x',
  '\\w': 'a',
  '\\W': '-',
  '\\0': '\0',
  '\\n': '\n',
  '\\r': '\r',
  '\\t': '\t',
}

/**
 * Returns a short string whose repetition makes the regular expression too slow, or undefined if
 * there is none.
 */
function findSlowPiece({ pattern, flags }: Found): string | undefined {
  if (!/[*+]|\{\d+,/.test(pattern)) return undefined
  const pieces = listPieces(pattern)
  const pumps = new Set([...pieces, ...pieces.flatMap((a) => pieces.map((b) => a + b))])
  const start = flags.includes('y') ? '^' : ''
  const expression = new RegExp(`${start}(?:${pattern})`, flags.replaceAll(/[gy]/g, ''))
  const texts = [...pumps].flatMap((pump) =>
    ENDS.map((end) => (length: number) => pump.repeat(length / pump.length) + end),
  )
  const context = { expression, texts, now: () => performance.now(), suspects: [] as number[] }
  createContext(context)
  // A linear expression takes far less than a millisecond for each short string.
  if (isSlow(SEARCH, context, CPU_MS_MAX + texts.length)) return 'any text'
  const slow = context.suspects.find((at) => {
    context.texts = texts.slice(at, at + 1)
    return isSlow(CONFIRM, context, CPU_MS_MAX)
  })
  return slow === undefined ? undefined : texts[slow]?.(4)
}

/**
 * Returns whether the script needs more processor time than `cpuMsMax`. Only the clock can interrupt
 * a script, so on a busy machine the script runs again with more time.
 */
function isSlow(script: Script, context: object, cpuMsMax: number): boolean {
  for (let timeout = Math.ceil(1.2 * cpuMsMax); ; timeout *= 2) {
    const startMs = readCpuMs()
    let hasEnded = true
    try {
      script.runInContext(context, { timeout })
    } catch (error) {
      if (!String(error).includes('timed out')) return true
      hasEnded = false
    }
    if (readCpuMs() - startMs > cpuMsMax) return true
    if (hasEnded) return false
  }
}

const ENDS = ['\u0001\n\u0001', '/\u0001']
/**
 * Two scripts that run a regular expression. The first finds short strings that take suspiciously
 * long to match. The second confirms the slowdown with a longer version of the string.
 */
const SEARCH = new Script(`
  for (const [at, text] of texts.entries()) {
    const short = text(${LENGTH / 20})
    const before = now()
    expression.test(short)
    if (now() - before > 0.5) suspects.push(at)
  }`)
const CONFIRM = new Script(`expression.test(texts[0](${LENGTH}))`)

const files = [
  'lib',
  'proto',
  'rules',
  'manager',
  'engine',
  'agent',
  'api',
  'node',
  'migrations',
].flatMap((top) =>
  readdirSync(join(ROOT, top), { recursive: true, encoding: 'utf8' })
    .map((path) => `${top}/${path}`)
    .filter((path) => path.endsWith('.ts') && !EXEMPT.test(path)),
)

/** Returns a character that two repetitions of the expression can take from each other. */
function findSharedCharacter({ pattern, flags }: Found): string | undefined {
  if (!/[*+]|\{\d+,/.test(pattern)) return undefined
  const { reports } = analyse(
    { source: pattern, flags },
    { maxReports: 1, reportTypes: { Move: false } },
  )
  return reports[0]?.character.pick
}

describe('regular expressions', () => {
  test.each([String.raw`\/+$`, '^(?:a|a)*$', String.raw`\s*,?\s*=`])(
    'the test detects that %s is slow',
    (pattern) => {
      expect(findSlowPiece({ pattern, flags: '' })).toBeDefined()
    },
  )

  test('the test finds a slow line of S3 credentials', () => {
    const source = String.raw`const LINE = /^(?:export\s+)?(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s"']*))(?:\s+#.*)?$/`
    const line = listExpressions(source)

    expect(line.map(findSharedCharacter)).toEqual([expect.stringMatching(/^\s$/)])
  })

  test('all take linear time', () => {
    const slow = files.flatMap((path) =>
      listExpressions(readFileSync(join(ROOT, path), 'utf8')).flatMap((found) => {
        const piece = findSharedCharacter(found) ?? findSlowPiece(found)
        return piece === undefined
          ? []
          : [`${path}: /${found.pattern}/ is slow for many ${JSON.stringify(piece)}`]
      }),
    )

    expect(slow).toEqual([])
  })
})
