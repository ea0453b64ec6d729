/** Declares the commands of `tsswarm backup`, which saves the whole swarm. */
import { ADDRESS_FLAGS, addressBody } from '../command/swarm.ts'
import type { CommandSpec } from '../command.ts'
import { YES_FLAG } from '../confirm.ts'
import { scheduleCommands } from './schedule-commands.ts'

const createCommand: CommandSpec = {
  name: 'create',
  summary: "Save the swarm's state, secrets and built images in an encrypted file",
  args: '<file>',
  flags: [],
  examples: [
    'tsswarm backup create swarm.backup',
    'TSSWARM_BACKUP_PASSWORD=$(cat password.txt) tsswarm backup create swarm.backup',
  ],
  run: async (given) => (await import('./create.ts')).createBackup(given),
}

const verifyCommand: CommandSpec = {
  name: 'verify',
  summary: 'Check that a backup file can be restored, and list what a restore would do',
  args: '<file>',
  flags: [],
  examples: ['tsswarm backup verify swarm.backup'],
  run: async (given) => (await import('./verify.ts')).verifyBackup(given),
}

const restoreCommand: CommandSpec = {
  name: 'restore',
  summary: 'Restore the swarm in a backup file, with this node as the only manager',
  args: '<file>',
  flags: [
    ...ADDRESS_FLAGS,
    {
      flags: '--survivor <NODE>',
      help: "A node that still exists and keeps its volumes, or '*' for all",
      isList: true,
    },
    YES_FLAG,
  ],
  examples: ['tsswarm backup restore swarm.backup --survivor h3'],
  run: async (given) =>
    (await import('./restore.ts')).restoreSwarm(
      given,
      given.args[0] ?? '',
      addressBody(given.flags),
    ),
}

const recoveryFileCommand: CommandSpec = {
  name: 'recovery-file',
  summary: "Write the file with which 'machine restore' brings the swarm back",
  args: '[file]',
  flags: [],
  examples: ['tsswarm backup recovery-file', 'tsswarm backup recovery-file /media/stick/shop.txt'],
  run: async (given) => (await import('./recovery-file.ts')).writeRecoveryFile(given),
}

export const backupCommands: readonly CommandSpec[] = [
  createCommand,
  verifyCommand,
  restoreCommand,
  ...scheduleCommands,
  recoveryFileCommand,
]
