/**
 * Declares the `tsswarm volume` commands that work on the whole swarm (docs/volumes.md). Their code
 * is in `cli/volume`, and loads only when one of them runs.
 */

import type { CommandSpec, FlagSpec } from '../command.ts'
import { YES_FLAG } from '../confirm.ts'
import { inGroups } from '../help-groups.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG, QUIET_NAMES_FLAG } from '../text/list.ts'
import { AT_FLAG, newTimelineCommands } from '../timeline/commands.ts'
import { newExcludeFlag, newTimeoutFlag, SCHEDULE_FLAGS } from '../volume/backup-flag-specs.ts'

const DETACH_FLAG: FlagSpec = { flags: '-d, --detach', help: 'Do not wait for the operation' }
export const WAIT_FLAGS: readonly FlagSpec[] = [
  DETACH_FLAG,
  { flags: '-q, --quiet', help: 'Do not show progress' },
]
export const SECRET_FLAGS: readonly FlagSpec[] = [
  { flags: '--password-secret <SECRET>', help: 'Secret with the password of the repository' },
  { flags: '--credentials-secret <SECRET>', help: 'Secret with the keys for S3 or SFTP' },
]
export const KEEP_FLAGS: readonly FlagSpec[] = [
  { flags: '--keep-last <COUNT>', help: 'Keep this many of the newest backups' },
  { flags: '--keep-hourly <COUNT>', help: 'Keep one backup an hour for this many hours' },
  { flags: '--keep-daily <COUNT>', help: 'Keep one backup a day for this many days' },
  { flags: '--keep-weekly <COUNT>', help: 'Keep one backup a week for this many weeks' },
  { flags: '--keep-monthly <COUNT>', help: 'Keep one backup a month for this many months' },
]
export const START_AGAIN_FLAG: FlagSpec = {
  flags: '--start-again',
  help: 'Create a new repository if the former one is gone',
}
export const NO_CLUSTER_VOLUMES = 'there are no cluster volumes (CSI)'
export const REPOSITORIES = '/PATH, sftp:USER@HOST:PATH or s3:HOST/BUCKET'

const statusCommand: CommandSpec = {
  name: 'status',
  summary: 'List the volumes of all nodes, or show the details of some',
  args: '[volume...]',
  flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
  examples: [
    'tsswarm volume status',
    'tsswarm volume status shop_data',
    "tsswarm volume status shop_data --format '{{.Home}}'",
  ],
  run: async (given) => (await import('../volume/status.ts')).showStatus(given),
}

const UPDATE_GROUPS = {
  Storage: 'per-node single-writer snapshots size keep-old',
  Copies: 'mirrors standbys interval max-loss checkpoints',
  Backups: 'backup-* *-secret timezone check-interval keep-* no-backup',
}

const updateCommand: CommandSpec = {
  name: 'update',
  summary: 'Change the settings of a volume: its second copy and its backups',
  args: '<volume>',
  flags: inGroups(UPDATE_GROUPS, [
    { flags: '--per-node', help: 'Let each node keep its own copy, as Docker does' },
    { flags: '--single-writer', help: 'Let only one task write (the default for databases)' },
    { flags: '--snapshots', help: 'Store the volume on btrfs, for short moves and live backups' },
    { flags: '--size <BYTES>', help: 'Size of its own file system (0 for the default, 10g)' },
    {
      flags: '--mirrors <COUNT>',
      help: 'With 1, a second copy on another node gets each write at once',
    },
    { flags: '--standbys <COUNT>', help: 'Number of other nodes that keep a delayed copy' },
    { flags: '--interval <DURATION>', help: 'Time between copies (0 for the default, 1m)' },
    { flags: '--max-loss <DURATION>', help: 'Fail over if at most this is lost (0 for never)' },
    { flags: '--checkpoints', help: 'With =false, production settings give it no checkpoints' },
    { flags: '--keep-old <DURATION>', help: 'How long a move keeps the old copy (default 24h)' },
    { flags: '--backup-to <REPOSITORY>', help: `Repository for backups: ${REPOSITORIES}` },
    ...SECRET_FLAGS,
    { flags: '--backup-interval <DURATION>', help: 'Time between backups (0 for no schedule)' },
    { flags: '--backup-at <HH:MM>', help: 'Time of day from which the schedule counts' },
    ...SCHEDULE_FLAGS,
    newTimeoutFlag('backup-timeout'),
    newExcludeFlag('backup-exclude'),
    ...KEEP_FLAGS,
    {
      flags: '--backup-command <COMMAND>',
      help: "Run this in a task before a backup ('' for none)",
    },
    { flags: '--backup-service <SERVICE>', help: 'Service in whose task the command runs' },
    { flags: '--backup-stop', help: 'Stop the tasks during a backup' },
    { flags: '--no-backup', help: 'Remove all backup settings; existing backups stay' },
  ]),
  refused: { availability: NO_CLUSTER_VOLUMES },
  examples: [
    'tsswarm volume update shop_data --mirrors 1 --size 20g',
    'tsswarm volume update shop_data --standbys 1 --interval 5s',
    'tsswarm volume update shop_data --snapshots --backup-to /mnt/backups --password-secret pw --backup-interval 24h',
    'tsswarm volume update shop_cache --per-node=false',
  ],
  run: async (given) => (await import('../volume/settings.ts')).changeSettings(given),
}

