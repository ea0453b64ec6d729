/**
 * Defines how a command is declared: its name, flags, examples and the function that runs it. This
 * file registers the declarations with the commander library and reads the parsed values. It
 * supports Docker's conventions, such as `--detach=false` and passing the arguments after IMAGE to
 * the container. Every command has `--json`. `run.ts` selects the command.
 */
import { type Command, Option } from 'commander'
import { assert } from '../lib/assert.ts'
import { messageOf } from '../lib/errors.ts'
import type { Client } from './client.ts'
import type { HostFlags } from './host-options.ts'
import { usageError } from './usage-error.ts'

/**
 * Everything that a command uses besides its arguments, such as the terminal and the environment.
 */
export type World = {
  readonly env: Readonly<Record<string, string | undefined>>
  readonly stdin: AsyncIterable<Uint8Array | string>
  readonly isStdinTty: boolean
  /**
   * Writes a string to stdout without escaping control characters, so that it can control the
   * terminal. Untrusted text must first be escaped with `escapeLine`.
   */
  readonly write: (text: string) => void
  /**
   * Writes bytes without escaping control characters. Resolves when the stream accepts more data.
   */
  readonly writeBytes: (stream: 'stdout' | 'stderr', data: Uint8Array) => Promise<void>
  /** The user's terminal. Undefined unless stdin and stdout are both terminals. */
  readonly terminal: Terminal | undefined
  /** Prints a line on stdout. Control characters are escaped (`run.ts`). */
  readonly print: (line: string) => void
  /** Prints a line on stderr. Control characters are escaped (`run.ts`). */
  readonly warn: (line: string) => void
  /** The width of the terminal in columns. Undefined if stdout is not a terminal. */
  readonly columns: number | undefined
  readonly nowMs: () => number
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>
  /**
   * Makes Ctrl-C call the listener instead of terminating the process. Returns a function that
   * removes the listener.
   */
  readonly onInterrupt: (listener: () => void) => () => void
  /**
   * Calls the listener for every signal that can be forwarded to another process, including Ctrl-C.
   * These signals no longer terminate this process. Returns a function that removes the listener.
   */
  readonly onSignal: (listener: (name: string) => void) => () => void
}

/** Replaces parts of the world. A spread would freeze its getters, and lose what it inherits. */
export function changeWorld(world: World, changes: Partial<World>): World {
  return Object.create(world, Object.getOwnPropertyDescriptors(changes))
}

export type Terminal = {
  readonly size: () => { readonly width: number; readonly height: number }
  /**
   * Puts the terminal into raw mode: each key is passed on immediately, including Ctrl-C. Returns a
   * function that restores the terminal.
   */
  readonly makeRaw: () => () => void
  /**
   * Calls the listener when the terminal is resized. Returns a function that removes the listener.
   */
  readonly onResize: (listener: () => void) => () => void
}

export type FlagSpec = {
  /**
   * The flag in commander's syntax, such as `-e, --env <KEY=VALUE>`. A flag without `<…>` is
   * boolean.
   */
  readonly flags: string
  readonly help: string
  /** Whether the flag can be repeated to build a list of values. */
  readonly isList?: boolean
  /**
   * If this is set, the command refuses a repeated flag, and the error ends with this advice.
   * Otherwise the last value counts, as in Docker.
   */
  readonly ifRepeated?: string
  /** The heading in the help (`help-groups.ts`). */
  readonly group?: string
}

export type CommandSpec = {
  /** One word, or two for an action on a feature, such as `follow pause`. */
  readonly name: string
  readonly group?: string
  readonly aliases?: readonly string[]
  readonly summary: string
  /**
   * The arguments as shown in the usage, for example `<service...>`. Empty for a command without
   * arguments.
   */
  readonly args: string
  /** Whether completion offers the volumes of all nodes, rather than those of this node. */
  readonly isSwarmWide?: boolean
  readonly flags: readonly FlagSpec[]
  /** Example command lines for `--help`, without a prompt. */
  readonly examples: readonly string[]
  /**
   * Whether all arguments after the first one belong to another program, such as the program in a
   * container. They are not parsed as flags of this command.
   */
  readonly isPassThrough?: boolean
  /**
   * The Docker flags that this version does not support, each with the reason. docs/cli.md lists
   * them.
   */
  readonly refused?: Readonly<Record<string, string>>
  readonly run: (invocation: Invocation) => Promise<void>
}

