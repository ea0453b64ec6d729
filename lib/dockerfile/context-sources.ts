/** Tells from the text of a Dockerfile which parts of the build context it may read. */
import { SwarmError } from '../errors.ts'
import { splitArguments } from './heredoc-marks.ts'
import { type Instruction, parseArray, parseDockerfile } from './parse.ts'

/** The value of such a name is only known during the build, or it can stand for several folders. */
const UNKNOWN = /[$"'\\`]|\*\*/

/**
 * Returns the paths that `COPY`, `ADD` and bind mounts name, each as its list of names. A name can
 * have wildcards. In doubt a path is cut short, so an empty list stands for the whole context.
 */
export function listContextSources(text: string): readonly (readonly string[])[] {
  // An image with ONBUILD triggers usually says so in its name, and they may copy anything.
  if (/^\s*(?:ONBUILD\s|FROM\s.*onbuild)/im.test(text)) return [[]]
  try {
    const { instructions, escapeChar } = parseDockerfile(text)
    return instructions.flatMap((each) => listPaths(each, escapeChar)).map(toNames)
  } catch (error) {
    // The build reports an invalid Dockerfile.
    if (error instanceof SwarmError) return []
    throw error
  }
}

function listPaths({ name, flags, text }: Instruction, escapeChar: string): readonly string[] {
  if (name === 'RUN')
    return flags.flatMap((flag) => (flag.name === 'mount' ? listMounted(flag.value ?? '') : []))
  if (!['COPY', 'ADD'].includes(name) || flags.some((flag) => flag.name === 'from')) return []
  const words = parseArray(text) ?? splitArguments(text, escapeChar)
  return words.slice(0, -1).filter((word) => !word.startsWith('<<'))
}

function listMounted(mount: string): readonly string[] {
  if (/(?:^|,)(?:from=[^,]|type=(?:cache|tmpfs|secret|ssh))/i.test(mount)) return []
  return [/(?:^|,)(?:source|src)=([^,]*)/i.exec(mount)?.[1] ?? '']
}

function toNames(path: string): readonly string[] {
  const names: string[] = []
  for (const name of path.split('/')) {
    if (UNKNOWN.test(name)) break
    if (name === '..') names.pop()
    else if (name !== '' && name !== '.') names.push(name)
  }
  return names
}
