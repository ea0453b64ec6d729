/**
 * The commands for standalone containers, such as `tsswarm run` and `tsswarm ps`, with Docker's
 * flags. They act on the node that the CLI talks to, unless `--node` names another. Commands that
 * also work for tasks, such as `exec` and `cp`, share code with `tsswarm task`.
 */

import { formatDiskSize } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import { flagAt, type Json, numberAt, textsAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters, isRefusedFor } from '../client.ts'
import type { CommandSpec, FlagSpec, Invocation } from '../command.ts'
import { confirm, FORCE_FLAG } from '../confirm.ts'
import { changeEach, findContainerPath, postEach } from '../container/change-state.ts'
import { detailCommands } from '../container/details.ts'
import { CONTAINER_FLAGS, REFUSED } from '../container/flags.ts'
import { startInForeground } from '../container/foreground.ts'
import { listContainers } from '../container/list.ts'
import { printContainerLogs } from '../container/logs.ts'
import { createContainer, runContainer } from '../container/run.ts'
import { filterFlag, pruneFilterFlag, readFilters } from '../filters.ts'
import { inGroups } from '../help-groups.ts'
import { commitCommand } from '../image/create.ts'
import { INSPECT_FORMAT_FLAG, inspect } from '../inspect.ts'
import { findContainer } from '../task/relay-stdio.ts'
import { showContainerUsage } from '../task/usage.ts'
import { FORMAT_FLAG, QUIET_IDS_FLAG } from '../text/list.ts'
import { compareNatural } from '../text/table.ts'
import { parseChoice } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import {
  attachCommand,
  copyCommand,
  DETACH_KEYS_FLAG,
  execCommand,
  killCommand,
  statsCommand,
  stopCommand,
  topCommand,
} from './task.ts'

const NO_CHECKPOINTS = 'there are no checkpoints'

const runCommand: CommandSpec = {
  name: 'run',
  summary: 'Create and start a container',
  args: '<image> [command...]',
  isPassThrough: true,
  flags: [
    { flags: '-d, --detach', help: 'Run the container in the background and print its ID' },
    DETACH_KEYS_FLAG,
    {
      flags: '--sig-proxy',
      help: 'Forward Ctrl-C and other signals to the container (default true)',
    },
    ...CONTAINER_FLAGS,
  ],
  refused: REFUSED,
  examples: [
    'tsswarm run --rm -it alpine sh',
    'tsswarm run -d --name web --restart unless-stopped -p 8080:80 nginx:alpine',
    'tsswarm run --node h2 --rm --network app shop:7 bin/migrate',
  ],
  run: runContainer,
}

const createCommand: CommandSpec = {
  name: 'create',
  summary: 'Create a container without starting it',
  args: '<image> [command...]',
  isPassThrough: true,
  flags: CONTAINER_FLAGS,
  refused: REFUSED,
  examples: ['tsswarm create --name web -p 8080:80 nginx:alpine'],
  run: createContainer,
}

const psCommand: CommandSpec = {
  name: 'ps',
  summary: 'List containers on a node',
  args: '',
  flags: [
    { flags: '-a, --all', help: 'Include containers that are not running' },
    filterFlag('ancestor, exited, health, id, is-task, label, name, network, status, volume, etc.'),
    FORMAT_FLAG,
    { flags: '-n, --last <N>', help: 'Show the N newest containers, in any state' },
    { flags: '-l, --latest', help: 'Show the newest container, in any state' },
    { flags: '--no-trunc', help: 'Do not truncate output' },
    QUIET_IDS_FLAG,
    { flags: '-s, --size', help: "Show the size of each container's files" },
  ],
  examples: ['tsswarm ps', 'tsswarm ps --node h2 -a --filter is-task=false'],
  run: listContainers,
}

const logsCommand: CommandSpec = {
  name: 'logs',
  summary: "Show a container's logs",
  args: '<container>',
  flags: [
    { flags: '--details', help: 'Show the labels and variables selected by the log options' },
    { flags: '-f, --follow', help: 'Show new lines as they are written' },
    {
      flags: '--since <TIME>',
      help: 'Show logs since a timestamp or a relative time, such as 10m',
    },
    { flags: '-n, --tail <N>', help: 'Only show the last N lines (default all)' },
    { flags: '-t, --timestamps', help: 'Show a timestamp on each line' },
    {
      flags: '--until <TIME>',
      help: 'Show logs before a timestamp or a relative time, such as 10m',
    },
  ],
  examples: ['tsswarm logs -f --tail 20 web', 'tsswarm logs --node h2 db'],
  run: printContainerLogs,
}

