/**
 * Runs a command line: finds the command, loads only its module, and returns the exit code. The
 * exit code is 0 for success, 1 for errors and 125 for usage errors.
 */

import { Command, CommanderError, Option } from 'commander'
import { toOwnVersion } from '../lib/docker/engine-version.ts'
import { messageOf } from '../lib/errors.ts'
import manifest from '../package.json' with { type: 'json' }
import { joinAction } from './action-words.ts'
import { Client, parseConsistency } from './client.ts'
import { Connector } from './client-connector.ts'
import { findTarget } from './client-endpoint.ts'
import {
  addCommand,
  type CommandInput,
  type CommandSpec,
  changeWorld,
  type Entry,
  type Loaded,
  normalizeSwitches,
  type World,
} from './command.ts'
import { ENTRIES, loadEntry } from './command-list.ts'
import { collectHostFlags, HOST_OPTIONS, isHostFlag } from './host-options.ts'
import { escapeControls } from './text/control-characters.ts'
import { exitCodeOf, USAGE_EXIT_CODE } from './usage-error.ts'

/** Runs the command line and returns the exit code. Errors are printed, never thrown. */
export async function run(args: readonly string[], given: World): Promise<number> {
  const world = withoutControls(given)
  let asked = normalizeHelp(args)
  let path = 'tsswarm'
  let spec: CommandSpec | undefined
  try {
    const found = await loadCommands(asked)
    const at = findOperand(asked, 0) + 1
    if (found?.isGroup) asked = [...asked.slice(0, at), ...joinAction(found, asked.slice(at))]
    spec = found && findSpec(found, asked)
    if (found !== undefined)
      path = ['tsswarm', found.entry.name, ...(found.isGroup && spec ? [spec.name] : [])].join(' ')
    const program = newProgram(found, world, found?.entry.name === asked[0])
    await program.parseAsync([...normalizeSwitches(program, asked)], { from: 'user' })
    return 0
  } catch (error) {
    return await report(error, { world, path, spec, isJson: asked.includes('--json') })
  }
}

/**
 * Escapes control characters in all printed lines, because names, labels and errors are untrusted
 * and could contain terminal escape sequences.
 */
function withoutControls(world: World): World {
  return changeWorld(world, {
    print: (line) => world.print(escapeControls(line)),
    warn: (line) => world.warn(escapeControls(line)),
  })
}

function normalizeHelp(args: readonly string[]): readonly string[] {
  if (args.length === 0) return ['--help']
  return args[0] === 'help' ? [...args.slice(1), '--help'] : args
}

async function loadCommands(args: readonly string[]): Promise<Loaded | undefined> {
  const name = args[findOperand(args, 0)]
  const entry = ENTRIES.find((candidate) => candidate.name === name)
  return entry && loadEntry(entry)
}

function findSpec(found: Loaded, args: readonly string[]): CommandSpec | undefined {
  if (!found.isGroup) return found.commands[0]
  const name = args[findOperand(args, findOperand(args, 0) + 1)] ?? ''
  return found.commands.find((spec) => spec.name === name || spec.aliases?.includes(name))
}

/**
 * Returns the index of the command name in the arguments, searching from `from` and skipping flags
 * and their values.
 */
function findOperand(args: readonly string[], from: number): number {
  let position = from
  while (args[position]?.startsWith('-')) position += isHostFlag(args[position] ?? '') ? 2 : 1
  return position
}

/**
 * Registers the commands. If a command is the first argument, only that one is registered, because the
 * list of all commands is only shown for a `--help` before it.
 */
function newProgram(found: Loaded | undefined, world: World, isFirst: boolean): Command {
  const program = new Command('tsswarm')
    .description('Run and manage services on a swarm of container hosts')
    .version(
      `tsswarm version ${toOwnVersion(manifest.version)}`,
      '-v, --version',
      'Show the version',
    )
    .helpOption('-h, --help', 'Show help')
    .helpCommand(false)
    .enablePositionalOptions()
    .exitOverride()
    .configureOutput({
      writeOut: world.write,
      writeErr: (text) => world.warn(text.trimEnd()),
      outputError: () => undefined,
    })
  for (const [flags, help] of HOST_OPTIONS) program.addOption(new Option(flags, help))
  program.addHelpText(
    'after',
    "\nRun 'tsswarm COMMAND --help' for details. A command's flags go after its name.",
  )
  for (const entry of found && isFirst ? [found.entry] : ENTRIES)
    addEntry(program, entry, entry === found?.entry ? found : undefined)
  return program

  function addEntry(parent: Command, entry: Entry, loaded: Loaded | undefined): void {
    const [only] = loaded?.commands ?? []
    if (loaded !== undefined && !loaded.isGroup && only !== undefined) {
      addCommand(parent, { ...entry, ...only }, start)
      return
    }
    const group = parent.command(entry.name, { hidden: entry.isHidden ?? false }).helpCommand(false)
    group.summary(entry.summary).description(entry.summary)
    if (entry.group) group.helpGroup(`${entry.group}:`)
    for (const spec of loaded?.commands ?? []) addCommand(group, spec, start)
  }

  async function start(spec: CommandSpec, given: CommandInput): Promise<void> {
    const hostFlags = collectHostFlags((name) => textOf(program, name))
    let client: Client | undefined
    try {
      await spec.run({
        ...given,
        world,
        hostFlags,
        // The client is created on demand, so that `context use` works if a context is broken.
        get client() {
          client ??= new Client(
            new Connector(findTarget(hostFlags, world.env), world),
            parseConsistency(textOf(program, 'consistency') ?? world.env['TSSWARM_CONSISTENCY']),
            textOf(program, 'node') ?? (world.env['TSSWARM_NODE'] || undefined),
          )
          return client
        },
      })
    } finally {
      await client?.close()
    }
  }
}

function textOf(program: Command, name: string): string | undefined {
  const value: unknown = program.getOptionValue(name)
  return typeof value === 'string' ? value : undefined
}

/** Prints the error on stderr, as JSON if `--json` was given, and returns the exit code. */
async function report(
  error: unknown,
  run: {
    readonly world: World
    readonly path: string
    readonly spec: CommandSpec | undefined
    readonly isJson: boolean
  },
): Promise<number> {
  if (error instanceof CommanderError && /^commander\.(?:helpDisplayed|version)$/.test(error.code))
    return 0
  // The user named a group without a command, such as `tsswarm service`. The commander library has
  // already printed the group's help.
  if (error instanceof CommanderError && error.code === 'commander.help') return USAGE_EXIT_CODE
  const exitCode = error instanceof CommanderError ? USAGE_EXIT_CODE : exitCodeOf(error)
  const message =
    error instanceof CommanderError
      ? await (await import('./usage-hint.ts')).explainUsage(error.message, run)
      : messageOf(error)
  if (message === '') return exitCode
  if (run.isJson) run.world.warn(JSON.stringify({ message }))
  else if (exitCode === USAGE_EXIT_CODE)
    run.world.warn(`${run.path}: ${message}\nSee '${run.path} --help'.`)
  else run.world.warn(message)
  return exitCode
}
