/**
 * Computes Tab completion suggestions. Commands, flags and flag values come from the same data as
 * the help, and object names come from the daemon. This file is shell-independent. The shell
 * scripts are in `scripts.ts`.
 */
import { type CommandSpec, type FlagSpec, JSON_FLAG, type Loaded } from '../command.ts'
import { findHostFlagName, HOST_OPTIONS, isHostFlag } from '../host-options.ts'
import { FILE_PLACEHOLDERS, FLAG_NAMES, FLAG_VALUES, type Kind } from './values.ts'

export type Candidate = { readonly text: string; readonly help: string }
export type Completion = {
  readonly candidates: readonly Candidate[]
  /** Whether the user may also type a file name here. The shell completes file names itself. */
  readonly hasFiles: boolean
}

type Sources = {
  readonly tree: readonly Loaded[]
  readonly listNames: (kind: Kind) => Promise<readonly string[]>
}

const NOTHING: Completion = { candidates: [], hasFiles: false }
const KINDS: ReadonlySet<string> = new Set<Kind>([
  ...(['service', 'task', 'node', 'network'] as const),
  ...(['config', 'secret', 'volume', 'container', 'context'] as const),
])

/**
 * Returns the suggestions for the last word on the command line. The word list excludes the program
 * name.
 */
export async function complete(
  words: readonly string[],
  { tree, listNames }: Sources,
): Promise<Completion> {
  const { before, current, prefix } = splitWords(words)
  const found = await findCandidates(before, current, { tree, listNames })
  return {
    ...found,
    candidates: found.candidates
      .filter(({ text }) => text.startsWith(current))
      .map(({ text, help }) => ({ text: prefix + text, help })),
  }
}

/**
 * Returns the flags that precede the command, as in `tsswarm --host … COMMAND`. The result maps
 * each flag's long name, without the leading `--`, to the flag's value.
 */
export function readHostFlags(words: readonly string[]): ReadonlyMap<string, string> {
  const given = new Map<string, string>()
  const { before } = splitWords(words.flatMap((word) => word.split(/(?<=^--[a-z]+)=/)))
  for (let place = 0; before[place]?.startsWith('-'); place += 1) {
    const name = findHostFlagName(before[place] ?? '')
    if (name === undefined) continue
    place += 1
    given.set(name, before[place] ?? '')
  }
  return given
}

/**
 * Normalizes `--flag=value` to two words: the flag and the value. Bash passes three words
 * (`--flag`, `=`, `value`), and the `=` is dropped. Other shells pass one word, which is split.
 */
function splitWords(words: readonly string[]): {
  readonly before: readonly string[]
  readonly current: string
  readonly prefix: string
} {
  const before = words.slice(0, -1).filter((word) => word !== '=')
  const last = words.at(-1) ?? ''
  const [, flag, value] = /^(--[a-z0-9-]+)=(.*)$/.exec(last) ?? []
  if (flag === undefined || value === undefined)
    return { before, current: last === '=' ? '' : last, prefix: '' }
  return { before: [...before, flag], current: value, prefix: `${flag}=` }
}

async function findCandidates(
  before: readonly string[],
  current: string,
  sources: Sources,
): Promise<Completion> {
  let place = 0
  while (before[place]?.startsWith('-')) {
    const flag = before[place] ?? ''
    const isLast = place === before.length - 1
    const long = findHostFlagName(flag)
    if (long !== undefined && isLast) return valuesOf(long, flag, sources)
    place += isHostFlag(flag) ? 2 : 1
  }
  const [name, ...rest] = before.slice(place)
  if (name === undefined)
    return withoutFiles(
      current.startsWith('-')
        ? HOST_OPTIONS.map(([flags, help]) => ({ text: longOf(flags), help }))
        : sources.tree.map(({ entry }) => ({ text: entry.name, help: entry.summary })),
    )
  const loaded = sources.tree.find(({ entry }) => entry.name === name)
  if (loaded === undefined) return NOTHING
  const [first] = loaded.commands
  if (!loaded.isGroup && first !== undefined) return completeCommand(first, rest, current, sources)
  const [verb, ...given] = rest
  const namesAfter = (start: string): readonly Candidate[] =>
    loaded.commands
      .filter((spec) => spec.name.startsWith(start) && !spec.name.includes(' ', start.length))
      .map((spec) => ({ text: spec.name.slice(start.length), help: spec.summary }))
  if (verb === undefined) return withoutFiles(namesAfter(''))
  const action = loaded.commands.find((each) => each.name === `${verb} ${given[0]}`)
  if (action !== undefined) return completeCommand(action, given.slice(1), current, sources)
  const spec = loaded.commands.find((each) => each.name === verb || each.aliases?.includes(verb))
  const found = spec === undefined ? NOTHING : await completeCommand(spec, given, current, sources)
  const actions = given.length === 0 ? namesAfter(`${verb} `) : []
  return { ...found, candidates: [...actions, ...found.candidates] }
}