const moveCommand: CommandSpec = {
  name: 'move',
  summary: 'Move a volume and its tasks to another node',
  args: '<volume> <node>',
  flags: WAIT_FLAGS,
  examples: ['tsswarm volume move shop_data node2'],
  run: async (given) => (await import('../volume/requests.ts')).move(given),
}

const promoteCommand: CommandSpec = {
  name: 'promote',
  summary: 'Make the node with the second copy the home of a volume',
  args: '<volume> [node]',
  flags: [
    { flags: '-f, --force', help: 'Take the second copy as it is, even if the home is up' },
    YES_FLAG,
    ...WAIT_FLAGS,
  ],
  examples: ['tsswarm volume promote shop_data'],
  run: async (given) => (await import('../volume/promote.ts')).promote(given),
}

const backupCommand: CommandSpec = {
  name: 'backup',
  summary: 'Back up a volume now',
  args: '<volume>',
  flags: [
    { flags: '--to <REPOSITORY>', help: `Another repository than the volume's: ${REPOSITORIES}` },
    ...SECRET_FLAGS,
    { flags: '--stop', help: 'Stop the tasks during the backup' },
    { flags: '--command <COMMAND>', help: 'Run this in a task first, for example to write a dump' },
    { flags: '--service <SERVICE>', help: 'Service in whose task the command runs' },
    newTimeoutFlag('timeout'),
    newExcludeFlag('exclude'),
    START_AGAIN_FLAG,
    ...WAIT_FLAGS,
  ],
  examples: [
    'tsswarm volume backup shop_data',
    'tsswarm volume backup shop_data --to /mnt/backups --password-secret pw --stop',
  ],
  run: async (given) => (await import('../volume/requests.ts')).backUp(given),
}

const backupsCommand: CommandSpec = {
  name: 'backups',
  summary: 'List the backups of a volume',
  args: '<volume>',
  flags: [
    { flags: '--from <REPOSITORY>', help: `Another repository than the volume's: ${REPOSITORIES}` },
    ...SECRET_FLAGS,
    { flags: '--node <NODE>', help: 'Node that reads the repository (default: the home)' },
    ...[FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG],
  ],
  examples: [
    'tsswarm volume backups shop_data',
    'tsswarm volume backups shop_data --from /mnt/backups --password-secret pw --node node2',
  ],
  run: async (given) => (await import('../volume/backups.ts')).listBackups(given),
}

