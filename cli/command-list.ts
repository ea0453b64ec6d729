/**
 * The list of CLI commands. Each command's module is loaded on demand. Only completion, man pages
 * and suggestions for unknown commands load every module.
 */
import { defined } from '../lib/assert.ts'
import type { CommandSpec, Entry, Loaded } from './command.ts'
import { withNodeFlag } from './node-flag.ts'

/** All commands and command groups, in `--help` order. */
export const ENTRIES: readonly Entry[] = [
  {
    name: 'daemon',
    summary: 'Run this node: an agent, and a manager if it has that role',
    load: async () => (await import('./command/daemon.ts')).daemonCommand,
  },
  {
    name: 'init',
    summary: 'Start a swarm with this node as its manager',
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
    summary: 'Show or rotate the token that nodes join with',
    load: async () => (await import('./command/swarm.ts')).joinTokenCommand,
  },
  {
    name: 'info',
    summary: 'Show this node and its swarm',
    load: async () => (await import('./command/info.ts')).infoCommand,
  },
  {
    name: 'doctor',
    summary: 'Examine all nodes of the swarm and suggest remedies',
    load: async () => (await import('./command/doctor.ts')).doctorCommand,
  },
  {
    name: 'ui',
    summary: 'Open the web dashboard',
    load: async () => (await import('./command/ui.ts')).uiCommand,
  },
  {
    name: 'events',
    summary: 'Show the events of the swarm',
    load: async () => (await import('./command/events.ts')).eventsCommand,
  },
  {
    name: 'version',
    summary: 'Show the versions of command line and daemon',
    load: async () => (await import('./command/version.ts')).versionCommand,
  },
  {
    name: 'swarm',
    summary: 'Manage the swarm',
    load: async () => (await import('./command/swarm.ts')).swarmCommands,
  },
  {
    name: 'node',
    summary: 'Manage the nodes of the swarm',
    load: async () => (await import('./command/node.ts')).nodeCommands,
  },
  {
    name: 'service',
    summary: 'Manage services',
    load: async () => (await import('./command/service.ts')).serviceCommands,
  },
  {
    name: 'stack',
    summary: 'Manage applications that are described by Compose files',
    load: async () => (await import('./command/stack.ts')).stackCommands,
  },
  {
    name: 'task',
    summary: 'Run commands and copy files in the containers of tasks',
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
    summary: 'Manage the volumes of this node',
    load: async () => (await import('./command/volume.ts')).volumeCommands,
  },
  {
    name: 'build',
    summary: 'Build an image from a Dockerfile',
    load: async () => withNodeFlag((await import('./command/build.ts')).buildCommand),
  },
  {
    name: 'image',
    summary: 'Manage the images of all nodes',
    load: async () => (await import('./command/image.ts')).imageCommands.map(withNodeFlag),
  },
  ...listOfModule(async () => (await import('./command/image.ts')).imageShortcuts, {
    images: 'List the images of all nodes',
    pull: 'Pull an image from its registry to this node',
    push: 'Push an image that any node has to its registry',
    tag: 'Give an image of this node another name',
    rmi: 'Remove images from all nodes',
  }),
  ...listOfModule(async () => (await import('./command/container.ts')).containerCommands, {
    run: 'Create a container and start it',
    create: 'Create a container without starting it',
    ps: 'List the containers of a node',
    logs: 'Show the output of a container',
    exec: 'Run a command in a container',
    attach: 'Attach to the first process of a container',
    cp: 'Copy files between here and a container',
    start: 'Start containers',
    stop: 'Stop containers',
    restart: 'Stop containers and start them again',
    kill: 'Send a signal to the first process of containers',
    rm: 'Remove containers',
    inspect: 'Show the details of containers, images and other objects',
  }),
  {
    name: 'token',
    summary: 'Manage the tokens of people and pipelines',
    load: async () => (await import('./command/token.ts')).tokenCommands,
  },
  {
    name: 'role',
    summary: 'Manage the roles of tokens',
    load: async () => (await import('./command/role.ts')).roleCommands,
  },
  {
    name: 'audit',
    summary: 'Show who has changed what, on all nodes',
    load: async () => (await import('./command/audit.ts')).auditCommand,
  },
  {
    name: 'completion',
    summary: 'Print the completion script of a shell',
    load: async () => (await import('./command/completion.ts')).completionCommand,
  },
  {
    name: '__complete',
    summary: 'Print the completions of a command line',
    isHidden: true,
    load: async () => (await import('./command/completion.ts')).newCompleteCommand(loadAll),
  },
]

/**
 * Returns the entries for several top-level commands that share one module. Each command gets the
 * `--node` flag.
 */
function listOfModule(
  load: () => Promise<readonly CommandSpec[]>,
  summaries: Readonly<Record<string, string>>,
): readonly Entry[] {
  return Object.entries(summaries).map(([name, summary]) => ({
    ...{ name, summary },
    load: async () => {
      const found = (await load()).find((spec) => spec.name === name)
      return withNodeFlag(defined(found, `the module has the command ${name}`))
    },
  }))
}

export async function loadEntry(entry: Entry): Promise<Loaded> {
  const loaded = await entry.load()
  return 'run' in loaded
    ? { entry, commands: [loaded], isGroup: false }
    : { entry, commands: loaded, isGroup: true }
}

/** Loads all commands except hidden ones. */
export function loadAll(): Promise<readonly Loaded[]> {
  return Promise.all(ENTRIES.filter(({ isHidden }) => !isHidden).map(loadEntry))
}