async function completeCommand(
  spec: CommandSpec,
  given: readonly string[],
  current: string,
  sources: Sources,
): Promise<Completion> {
  const { operands, flags, open } = parseTypedWords(spec, given)
  if (open !== undefined) return valuesOf(longOf(open.flags).slice(2), open.flags, sources)
  if (spec.isPassThrough && operands.length > 0) return { candidates: [], hasFiles: true }
  if (current.startsWith('-'))
    return withoutFiles(
      [...spec.flags, JSON_FLAG, { flags: '--help', help: 'Show help' }]
        .filter((flag) => flag.isList || !flags.has(flag))
        .map((flag) => ({ text: longOf(flag.flags), help: flag.help })),
    )
  return completeArgument(spec, operands, sources)
}

/**
 * Parses the words before the one that is being completed. If the user is typing the value of a
 * flag, `open` in the result names that flag.
 */
function parseTypedWords(
  spec: CommandSpec,
  given: readonly string[],
): {
  readonly operands: readonly string[]
  readonly flags: ReadonlySet<FlagSpec>
  readonly open: FlagSpec | undefined
} {
  const operands: string[] = []
  const flags = new Set<FlagSpec>()
  let open: FlagSpec | undefined
  for (const word of given) {
    if (open !== undefined) open = undefined
    else if (spec.isPassThrough && operands.length > 0) operands.push(word)
    else if (word.startsWith('-') && word !== '-') {
      const flag = spec.flags.find((each) => each.flags.split(/[ ,]+/).includes(word))
      if (flag !== undefined) flags.add(flag)
      if (flag?.flags.includes('<')) open = flag
    } else operands.push(word)
  }
  return { operands, flags, open }
}

/**
 * Returns the suggestions for the next argument. They depend on the argument's placeholder in the
 * usage line, such as `<service...>`, `<worker|manager>` or `[file]`.
 */
async function completeArgument(
  { args, isSwarmWide }: CommandSpec,
  operands: readonly string[],
  sources: Sources,
): Promise<Completion> {
  const names = args.split(' ').filter((text) => text !== '')
  const last = names.at(-1)
  const wanted = names[operands.length] ?? (last?.includes('...') ? last : undefined)
  if (wanted === undefined) return NOTHING
  const words = wanted.replace(/^[<[]|(?:\.\.\.)?[>\]]$/g, '').split('|')
  // Either argument of `task cp` can be a path in a task's container or a local file.
  const isPlace = words.includes('from') || words.includes('to')
  const kinds = isPlace ? ['task'] : words.map((word) => word.replace(/=.*/, ''))
  const ending = isPlace ? ':' : wanted.includes('=') ? '=' : ''
  const found = await Promise.all(
    kinds.map(async (kind) => {
      if (kind === 'volume' && isSwarmWide) return sources.listNames('swarm-volume')
      return isKind(kind) ? sources.listNames(kind) : undefined
    }),
  )
  const isChoice = words.length > 1 && found.every((list) => list === undefined)
  const texts = isChoice ? words : found.flatMap((list) => list ?? [])
  return {
    candidates: texts
      .filter((text) => !operands.includes(text))
      .map((text) => ({ text: text + ending, help: '' })),
    hasFiles: isPlace || words.includes('file'),
  }
}

async function valuesOf(name: string, flags: string, { listNames }: Sources): Promise<Completion> {
  if (FILE_PLACEHOLDERS.some((text) => flags.includes(text)) || /^tls/.test(name))
    return { candidates: [], hasFiles: true }
  const kind = FLAG_NAMES[name]
  const texts = kind === undefined ? (FLAG_VALUES[name] ?? []) : await listNames(kind)
  return withoutFiles(texts.map((text) => ({ text, help: '' })))
}

function withoutFiles(candidates: readonly Candidate[]): Completion {
  return { candidates, hasFiles: false }
}

function longOf(flags: string): string {
  return /--[a-z0-9-]+/.exec(flags)?.[0] ?? flags
}

function isKind(text: string): text is Kind {
  return KINDS.has(text)
}