const restoreCommand: CommandSpec = {
  name: 'restore',
  summary: 'Return a volume to an earlier time or a backup, in place or as a copy',
  args: '<volume>',
  flags: [
    AT_FLAG,
    { flags: '--as <NAME>', help: 'Restore into a volume of this name' },
    { flags: '--from <REPOSITORY>', help: `Another repository than the volume's: ${REPOSITORIES}` },
    ...SECRET_FLAGS,
    { flags: '--backup <ID>', help: 'Backup to restore (default: the newest)' },
    { flags: '--node <NODE>', help: 'Node that becomes the home' },
    { flags: '--replace', help: 'Restore into a volume that has data, and keep that data aside' },
    { flags: '--allow-inconsistent', help: 'Accept files that were changing during the backup' },
    {
      flags: '--data-from <STACK>',
      help: "Accept a backup of a preview's copy of this stack's data, and keep it private",
      isList: true,
    },
    YES_FLAG,
    ...WAIT_FLAGS,
  ],
  examples: [
    "tsswarm volume restore shop_data --at '10 minutes ago' --as before",
    'tsswarm volume restore shop_data --at 14:30 --replace',
    'tsswarm volume restore shop_data --as shop_data_copy',
    'tsswarm volume restore shop_data --from /mnt/backups --password-secret pw --node node2',
  ],
  run: async (given) => (await import('../volume/requests.ts')).restore(given),
}

const importCommand: CommandSpec = {
  name: 'import',
  summary: 'Fill a volume from a folder of this computer, or move a NODE:/PATH into it',
  args: '<volume> <folder>',
  flags: [
    { flags: '--node <NODE>', help: 'Node that becomes the home of an upload' },
    { flags: '--replace', help: 'Fill a volume that has data, and keep that data aside' },
    {
      flags: '--allow-inconsistent',
      help: 'Accept the files of a database that was not shut down',
    },
    YES_FLAG,
    { flags: '-q, --quiet', help: 'Do not show progress' },
  ],
  examples: [
    'tsswarm volume import shop_uploads ./uploads',
    'tsswarm volume import shop_data node1:/srv/shop/data',
  ],
  run: async (given) => (await import('../volume/import.ts')).importFolder(given),
}

const adoptCommand: CommandSpec = {
  name: 'adopt',
  summary: "Make a node's copy of a volume the current one",
  args: '<volume> <node>',
  flags: [
    { flags: '--empty', help: 'Begin with an empty volume on the node' },
    { flags: '--copy <NUMBER>', help: "Old copy to take, as 'volume status' numbers it" },
    YES_FLAG,
    ...WAIT_FLAGS,
  ],
  examples: [
    'tsswarm volume adopt shop_data node1',
    'tsswarm volume adopt shop_data node2 --empty',
  ],
  run: async (given) => (await import('../volume/requests.ts')).adopt(given),
}

const cancelCommand: CommandSpec = {
  name: 'cancel',
  summary: 'End the move, promotion, backup, restore or import of a volume',
  args: '<volume>',
  flags: [DETACH_FLAG],
  examples: ['tsswarm volume cancel shop_data'],
  run: async (given) => (await import('../volume/requests.ts')).cancel(given),
}

const discardCommand: CommandSpec = {
  name: 'discard',
  summary: 'Delete the old copies of a volume',
  args: '<volume> [node]',
  flags: [
    { flags: '--copy <NUMBER>', help: "Only copy to delete, as 'volume status' numbers it" },
    YES_FLAG,
  ],
  examples: ['tsswarm volume discard shop_data node1', 'tsswarm volume discard shop_data --copy 3'],
  run: async (given) => (await import('../volume/requests.ts')).discard(given),
}

const forgetCommand: CommandSpec = {
  name: 'forget',
  summary: 'Give up the home of an unused volume, and delete its other copies',
  args: '<volume>',
  flags: [{ flags: '-f, --force', help: 'Delete the copies even if the home is not up' }, YES_FLAG],
  examples: ['tsswarm volume forget shop_data'],
  run: async (given) => (await import('../volume/requests.ts')).forget(given),
}

export const volumeDataCommands: readonly CommandSpec[] = [
  ...[statusCommand, updateCommand, moveCommand, promoteCommand, backupCommand, backupsCommand],
  ...[restoreCommand, importCommand, adoptCommand, cancelCommand, discardCommand, forgetCommand],
  ...newTimelineCommands('volume', 'shop_data'),
].map((spec) => ({ ...spec, isSwarmWide: true }))