const startCommand: CommandSpec = {
  name: 'start',
  summary: 'Start containers',
  args: '<container...>',
  flags: [
    { flags: '-a, --attach', help: "Show the container's output and return its exit code" },
    { flags: '-i, --interactive', help: 'Attach to the container, including its standard input' },
    DETACH_KEYS_FLAG,
  ],
  refused: { checkpoint: NO_CHECKPOINTS, 'checkpoint-dir': NO_CHECKPOINTS },
  examples: ['tsswarm start web', 'tsswarm start -ai shell'],
  run: start,
}

async function start(invocation: Invocation): Promise<void> {
  const { args, flags, world, client } = invocation
  if (!flags.has('attach') && !flags.has('interactive')) return postEach(invocation, 'start')
  if (args.length > 1) throw usageError('--attach and --interactive need a single container')
  const path = `/containers/${encodeURIComponent(args[0] ?? '')}`
  const found = await client.get(`${path}/json`)
  const hasInput = flags.has('interactive') && flagAt(found, 'Config', 'OpenStdin')
  const isTerminal = flagAt(found, 'Config', 'Tty')
  if (hasInput && isTerminal && world.terminal === undefined)
    throw usageError('the input device is not a TTY')
  await startInForeground(invocation, {
    path,
    hasInput,
    isTerminal,
    forwardsSignals: true,
    isRemoved: flagAt(found, 'HostConfig', 'AutoRemove'),
  })
}

const restartCommand: CommandSpec = {
  name: 'restart',
  summary: 'Restart containers',
  args: '<container...>',
  flags: stopCommand.flags,
  examples: ['tsswarm restart web', 'tsswarm restart -t 60 db'],
  run: (invocation) => {
    const { flags } = invocation
    return postEach(invocation, 'restart', {
      signal: flags.text('signal'),
      t: flags.text('timeout'),
    })
  },
}

const rmCommand: CommandSpec = {
  name: 'rm',
  summary: 'Remove containers',
  args: '<container...>',
  flags: [
    { flags: '-f, --force', help: 'Kill running containers and ignore missing ones' },
    { flags: '-v, --volumes', help: "Also remove the containers' anonymous volumes" },
  ],
  refused: {
    link: 'links are removed with their container',
    '-l': 'links are removed with their container',
  },
  examples: ['tsswarm rm web', 'tsswarm rm --node h2 -fv db'],
  run: (invocation) => {
    const { flags, client } = invocation
    const isForced = flags.has('force')
    const query = { force: isForced ? '1' : undefined, v: flags.has('volumes') ? '1' : undefined }
    return changeEach(invocation, (path) =>
      client.delete(path, query).catch((error: unknown) => {
        if (!isForced || !isRefusedFor(error, 'no-container')) throw error
      }),
    )
  },
}

const pauseCommand: CommandSpec = {
  name: 'pause',
  summary: 'Suspend all processes in containers',
  args: '<container...>',
  flags: [],
  examples: ['tsswarm pause web'],
  run: (invocation) => postEach(invocation, 'pause'),
}

const unpauseCommand: CommandSpec = {
  name: 'unpause',
  summary: 'Resume paused containers',
  args: '<container...>',
  flags: [],
  examples: ['tsswarm unpause web'],
  run: (invocation) => postEach(invocation, 'unpause'),
}

const renameCommand: CommandSpec = {
  name: 'rename',
  summary: 'Rename a container',
  args: '<container> <name>',
  flags: [],
  examples: ['tsswarm rename web web-old'],
  run: async ({ args: [ref, name], flags, world, client }) => {
    await client.post(`${await findContainerPath(client, ref)}/rename`, { query: { name } })
    if (flags.has('json')) world.print(JSON.stringify({ Name: name }))
  },
}

const pruneCommand: CommandSpec = {
  name: 'prune',
  summary: 'Remove stopped standalone containers from a node',
  args: '',
  flags: [pruneFilterFlag('containers', 'label or until'), FORCE_FLAG],
  examples: ['tsswarm container prune --filter until=24h'],
  run: async ({ flags, world, client }) => {
    const filters = encodeFilters(readFilters(flags))
    const warning = `This will remove all stopped containers on ${client.node ?? 'this node'}.`
    await confirm(world, flags, { command: 'container prune', warning })
    const reply = await client.post('/containers/prune', { query: { filters } })
    if (flags.has('json')) return world.print(JSON.stringify(reply))
    const removed = textsAt(reply, 'ContainersDeleted')
    if (removed.length > 0) world.print(`Deleted Containers:\n${removed.join('\n')}\n`)
    world.print(`Total reclaimed space: ${formatDiskSize(numberAt(reply, 'SpaceReclaimed'))}`)
  },
}

/** The object types that `inspect` searches, in order. */
const TYPES = ['container', 'image', 'network', 'volume', 'service', 'task', 'node']
const SIZE_FLAG: FlagSpec = { flags: '-s, --size', help: "Include the size of a container's files" }

