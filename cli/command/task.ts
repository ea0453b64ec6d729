/**
 * `tsswarm task …` operates on a task's container, on any node and through any manager
 * (docs/exec.md). The commands and flags match Docker's container commands.
 */

import { at, flagAt, numberAt, textAt } from '../../lib/json/json.ts'
import type { Query } from '../client.ts'
import type { CommandSpec, FlagSpec, Invocation } from '../command.ts'
import { postEach } from '../container/change-state.ts'
import { readEnv } from '../service/label.ts'
import { attach } from '../task/attach.ts'
import { copy } from '../task/copy.ts'
import { findContainer, newResizer, relayStdio } from '../task/relay-stdio.ts'
import { listProcesses, showTaskUsage } from '../task/usage.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG } from '../text/list.ts'
import { exitWith, usageError } from '../usage-error.ts'

export const DETACH_KEYS_FLAG: FlagSpec = {
  flags: '--detach-keys <KEYS>',
  help: 'Key sequence for detaching (default "ctrl-p,ctrl-q")',
}

export const execCommand: CommandSpec = {
  name: 'exec',
  summary: "Run a command in a task's container",
  args: '<task> <command...>',
  isPassThrough: true,
  flags: [
    { flags: '-i, --interactive', help: 'Send standard input to the command' },
    { flags: '-t, --tty', help: 'Allocate a terminal' },
    { flags: '-d, --detach', help: 'Run the command in the background' },
    { flags: '-e, --env <KEY=VALUE>', help: 'Set an environment variable', isList: true },
    { flags: '--env-file <FILE>', help: 'Read environment variables from a file', isList: true },
    { flags: '-u, --user <USER>', help: 'User to run as: NAME|UID[:GROUP|GID]' },
    { flags: '-w, --workdir <PATH>', help: 'Working directory in the container' },
    { flags: '--privileged', help: 'Grant the command all capabilities' },
    DETACH_KEYS_FLAG,
  ],
  examples: [
    'tsswarm task exec -it web.1 sh',
    'tsswarm task exec web.1 cat /etc/hosts',
    'pg_dump app | tsswarm task exec -i db.1 psql app',
  ],
  run: exec,
}

async function exec({ args, flags, world, client }: Invocation): Promise<void> {
  const [ref = '', ...command] = args
  const [hasInput, isTerminal] = [flags.has('interactive'), flags.has('tty')]
  const isDetached = flags.has('detach')
  if (hasInput && isTerminal && !isDetached && world.terminal === undefined)
    throw usageError('the input device is not a TTY')
  const size = isTerminal ? world.terminal?.size() : undefined
  const container = encodeURIComponent(await findContainer(client, ref))
  const created = await client.post(`/containers/${container}/exec`, {
    body: {
      Cmd: command,
      Env: readEnv({
        files: flags.list('env-file'),
        entries: flags.list('env'),
        environment: world.env,
        warn: world.warn,
      }),
      User: flags.text('user') ?? '',
      WorkingDir: flags.text('workdir') ?? '',
      Privileged: flags.has('privileged'),
      Tty: isTerminal,
      AttachStdin: hasInput && !isDetached,
      AttachStdout: !isDetached,
      AttachStderr: !isDetached,
      DetachKeys: flags.text('detach-keys') ?? '',
      ...(size === undefined ? {} : { ConsoleSize: [size.height, size.width] }),
    },
  })
  const path = `/exec/${textAt(created, 'Id')}`
  if (isDetached) {
    await client.post(`${path}/start`, { body: { Detach: true, Tty: isTerminal } })
    return
  }
  const connection = await client.takeOver(`${path}/start`, { body: { Tty: isTerminal } })
  // If the user interrupts `tsswarm`, forward the signal to the process in the container. This is
  // unnecessary with a terminal, where Ctrl-C reaches the process as an ordinary keystroke.
  const release = world.onInterrupt(() => {
    const input = { id: textAt(created, 'Id'), signal: 'SIGINT' }
    client.ask('POST /exec/:id/kill', input).catch(() => connection.socket.destroy())
  })
  try {
    await relayStdio(world, connection, { hasInput, isTerminal, resize: newResizer(client, path) })
  } finally {
    release()
  }
  const ended = await client.get(`${path}/json`)
  if (flagAt(ended, 'Running')) world.warn('left running')
  else if (at(ended, 'ExitCode') !== 0) throw exitWith(numberAt(ended, 'ExitCode'))
}

