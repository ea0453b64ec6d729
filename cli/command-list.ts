/**
 * The list of CLI commands. Each command's module is loaded on demand. Only completion, man pages
 * and suggestions for unknown commands load every module.
 */

import { defined } from '../lib/assert.ts'
import type { CommandSpec, Entry, Loaded } from './command.ts'
import { inGroups } from './help-groups.ts'
import { withLossFlag } from './loss-flag.ts'
import { withNodeFlag } from './node-flag.ts'

const GROUPS = {
  'Set up a swarm': 'daemon init join* leave swarm machine node backup upgrade migrate',
  'Deploy applications': 'service stack task route cert config secret network volume',
  'See what happens': 'info doctor notify ui events version system audit',
  'Connect and give access': 'context sign-* token role registry login logout mcp completion',
  'Build and share images': 'build image* pull push tag rmi history save load import',
  'Run single containers':
    'container run create start stop restart kill rm wait pause unpause rename',
  'Look into containers': 'ps logs exec attach cp inspect port top stats diff commit export',
}

/** All commands and command groups, in `--help` order. */
export const ENTRIES: readonly Entry[] = inGroups<Entry>(GROUPS, [
  {
    name: 'daemon',
    summary: 'Run the daemon for this node, as a worker or manager',
    load: async () => (await import('./command/daemon.ts')).daemonCommand,
  },
  {
    name: 'init',
    summary: 'Create a swarm with this node as its manager',
    load: async () => (await import('./command/swarm.ts')).initCommand,
  },
  {
    name: 'join',
    summary: 'Join a swarm as a worker or manager',
    load: async () => (await import('./command/swarm.ts')).joinCommand,
  },
  {
    name: 'leave',
    summary: 'Leave the swarm',
    load: async () => (await import('./command/swarm.ts')).leaveCommand,
  },
  {
    name: 'join-token',
    summary: 'Show or rotate a token for joining the swarm',
    load: async () => (await import('./command/swarm.ts')).joinTokenCommand,
  },
  {
    name: 'info',
    summary: 'Show information about this node and its swarm',
    load: async () => (await import('./command/info.ts')).infoCommand,
  },
  {
    name: 'doctor',
    summary: 'Check all nodes for problems and suggest fixes',
    load: async () => (await import('./command/doctor.ts')).doctorCommand,
  },
  {
    name: 'notify',
    summary: 'Get a message when something is wrong',
    load: async () => (await import('./notify/commands.ts')).notifyCommands,
  },
  {
    name: 'ui',
    summary: 'Open the web dashboard',
    load: async () => (await import('./command/ui.ts')).uiCommand,
  },
  {
    name: 'mcp',
    summary: 'Serve tools to a coding agent, over standard input and output',
    load: async () => (await import('./mcp/command.ts')).mcpCommand,
  },
  {
    name: 'events',
    summary: 'Stream events from the swarm',
    load: async () => (await import('./command/events.ts')).eventsCommand,
  },
  {
    name: 'version',
    summary: 'Show the client and daemon versions',
    load: async () => (await import('./command/version.ts')).versionCommand,
  },
  {
    name: 'swarm',
    summary: 'Manage the swarm',
    load: async () => (await import('./command/swarm.ts')).swarmCommands,
  },
  {
    name: 'machine',
    summary: 'Set up hosts as nodes over SSH',
    load: async () => (await import('./machine/commands.ts')).machineCommands,
  },
  {
    name: 'backup',
    summary: 'Back up and restore the whole swarm',
    load: async () => (await import('./backup/commands.ts')).backupCommands,
  },
  {
    name: 'upgrade',
    summary: 'Upgrade the nodes of the current context over SSH, one after the other',
    load: async () => (await import('./upgrade/command.ts')).upgradeCommand,
  },
  {
    name: 'node',
    summary: 'Manage swarm nodes',
    load: async () => (await import('./command/node.ts')).nodeCommands,
  },
  {
    name: 'service',
    summary: 'Manage services',
    load: async () => (await import('./command/service.ts')).serviceCommands,
  },
  {
    name: 'stack',
    summary: 'Manage applications defined in Compose files',
    load: async () => (await import('./command/stack.ts')).stackCommands,
  },
  {
    name: 'migrate',
    summary: 'Move stacks from Docker Swarm',
    load: async () => (await import('./migrate/command.ts')).migrateCommand,
  },
  {
    name: 'route',
    summary: 'List the routes from domains to services, and change their settings',
    load: async () => (await import('./command/route.ts')).routeCommands,
  },
  {
    name: 'cert',
    summary: 'Manage the certificates of routes',
    load: async () => (await import('./command/cert.ts')).certCommands,
  },
  {
    name: 'task',
    summary: 'Run commands and copy files in task containers',
    load: async () => (await import('./command/task.ts')).taskCommands,
  },
  {
    name: 'config',
    summary: 'Manage configs',
    load: async () => (await import('./command/secret.ts')).configCommands,
  },
  {
    name: 'secret',
    summary: 'Manage secrets',
    load: async () => (await import('./command/secret.ts')).secretCommands,
  },
  {
    name: 'network',
    summary: 'Manage networks',
    load: async () => (await import('./command/network.ts')).networkCommands,
  },
  {
    name: 'volume',
    summary: 'Manage volumes, their second copies and backups',
    load: async () => (await import('./command/volume.ts')).volumeCommands,
  },
  {
    name: 'build',
    summary: 'Build an image from a Dockerfile',
    load: async () => withNodeFlag((await import('./command/build.ts')).buildCommand),
  },
  {
    name: 'image',
    summary: 'Manage images across all nodes',
    load: async () => (await import('./command/image.ts')).imageCommands.map(withNodeFlag),
  },
  ...listOfModule(async () => (await import('./command/image.ts')).imageShortcuts, {
    images: 'List images on all nodes',
    pull: 'Pull an image from a registry to this node',
    push: 'Push an image from any node to a registry',
    tag: 'Add a name to an image on this node',
    rmi: 'Remove images from all nodes',
    history: 'Show the steps that made an image',
    save: 'Save images from this node to an archive',
    load: 'Load images from an archive onto this node',
    import: 'Create an image from an archive of files',
  }),
  {
    name: 'registry',
    summary: "Manage the swarm's logins to private registries",
    load: async () => (await import('./registry/commands.ts')).registryCommands,
  },
  {
    name: 'login',
    summary: 'Log in to a registry',
    load: async () => withNodeFlag((await import('./command/login.ts')).loginCommand),
  },
  {
    name: 'logout',
    summary: 'Log out of a registry',
    load: async () => (await import('./command/login.ts')).logoutCommand,
  },
  {
    name: 'container',
    summary: 'Manage the containers of a node',
    load: async () => (await import('./command/container.ts')).containerCommands.map(withNodeFlag),
  },
  ...listOfModule(async () => (await import('./command/container.ts')).containerShortcuts, {
    run: 'Create and start a container',
    create: 'Create a container without starting it',
    ps: 'List containers on a node',
    logs: "Show a container's logs",
    exec: 'Run a command in a container',
    attach: "Attach to a container's main process",
    cp: 'Copy files between this machine and a container',
    start: 'Start containers',
    stop: 'Stop containers',
    restart: 'Restart containers',
    kill: "Send a signal to each container's main process",
    rm: 'Remove containers',
    inspect: 'Show details of containers, images and other objects',
    port: "List a container's published ports",
    top: 'List the processes in a container',
    stats: 'Show the resource usage of containers',
    diff: 'List the files that a container has changed',
    wait: 'Wait until containers stop, and print their exit codes',
    pause: 'Suspend all processes in containers',
    unpause: 'Resume paused containers',
    rename: 'Rename a container',
    commit: 'Create an image from a container',
    export: "Save a container's files to an archive",
  }),
  {
    name: 'system',
    summary: "Show a node's disk usage, information and events",
    load: async () => (await import('./command/system.ts')).systemCommands,
  },
  {
    name: 'context',
    summary: 'Save the addresses of swarms, and switch between them',
    load: async () => (await import('./command/context.ts')).contextCommands,
  },
  {
    name: 'sign-in',
    summary: 'Sign in to a swarm with OpenID Connect',
    load: async () => (await import('./sign-in/commands.ts')).signInCommand,
  },
  {
    name: 'sign-out',
    summary: 'End the sign-in of the context in use',
    load: async () => (await import('./sign-in/commands.ts')).signOutCommand,
  },
  {
    name: 'token',
    summary: 'Manage API tokens for users and pipelines',
    load: async () => (await import('./command/token.ts')).tokenCommands,
  },
  {
    name: 'role',
    summary: 'Manage roles for API tokens',
    load: async () => (await import('./command/role.ts')).roleCommands,
  },
  {
    name: 'audit',
    summary: 'Show who changed what, across all nodes',
    load: async () => (await import('./command/audit.ts')).auditCommand,
  },
  {
    name: 'completion',
    summary: 'Print a shell completion script',
    load: async () => (await import('./command/completion.ts')).completionCommand,
  },
  {
    name: '__complete',
    summary: 'Print completions for a command line',
    isHidden: true,
    load: async () => (await import('./command/completion.ts')).newCompleteCommand(loadAll),
  },
])

/**
 * Returns the command list entries for top-level commands that share one module. The module is
 * loaded on demand. Each command gets the `--node` flag.
 */
function listOfModule(
  load: () => Promise<readonly CommandSpec[]>,
  summaries: Readonly<Record<string, string>>,
): readonly Entry[] {
  return Object.entries(summaries).map(([name, summary]) => ({
    name,
    summary,
    load: async () => {
      const found = (await load()).find((spec) => spec.name === name)
      return withNodeFlag(defined(found, `the module has the command ${name}`))
    },
  }))
}

export async function loadEntry(entry: Entry): Promise<Loaded> {
  const loaded = await entry.load()
  return 'run' in loaded
    ? { entry, commands: [withLossFlag('', loaded)], isGroup: false }
    : { entry, commands: loaded.map((spec) => withLossFlag(entry.name, spec)), isGroup: true }
}

/** Loads all commands, without the hidden ones. */
export function loadAll(): Promise<readonly Loaded[]> {
  return Promise.all(ENTRIES.filter(({ isHidden }) => !isHidden).map(loadEntry))
}
