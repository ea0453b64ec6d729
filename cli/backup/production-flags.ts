/** Declares the flags with which `init`, `machine add` and `swarm update` set up mirrors and backups. */
import { type FlagSpec, nameOfFlag } from '../command.ts'

export const PRODUCTION_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--production',
    help: 'Give volumes mirrors and checkpoints, as a new swarm does (=false turns this off)',
  },
  {
    flags: '--backup-to <REPOSITORY>',
    help: 'Repository for all backups: s3:HOST/BUCKET[/PATH], sftp:USER@HOST:PATH or /PATH',
  },
  {
    flags: '--credentials-file <FILE>',
    help: "File with the repository's keys (default for S3: the AWS_* variables, or ask)",
  },
  {
    flags: '--recovery-file <FILE>',
    help: 'Where to write the recovery file (default: in ~/.local/share/tsswarm/recovery)',
  },
  {
    flags: '--timezone <ZONE>',
    help: "Time zone of the nightly backups (default at first: this computer's)",
  },
]

export const PRODUCTION_NAMES: readonly string[] = PRODUCTION_FLAGS.map(({ flags }) =>
  nameOfFlag(flags),
)

/** The flags that describe the backups. */
export const BACKUP_NAMES: readonly string[] = PRODUCTION_NAMES.slice(1)