export const attachCommand: CommandSpec = {
  name: 'attach',
  summary: "Attach to a task's main process",
  args: '<task>',
  flags: [
    { flags: '--no-stdin', help: 'Do not send standard input' },
    {
      flags: '--sig-proxy',
      help: 'Forward Ctrl-C and other signals if the process has no terminal (default true)',
    },
    DETACH_KEYS_FLAG,
  ],
  examples: [
    'tsswarm task attach web.1',
    'tsswarm task attach --sig-proxy=false web.1',
    'tsswarm task attach --detach-keys ctrl-x shell.1',
  ],
  run: attach,
}

const SIGNAL_FLAG = { flags: '-s, --signal <SIGNAL>' }

export const killCommand: CommandSpec = {
  name: 'kill',
  summary: "Send a signal to each task's main process",
  args: '<task...>',
  flags: [{ ...SIGNAL_FLAG, help: 'Signal name or number (default SIGKILL)' }],
  examples: ['tsswarm task kill web.1', 'tsswarm task kill -s HUP proxy.1 proxy.2'],
  run: (invocation) => signal(invocation, 'kill', {}),
}

export const stopCommand: CommandSpec = {
  name: 'stop',
  summary: 'Stop task containers (their services may replace them)',
  args: '<task...>',
  flags: [
    { ...SIGNAL_FLAG, help: "Signal name or number (default: the container's stop signal)" },
    {
      flags: '-t, --timeout <SECONDS>',
      help: "Seconds to wait before SIGKILL (-1: no limit; default: the container's setting)",
    },
  ],
  examples: ['tsswarm task stop web.1', 'tsswarm task stop -t 60 db.1'],
  run: (invocation) => signal(invocation, 'stop', { t: invocation.flags.text('timeout') }),
}

function signal(invocation: Invocation, verb: 'kill' | 'stop', query: Query): Promise<void> {
  return postEach(invocation, verb, { ...query, signal: invocation.flags.text('signal') })
}

export const copyCommand: CommandSpec = {
  name: 'cp',
  summary: "Copy files between this machine and a task's container",
  args: '<from> <to>',
  flags: [
    {
      flags: '-a, --archive',
      help: 'Preserve file ownership (default: root in the container, your user locally)',
    },
  ],
  refused: {
    'follow-link': 'links are copied as links',
    quiet: 'no progress is shown',
  },
  examples: [
    'tsswarm task cp web.1:/etc/nginx/nginx.conf .',
    'tsswarm task cp ./site web.1:/srv',
    'tsswarm task cp web.1:/var/log - | tar t',
  ],
  run: copy,
}

export const statsCommand: CommandSpec = {
  name: 'stats',
  summary: 'Show the resource usage of containers',
  args: '<task...>',
  flags: [
    { flags: '--no-stream', help: 'Print the statistics once and exit' },
    FORMAT_FLAG,
    NO_TRUNC_FLAG,
  ],
  refused: { all: 'specify the tasks to show' },
  examples: ['tsswarm task stats web.1 web.2', 'tsswarm task stats --no-stream db.1'],
  run: showTaskUsage,
}

export const topCommand: CommandSpec = {
  name: 'top',
  summary: 'List the processes in a task',
  args: '<task> [ps-args...]',
  isPassThrough: true,
  flags: [NO_TRUNC_FLAG],
  examples: ['tsswarm task top web.1', 'tsswarm task top web.1 -eo pid,rss,args'],
  run: listProcesses,
}

export const taskCommands: readonly CommandSpec[] = [
  execCommand,
  attachCommand,
  killCommand,
  stopCommand,
  copyCommand,
  statsCommand,
  topCommand,
]