export type Invocation = {
  readonly args: readonly string[]
  readonly flags: Flags
  readonly world: World
  /** The client for the chosen daemon. Reading this field throws if the choice is invalid. */
  readonly client: Client
  readonly hostFlags: HostFlags
}

export type CommandInput = Pick<Invocation, 'args' | 'flags'>

/** The values of a command's flags, by long name without dashes. */
export type Flags = {
  /** Whether the user passed the flag, regardless of its value. */
  readonly isGiven: (name: string) => boolean
  /** Returns whether a boolean flag, such as `--quiet`, is on. */
  readonly has: (name: string) => boolean
  /** Returns a boolean flag's value, or undefined if the user did not pass it. */
  readonly choice: (name: string) => boolean | undefined
  readonly text: (name: string) => string | undefined
  readonly list: (name: string) => readonly string[]
}

export const JSON_FLAG: FlagSpec = { flags: '--json', help: 'Print output and errors as JSON' }

/** Returns a flag's long name without the leading `--`. */
export function nameOfFlag(flags: string): string {
  const long = /--([a-z0-9-]+)/.exec(flags)?.[1]
  assert(long !== undefined, `flag "${flags}" has no long name`)
  return long
}

/**
 * Registers the command with the commander library. When the command runs, `start` is called with
 * the parsed values.
 */
export function addCommand(
  parent: Command,
  spec: CommandSpec,
  start: (spec: CommandSpec, given: CommandInput) => Promise<void>,
): void {
  // The library would take a second word for an argument.
  const command = parent.command(spec.name.replace(' ', '-')).name(spec.name)
  command.summary(spec.summary).description(spec.summary)
  if (spec.group) command.helpGroup(`${spec.group}:`)
  if (spec.args !== '') command.arguments(spec.args)
  command.aliases(spec.aliases ?? [])
  if (spec.isPassThrough) command.passThroughOptions()
  const flags = [...spec.flags, JSON_FLAG]
  for (const flag of flags) addFlag(command, flag)
  if (spec.examples.length > 0)
    command.addHelpText(
      'after',
      `\nExamples:\n${spec.examples.map((line) => `  $ ${line}`).join('\n')}`,
    )
  command.action(() => start(spec, { args: command.args, flags: readFlags(command, flags) }))
}

function addFlag(command: Command, spec: FlagSpec): void {
  const { flags, help, isList, ifRepeated, group } = spec
  const option = new Option(flags, help)
  const heading = `${group ?? 'Options'}:`
  if (isList) option.argParser((value: string, before: unknown) => [...asTexts(before), value])
  if (ifRepeated !== undefined)
    option.argParser((value: string, before: unknown) => {
      if (before === undefined) return value
      throw usageError(`--${nameOfFlag(flags)} can be given only once: ${ifRepeated}`)
    })
  command.addOption(option.helpGroup(heading))
  // Register a hidden `--no-flag` form for each boolean flag. `normalizeSwitches` needs this form,
  // because it rewrites the user's `--flag=false` to `--no-flag`.
  if (option.isBoolean() && !option.negate)
    command.addOption(new Option(`--no-${nameOfFlag(flags)}`).hideHelp().helpGroup(heading))
}

function readFlags(command: Command, specs: readonly FlagSpec[]): Flags {
  const given = new Map<string, string | boolean | readonly string[]>()
  for (const { flags } of specs) {
    const option = new Option(flags)
    const value: unknown = command.getOptionValue(option.attributeName())
    const name = nameOfFlag(flags)
    if (option.negate) {
      if (value === false) given.set(name, true)
    } else if (typeof value === 'string' || typeof value === 'boolean') given.set(name, value)
    else if (Array.isArray(value)) given.set(name, asTexts(value))
  }
  return flagsOf(new Set(specs.map(({ flags }) => nameOfFlag(flags))), given)
}

