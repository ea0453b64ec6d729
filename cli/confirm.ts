/**
 * Asks for confirmation before a destructive action. Without a terminal, tsswarm cannot ask, and the
 * command requires `--yes`, or `--force` where Docker's does. Only Docker's own removals, whose
 * arguments name all that goes, need no flag, so that scripts written for Docker keep working.
 */
import { isCode } from '../lib/errors.ts'
import type { Client } from './client.ts'
import type { FlagSpec, Flags, Invocation, World } from './command.ts'

export const FORCE_FLAG: FlagSpec = { flags: '-f, --force', help: 'Do not ask for confirmation' }
export const YES_FLAG: FlagSpec = { flags: '-y, --yes', help: 'Do not ask for confirmation' }

type Confirmation = {
  /** The command that needs confirmation, for example `volume prune`. */
  readonly command: string
  readonly warning: string
}

/** Asks for confirmation, unless `--force` was given. Throws if the user does not confirm. */
export async function confirm(world: World, flags: Flags, deed: Confirmation): Promise<void> {
  if (flags.has('force')) return
  if (!world.isStdinTty)
    throw new Error(
      `${deed.command} asks for confirmation before it removes anything, and standard input is not a terminal: add --force`,
    )
  await askToContinue(world, deed)
}

/** Asks for confirmation, unless `--yes` was given. Without a terminal, it refuses. */
export async function confirmLoss(world: World, flags: Flags, deed: Confirmation): Promise<void> {
  if (flags.has('yes')) return
  if (!world.isStdinTty)
    throw new Error(
      `${deed.warning}\n${deed.command} asks for confirmation, and standard input is not a terminal: add --yes`,
    )
  await askToContinue(world, deed)
}

/**
 * Does the same for a step that gives up data of these volumes, for which `--accept-loss` counts as a
 * yes too. Returns the invocation with a client that accepts the loss.
 */
export async function confirmVolumeLoss(
  given: Invocation,
  volumes: readonly string[],
  deed: Confirmation,
): Promise<Invocation> {
  const { world, flags, client } = given
  if (!volumes.every((name) => client.acceptedLosses.includes(name)))
    await confirmLoss(world, flags, deed)
  return { ...given, client: client.accepting(volumes) }
}

/**
 * Asks for confirmation in a command whose Docker equivalent does not ask. The prompt is skipped if
 * `--yes` was given or there is no terminal.
 */
export async function confirmIfInteractive(
  world: World,
  flags: Flags,
  deed: Confirmation,
): Promise<void> {
  if (world.isStdinTty && !flags.has('yes')) await askToContinue(world, deed)
}

/**
 * Filters the given objects down to those that exist, so that the user is not asked to confirm the
 * removal of missing ones.
 */
export async function listPresent(
  client: Client,
  path: string,
  refs: readonly string[],
): Promise<readonly string[]> {
  const present: string[] = []
  for (const ref of refs)
    try {
      await client.get(`${path}/${encodeURIComponent(ref)}`)
      present.push(ref)
    } catch (error) {
      if (!isCode(error, 'not-found')) throw error
    }
  return present
}

/** Prompts on stderr, because stdout may be piped to another program. */
export async function askToContinue(
  world: World,
  { command, warning }: Confirmation,
): Promise<void> {
  const question = `WARNING! ${warning}\nAre you sure you want to continue? [y/N] `
  await world.writeBytes('stderr', Buffer.from(question))
  for await (const chunk of world.stdin) {
    if (/^\s*y(?:es)?\s*$/i.test(String(chunk))) return
    break
  }
  throw new Error(`${command} has been cancelled`)
}
