/**
 * Explains invalid command lines. The commander library already suggests corrections for typos.
 * This module drops the dangerous ones, and adds two kinds of hints:
 * - the reason why a Docker flag or command is not supported
 * - the full command if the user omits the command group, as in `tsswarm scale`
 *
 * This module is loaded on demand, because finding a hint can require loading every command.
 */
import type { CommandSpec, Loaded } from './command.ts'
import { loadAll } from './command-list.ts'

const NETWORK_HINT = "networks are attached to services: see 'tsswarm service update --network-add'"
const DOCKER_HINT = "use the docker command, with DOCKER_HOST set to tsswarm's socket"
const BUILD_HINT = "use 'tsswarm build'"
/** Docker's commands that this version does not support, with the reason. docs/cli.md lists them. */
export const REFUSED_COMMANDS: Readonly<Record<string, string>> = {
  'network connect': NETWORK_HINT,
  'network disconnect': NETWORK_HINT,
  'container update': DOCKER_HINT,
  'image build': BUILD_HINT,
  'system prune':
    "use 'tsswarm system df' to see what takes space; containers, images, networks and volumes each have their own prune command",
  builder: DOCKER_HINT,
  buildx: BUILD_HINT,
  checkpoint: 'there are no checkpoints',
  compose: "use 'tsswarm stack deploy'",
  manifest: DOCKER_HINT,
  plugin: 'run a volume plugin as a service of the host',
  search: DOCKER_HINT,
  trust: 'images are not signed',
}

/** Commands that stop, remove or replace something. A similar spelling never suggests one. */
const DESTRUCTIVE = [
  ...['rm', 'rmi', 'remove', 'prune', 'down', 'discard', 'forget', 'revoke', 'leave', 'logout'],
  ...['stop', 'kill', 'pause', 'restart', 'cancel', 'demote', 'promote', 'adopt', 'restore'],
  ...['rollback', 'move'],
]

const HINTS_MAX = 4

/** Returns commander's error message in tsswarm's wording, with a hint if there is one. */
export async function explainUsage(
  message: string,
  { path, spec }: { readonly path: string; readonly spec: CommandSpec | undefined },
): Promise<string> {
  const flag = /unknown option '(--?[^'=]+)/.exec(message)?.[1] ?? ''
  const reason = spec?.refused?.[flag.replace(/^--/, '')]
  if (reason !== undefined) return `${flag} is a Docker flag that is not supported yet: ${reason}`
  if (/^(?:-H|--host|--tls\w+|--consistency)$/.test(flag))
    return `${flag} must come before the command`
  const command = /unknown command '([^']+)'/.exec(message)?.[1]
  const explained = message.replace(/^error: /, '').replace('unknown option', 'unknown flag')
  return command === undefined ? explained : explainCommand(explained, path, command)
}

async function explainCommand(message: string, path: string, name: string): Promise<string> {
  const refused = REFUSED_COMMANDS[`${path} ${name}`.replace(/^tsswarm /, '')]
  if (refused !== undefined)
    return `'${name}' is a Docker command that is not supported yet: ${refused}`
  const elsewhere = path === 'tsswarm' ? findElsewhere(await loadAll(), name) : []
  const similar = /\(Did you mean (?:one of )?(.+)\?\)$/.exec(message)?.[1]?.split(', ') ?? []
  const hints =
    elsewhere.length > 0 ? elsewhere : similar.filter((each) => !DESTRUCTIVE.includes(each))
  const unknown = `unknown command '${name}'`
  return hints.length === 0 ? unknown : `${unknown}\n(Did you mean ${hints.join(' or ')}?)`
}

/**
 * Searches all command groups for subcommands with this name. Returns the full commands in quotes,
 * such as `tsswarm service ls` for `ls`.
 */
function findElsewhere(tree: readonly Loaded[], name: string): readonly string[] {
  return tree
    .filter(({ isGroup, commands }) => isGroup && commands.some((spec) => spec.name === name))
    .map(({ entry }) => `'tsswarm ${entry.name} ${name}'`)
    .slice(0, HINTS_MAX)
}