const inspectCommand: CommandSpec = {
  name: 'inspect',
  summary: 'Show details of containers, images and other objects',
  args: '<name...>',
  flags: [
    INSPECT_FORMAT_FLAG,
    SIZE_FLAG,
    { flags: '--type <TYPE>', help: `Only look for this type: ${TYPES.join(', ')}` },
  ],
  examples: ["tsswarm inspect -f '{{.State.Status}}' web", 'tsswarm inspect --type image shop:7'],
  run: (invocation) => {
    const type = invocation.flags.text('type')
    return inspectTypes(invocation, type === undefined ? TYPES : [parseChoice(type, 'type', TYPES)])
  },
}

function inspectTypes(
  { args, flags, world, client }: Invocation,
  types: readonly string[],
): Promise<void> {
  const size = flags.has('size') ? '1' : undefined
  return inspect(world, flags, {
    refs: args,
    find: (ref) => findObject(client, ref, { types, size }),
  })
}

async function findObject(
  client: Client,
  ref: string,
  { types, size }: { readonly types: readonly string[]; readonly size: string | undefined },
): Promise<Json> {
  for (const type of types)
    try {
      if (type === 'image') return await client.get(`/images/${encodeURI(ref)}/json`)
      if (type !== 'container') return await client.get(`/${type}s/${encodeURIComponent(ref)}`)
      const id = encodeURIComponent(await findContainer(client, ref))
      return await client.get(`/containers/${id}/json`, { size })
    } catch (error) {
      // Some errors just mean that `inspect` should try the next object type. For example, the name
      // may not be a valid image name, or the node may be a worker, which refuses requests for
      // services, tasks and nodes.
      const isOtherType =
        type === 'container' ? isRefusedFor(error, 'no-container') : isRefusal(error)
      if (types.length === 1 || !isOtherType) throw error
    }
  throw new SwarmError('not-found', `Error: No such object: ${ref}`)
}

function isRefusal(error: unknown): boolean {
  const codes = ['not-found', 'invalid-argument', 'unavailable', 'unimplemented']
  return error instanceof SwarmError && codes.includes(error.code)
}

/** The commands that are the same at the top level and under `tsswarm container`. */
const COMMON: readonly CommandSpec[] = [
  ...[runCommand, createCommand, logsCommand, startCommand, restartCommand, commitCommand],
  ...[pauseCommand, unpauseCommand, renameCommand],
  ...detailCommands,
  {
    ...statsCommand,
    args: '[container...]',
    flags: [
      { flags: '-a, --all', help: 'Include containers that are not running' },
      ...statsCommand.flags,
    ],
    refused: {},
    examples: ['tsswarm stats', 'tsswarm stats --node h2 --no-stream db'],
    run: showContainerUsage,
  },
  {
    ...topCommand,
    summary: 'List the processes in a container',
    args: '<container> [ps-args...]',
    examples: ['tsswarm top web', 'tsswarm top web -eo pid,rss,args'],
  },
  {
    ...execCommand,
    summary: 'Run a command in a container',
    args: '<container> <command...>',
    examples: ['tsswarm exec -it web sh', 'tsswarm exec --node h2 db psql -c "select 1"'],
  },
  {
    ...attachCommand,
    summary: "Attach to a container's main process",
    args: '<container>',
    examples: ['tsswarm attach shell'],
  },
  {
    ...copyCommand,
    summary: 'Copy files between this machine and a container',
    examples: ['tsswarm cp web:/etc/nginx/nginx.conf .', 'tsswarm cp --node h2 ./site web:/srv'],
  },
  {
    ...stopCommand,
    summary: 'Stop containers',
    args: '<container...>',
    examples: ['tsswarm stop web', 'tsswarm stop -t 60 db'],
  },
  {
    ...killCommand,
    summary: "Send a signal to each container's main process",
    args: '<container...>',
    examples: ['tsswarm kill web', 'tsswarm kill -s HUP proxy'],
  },
]

export const containerShortcuts: readonly CommandSpec[] = [
  ...COMMON,
  psCommand,
  rmCommand,
  inspectCommand,
]

const GROUPS = {
  'Run containers': 'run create start stop restart kill rm prune wait pause unpause rename',
  'Look into containers': 'ls logs exec attach cp inspect port top stats diff commit export',
}

export const containerCommands: readonly CommandSpec[] = inGroups(
  GROUPS,
  [
    ...COMMON,
    pruneCommand,
    { ...psCommand, name: 'ls', aliases: ['list', 'ps'] },
    { ...rmCommand, aliases: ['remove'] },
    {
      ...inspectCommand,
      summary: 'Show details of containers',
      args: '<container...>',
      flags: [INSPECT_FORMAT_FLAG, SIZE_FLAG],
      examples: ["tsswarm container inspect -f '{{.State.Status}}' web"],
      run: (invocation: Invocation) => inspectTypes(invocation, ['container']),
    },
  ].toSorted((a, b) => compareNatural(a.name, b.name)),
)
