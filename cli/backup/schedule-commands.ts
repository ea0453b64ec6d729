/**
 * Declares the `tsswarm backup` commands for scheduled backups of the swarm (docs/backups.md). Their
 * code loads only when one of them runs.
 */
import {
  KEEP_FLAGS,
  REPOSITORIES,
  SECRET_FLAGS,
  START_AGAIN_FLAG,
  WAIT_FLAGS,
} from '../command/volume-data.ts'
import type { CommandSpec, FlagSpec } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG } from '../text/list.ts'
import { newTimeoutFlag, SCHEDULE_FLAGS } from '../volume/backup-flag-specs.ts'

const SOURCE_FLAGS: readonly FlagSpec[] = [
  { flags: '--from <REPOSITORY>', help: `Another repository than the swarm's: ${REPOSITORIES}` },
  { flags: '--credentials-file <FILE>', help: 'File with the keys for S3 or SFTP, for --from' },
  { flags: '--node <NODE>', help: 'Node that reads the repository' },
]

const updateCommand: CommandSpec = {
  name: 'update',
  summary: 'Change the schedule, repository and retention of backups',
  args: '',
  flags: [
    { flags: '--to <REPOSITORY>', help: `Repository for backups: ${REPOSITORIES}` },
    ...SECRET_FLAGS,
    {
      flags: '--interval <DURATION>',
      help: 'Time between backups (default 24h, 0 for no schedule)',
    },
    { flags: '--at <HH:MM>', help: 'Time of day from which the schedule counts' },
    ...SCHEDULE_FLAGS,
    newTimeoutFlag('timeout'),
    ...KEEP_FLAGS,
    { flags: '--off', help: 'Remove all settings; existing backups stay' },
  ],
  examples: [
    'tsswarm backup update --to /mnt/backups --password-secret pw --at 03:00 --keep-daily 7',
    'tsswarm backup update --off',
  ],
  run: async (given) => (await import('./schedule.ts')).schedule(given),
}

const runCommand: CommandSpec = {
  name: 'run',
  summary: "Back up the swarm to the schedule's repository now",
  args: '',
  flags: [START_AGAIN_FLAG, ...WAIT_FLAGS],
  examples: ['tsswarm backup run'],
  run: async (given) => (await import('./schedule.ts')).backUpNow(given),
}

const listCommand: CommandSpec = {
  name: 'ls',
  aliases: ['list'],
  summary: 'List the backups in the repository',
  args: '',
  flags: [...SOURCE_FLAGS, FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG],
  examples: ['tsswarm backup ls', 'tsswarm backup ls --from /mnt/backups'],
  run: async (given) => (await import('./stored.ts')).listStored(given),
}

const fetchCommand: CommandSpec = {
  name: 'fetch',
  summary: 'Copy a backup from the repository into a file, also without a swarm',
  args: '<file>',
  flags: [
    ...SOURCE_FLAGS,
    { flags: '--backup <ID>', help: 'Backup to fetch (default: the newest)' },
  ],
  examples: [
    'tsswarm backup fetch swarm.backup --from /mnt/backups',
    'tsswarm backup fetch swarm.backup --from s3:s3.example.com/backups --credentials-file s3.env',
  ],
  run: async (given) => (await import('./stored.ts')).fetchStored(given),
}

export const scheduleCommands: readonly CommandSpec[] = [
  {
    name: 'status',
    summary: 'Show the settings of scheduled backups, the last backup and the next',
    args: '',
    flags: [],
    examples: ['tsswarm backup status'],
    run: async (given) => (await import('./schedule.ts')).showSchedule(given),
  },
  updateCommand,
  {
    name: 'resume',
    summary: 'Go on with the backups of a restored swarm',
    args: '',
    flags: [],
    examples: ['tsswarm backup resume'],
    run: async (given) => (await import('./schedule.ts')).resumeBackups(given),
  },
  runCommand,
  listCommand,
  fetchCommand,
]
