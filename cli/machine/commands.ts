/** Declares the commands of `tsswarm machine`, which sets up hosts as nodes over SSH. */
import { PRODUCTION_FLAGS } from '../backup/production-flags.ts'
import type { CommandSpec, FlagSpec } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG } from '../text/list.ts'

export const ALLOW_UNSIGNED_FLAG: FlagSpec = {
  flags: '--allow-unsigned',
  help: 'Accept an archive that no trusted key has signed',
}

const LIST_FLAGS: readonly FlagSpec[] = [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG]

const HOST_FLAGS: readonly FlagSpec[] = [
  { flags: '--label <KEY=VALUE>', help: 'Add a label to the nodes', isList: true },
  {
    flags: '--advertise-addr <NETWORK>',
    help: 'Interface or subnet between the nodes, or "public" (default: the address that SSH reaches)',
  },
  {
    flags: '--archive <FILE>',
    help: 'Release to install, one for each processor (default: build this version)',
    isList: true,
  },
  ALLOW_UNSIGNED_FLAG,
]

const addCommand: CommandSpec = {
  name: 'add',
  summary: 'Install tsswarm on hosts over SSH, and make them nodes of a new or the current swarm',
  args: '<host...>',
  flags: [
    {
      flags: '--manager',
      help: "Make the hosts managers (a new swarm's first host always is one)",
    },
    ...HOST_FLAGS,
    {
      flags: '--encrypt-networks',
      help: "Encrypt a new swarm's networks (default: if the hosts have public addresses)",
    },
    {
      flags: '--context <NAME>',
      help: 'Context of the swarm. A new name creates a swarm (default: the current one, or "swarm")',
    },
    ...PRODUCTION_FLAGS,
    ...LIST_FLAGS,
  ],
  examples: [
    'tsswarm machine add --manager a b c --backup-to s3:s3.example.com/shop',
    'tsswarm machine add --manager root@10.0.0.1 root@10.0.0.2 root@10.0.0.3',
    'tsswarm machine add --label disk=ssd admin@db.example.com:2222',
    'tsswarm machine add --context staging --advertise-addr eth1 root@staging.example.com',
  ],
  run: async (given) => (await import('./add.ts')).addMachines(given),
}

const restoreCommand: CommandSpec = {
  name: 'restore',
  summary: 'Bring a lost swarm back on new hosts, from its recovery file',
  args: '<file> <host...>',
  flags: [
    {
      flags: '--drill',
      help: 'Practise beside the running swarm: resume no backups, and use another context',
    },
    { flags: '--backup <ID>', help: "The swarm's backup to restore (default: the newest)" },
    ...HOST_FLAGS,
    { flags: '--context <NAME>', help: 'Context of the swarm (default: the one in the file)' },
    ...LIST_FLAGS,
  ],
  examples: [
    'tsswarm machine restore shop.txt root@10.0.0.1 root@10.0.0.2 root@10.0.0.3',
    'tsswarm machine restore --drill shop.txt root@spare.example.com',
  ],
  run: async (given) => (await import('./restore.ts')).restoreMachines(given),
}

const cloudInitCommand: CommandSpec = {
  name: 'cloud-init',
  summary: 'Print the user data with which a new cloud server joins as a worker',
  args: '',
  flags: [
    {
      flags: '--expires <DURATION>',
      help: 'Time in which servers can join with it (default 1h, at most 7d)',
    },
    {
      flags: '--advertise-addr <ADDRESS>',
      help: 'Interface or address at which nodes reach the server (default: the one that reaches a manager)',
    },
  ],
  examples: [
    'tsswarm machine cloud-init',
    'tsswarm machine cloud-init --expires 20m --advertise-addr eth1',
  ],
  run: async (given) => (await import('./cloud-init.ts')).printUserData(given),
}

const lsCommand: CommandSpec = {
  name: 'ls',
  aliases: ['list'],
  summary: 'List the machines of the current context',
  args: '',
  flags: LIST_FLAGS,
  examples: ['tsswarm machine ls', "tsswarm machine ls --format '{{.Name}} {{.SSH}}'"],
  run: async (given) => (await import('./list.ts')).listMachines(given),
}

const sshCommand: CommandSpec = {
  name: 'ssh',
  summary: 'Log in to a machine, or run a command on it',
  args: '<machine> [command...]',
  flags: [],
  isPassThrough: true,
  examples: ['tsswarm machine ssh node1', 'tsswarm machine ssh node1 df -h /var/lib/tsswarm'],
  run: async (given) => (await import('./shell.ts')).openShell(given),
}

const rmCommand: CommandSpec = {
  name: 'rm',
  aliases: ['remove'],
  summary: 'Move the tasks off machines, and take the machines out of the swarm',
  args: '<machine...>',
  flags: [
    {
      flags: '-f, --force',
      help: 'Move its volumes away first, and remove it even if SSH cannot reach it',
    },
  ],
  examples: ['tsswarm machine rm node3'],
  run: async (given) => (await import('./remove.ts')).removeMachines(given),
}

const rebootCommand: CommandSpec = {
  name: 'reboot',
  summary: 'Drain and reboot machines, one after the other',
  args: '[machine...]',
  flags: [
    { flags: '-a, --all', help: 'Reboot all machines, or continue an interrupted run' },
    { flags: '--if-required', help: 'Leave out the machines that have no update waiting for it' },
    { flags: '--skip <NODE>', help: 'Leave a node as it is', isList: true },
    { flags: '-f, --force', help: 'Reboot a machine even if some of its tasks cannot move' },
    { flags: '--timeout <DURATION>', help: 'Time for a machine to come back (default 15m)' },
    ...LIST_FLAGS,
  ],
  examples: ['tsswarm machine reboot --all --if-required', 'tsswarm machine reboot node2'],
  run: async (given) => (await import('../reboot/reboot.ts')).rebootMachines(given),
}

export const machineCommands: readonly CommandSpec[] = [
  addCommand,
  cloudInitCommand,
  lsCommand,
  sshCommand,
  rebootCommand,
  restoreCommand,
  rmCommand,
]