/**
 * Returns the values of the flags by name. Reading a flag that the command does not have fails an
 * assertion.
 */
function flagsOf(
  known: ReadonlySet<string>,
  given: ReadonlyMap<string, string | boolean | readonly string[]>,
): Flags {
  const find = (name: string): string | boolean | readonly string[] | undefined => {
    assert(known.has(name), `the command has no flag --${name}`)
    return given.get(name)
  }
  return {
    isGiven: (name) => find(name) !== undefined,
    has: (name) => find(name) === true,
    choice: (name) => {
      const value = find(name)
      return typeof value === 'boolean' ? value : undefined
    },
    text: (name) => {
      const value = find(name)
      return typeof value === 'string' ? value : undefined
    },
    list: (name) => asTexts(find(name)),
  }
}

function asTexts(value: unknown): readonly string[] {
  return Array.isArray(value) ? value.filter((item) => typeof item === 'string') : []
}

/**
 * Rewrites Docker-style boolean flags for the commander library: `--flag=true` becomes `--flag`,
 * and `--flag=false` becomes `--no-flag`. Arguments after `--` are left unchanged, and so is the
 * command line for a container.
 */
export function normalizeSwitches(command: Command, args: readonly string[]): readonly string[] {
  const spelt: string[] = []
  for (const [position, arg] of args.entries()) {
    if (arg === '--') return [...spelt, ...args.slice(position)]
    const before = args[position - 1]
    const isValue = before !== undefined && takesValue(command, before) && spelt.length > 0
    if (isValue) {
      spelt.push(arg)
      continue
    }
    if (!arg.startsWith('-')) {
      const child = command.commands.find(
        (sub) => sub.name() === arg || sub.aliases().includes(arg),
      )
      const rest = args.slice(position + 1)
      if (child !== undefined) return [...spelt, arg, ...normalizeSwitches(child, rest)]
      if (isPassThrough(command)) return [...spelt, arg, ...rest]
    }
    spelt.push(normalizeSwitch(command, arg))
  }
  return spelt
}

function normalizeSwitch(command: Command, arg: string): string {
  const match = /^--([a-z0-9-]+)=(.*)$/.exec(arg)
  const [, name, value] = match ?? []
  const option = command.options.find(({ long }) => long === `--${name}`)
  if (name === undefined || option === undefined || !option.isBoolean()) return arg
  if (/^(?:true|t|1)$/i.test(value ?? '')) return `--${name}`
  if (/^(?:false|f|0)$/i.test(value ?? '')) return `--no-${name}`
  throw usageError(`invalid argument "${value}" for "--${name}": use true or false`)
}

function takesValue(command: Command, arg: string): boolean {
  return command.options.some(
    (option) => option.required && (option.long === arg || option.short === arg),
  )
}

function isPassThrough(command: Command): boolean {
  return '_passThroughOptions' in command && command._passThroughOptions === true
}

/**
 * Calls `act` for every argument, even if some calls fail. If any failed, it then throws a single
 * error with one line per failed argument.
 */
export async function forEachArgument(
  args: readonly string[],
  act: (arg: string) => Promise<void>,
): Promise<void> {
  const failures: unknown[] = []
  for (const arg of args) await act(arg).catch((error: unknown) => failures.push(error))
  if (failures.length === 1) throw failures[0]
  if (failures.length > 0) throw new Error(failures.map(messageOf).join('\n'))
}

/** A top-level command, or a group of commands. */
export type Entry = {
  readonly name: string
  readonly group?: string
  readonly summary: string
  /** Whether the command is hidden from `--help` because only programs use it. */
  readonly isHidden?: boolean
  readonly load: () => Promise<CommandSpec | readonly CommandSpec[]>
}

export type Loaded = {
  readonly entry: Entry
  readonly commands: readonly CommandSpec[]
  readonly isGroup: boolean
}

/** Parses the value of a flag, if it is given. */
export function readFlag<T>(
  flags: Flags,
  flag: string,
  parse: (text: string, flag: string) => T,
): T | undefined {
  const text = flags.text(flag)
  return text === undefined ? undefined : parse(text, flag)
}
