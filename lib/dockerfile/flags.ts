/** Reads and checks the flags of Dockerfile instructions, such as `--from=build`, for `parse.ts`. */
import { refusal } from '../errors.ts'

export type Flag = { readonly name: string; readonly value: string | undefined }

const FLAGS_MAX = 500
const KNOWN: Readonly<Record<string, readonly string[]>> = {
  ADD: ['checksum', 'chmod', 'chown', 'exclude', 'keep-git-dir', 'link', 'unpack'],
  COPY: ['chmod', 'chown', 'exclude', 'from', 'link', 'parents'],
  FROM: ['platform'],
  HEALTHCHECK: ['interval', 'retries', 'start-interval', 'start-period', 'timeout'],
  RUN: ['device', 'mount', 'network', 'security'],
}
const SWITCHES = ['keep-git-dir', 'link', 'parents', 'unpack']
const REPEATABLE = ['device', 'exclude', 'mount']

/** Returns what is wrong with the flags of the instruction, or undefined if they are valid. */
export function findFlagFault(instruction: string, flags: readonly Flag[]): string | undefined {
  const known = KNOWN[instruction] ?? []
  const seen = new Set<string>()
  for (const { name, value } of flags) {
    if (!known.includes(name))
      return `unknown flag: --${name}: ${instruction} has ${known.map((each) => `--${each}`).join(', ') || 'no flags'}`
    if (seen.has(name) && !REPEATABLE.includes(name)) return `--${name} is given twice`
    seen.add(name)
    if (!SWITCHES.includes(name) && value === undefined)
      return `--${name} needs a value: write --${name}=VALUE`
    if (SWITCHES.includes(name) && !/^(?:true|false)$/i.test(value ?? 'true'))
      return `--${name} must be true or false, not "${value}"`
  }
  return undefined
}

/**
 * Splits the leading flags (`--…`) from the arguments of an instruction. Quotes and escapes in the
 * flags are resolved.
 */
export function splitFlags(
  given: string,
  escapeChar: string,
): { readonly flags: readonly Flag[]; readonly text: string } {
  const flags: Flag[] = []
  let rest = given.trimStart()
  while (rest.startsWith('--')) {
    let word = ''
    let quote = ''
    let at = 0
    for (; at < rest.length; at += 1) {
      const char = rest.charAt(at)
      if (char === escapeChar && at + 1 < rest.length) {
        at += 1
        word += rest.charAt(at)
      } else if (quote === '' && /\s/.test(char)) break
      else if (quote === '' && (char === '"' || char === "'")) quote = char
      else if (char === quote) quote = ''
      else word += char
    }
    rest = rest.slice(at).trimStart()
    if (word === '--') break
    const [, name = '', value] = /^--([^=]*)(?:=(.*))?$/s.exec(word) ?? []
    flags.push({ name, value })
    if (flags.length > FLAGS_MAX)
      throw refusal(`an instruction has more than ${FLAGS_MAX} flags: split it into several`)
  }
  return { flags, text: rest.trim() }
}
