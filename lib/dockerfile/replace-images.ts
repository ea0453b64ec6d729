/** Changes the images that a Dockerfile builds on or copies from, and leaves all else as it is. */
import { SwarmError } from '../errors.ts'
import { type Instruction, parseDockerfile } from './parse.ts'
import { expandWord, newExpansion, splitWords } from './words.ts'

type Replace = (image: string) => string | undefined

/** `args` are the build's arguments. `replace` returns undefined for an image that stays. */
export function replaceImages(
  text: string,
  args: ReadonlyMap<string, string>,
  replace: Replace,
): string {
  try {
    return rewrite(text, args, replace)
  } catch (error) {
    // The build reports an invalid Dockerfile.
    if (error instanceof SwarmError) return text
    throw error
  }
}

function rewrite(text: string, args: ReadonlyMap<string, string>, replace: Replace): string {
  const { instructions, escapeChar } = parseDockerfile(text)
  const lines = text.split('\n')
  const values = new Map<string, string | undefined>()
  const expand = (word: string): string =>
    expandWord(
      word,
      newExpansion((name) => values.get(name), escapeChar),
    )
  const stages = new Set<string>()
  let isGlobal = true
  for (const instruction of instructions) {
    const { name, line } = instruction
    const words = ['ARG', 'FROM'].includes(name) ? splitWords(instruction.text, escapeChar) : []
    if (name === 'FROM') isGlobal = false
    if (isGlobal)
      for (const [key = '', value] of words.map((word) => word.split(/=(.*)/s)))
        values.set(key, args.get(key) ?? (value && expand(value)))
    for (const word of name === 'FROM' ? words.slice(0, 1) : listSources(instruction)) {
      const image = expand(word)
      const other = stages.has(image.toLowerCase()) ? undefined : replace(image)
      if (other === undefined) continue
      const before = name === 'FROM' ? String.raw`^|\s` : `from=["']?`
      const escaped = word.replaceAll(/[^\w]/g, String.raw`\$&`)
      const pattern = new RegExp(String.raw`(?<=${before})${escaped}(?=[\s,"'\\]|$)`)
      const at = lines.findIndex(
        (each, index) => index >= line - 1 && !/^\s*#/.test(each) && pattern.test(each),
      )
      if (at >= 0) lines[at] = lines[at]?.replace(pattern, other) ?? ''
    }
    if (name === 'FROM' && words[2] !== undefined) stages.add(words[2].toLowerCase())
  }
  return lines.join('\n')
}

function listSources({ flags }: Instruction): readonly string[] {
  return flags.flatMap(({ name, value = '' }) => {
    if (name === 'mount') return /(?:^|,)from=([^,]+)/.exec(value)?.[1] ?? []
    return name === 'from' ? value : []
  })
}
