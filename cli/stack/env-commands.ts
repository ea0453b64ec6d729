/** Declares the `tsswarm stack env …` commands. `env.ts` does their work, and is loaded on demand. */
import type { CommandSpec, FlagSpec } from '../command.ts'
import { YES_FLAG } from '../confirm.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG } from '../text/list.ts'
import { WAIT_FLAGS } from './wait-flags.ts'

const FILE_FLAG: FlagSpec = {
  flags: '--file <PATH>',
  help: 'Stored env file, as env_file names it (default .env)',
}
const LIST_FLAGS = [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG]

const COMMANDS: readonly CommandSpec[] = [
  {
    name: 'env',
    summary: 'Same as env ls',
    args: '<stack>',
    flags: LIST_FLAGS,
    examples: ['tsswarm stack env shop'],
    run: async (given) => (await import('./env.ts')).listVariables(given),
  },
  {
    name: 'env ls',
    summary: "List the names of a stack's stored variables",
    args: '<stack>',
    flags: LIST_FLAGS,
    examples: ['tsswarm stack env ls shop'],
    run: async (given) => (await import('./env.ts')).listVariables(given),
  },
  {
    name: 'env update',
    summary: "Store variables for a stack's Compose files; a bare name takes the shell's value",
    args: '<stack> [variable...]',
    flags: [
      { flags: '--from <FILE>', help: 'Store the variables of this env file, or - for stdin' },
      { flags: '--raw', help: 'Take the values of --from literally, with quotes and $' },
      FILE_FLAG,
      { flags: '--replace', help: 'Remove the other variables of the stored file' },
      { flags: '--expect <REVISION>', help: 'Fail unless the variables are at this revision' },
    ],
    examples: [
      'tsswarm stack env update --from .env shop',
      'tsswarm stack env update shop LOG_LEVEL=debug DB_PASSWORD',
      'tsswarm stack env update --from prod/db.env --file db.env shop',
    ],
    run: async (given) => (await import('./env.ts')).updateVariables(given),
  },
  {
    name: 'env rm',
    summary: 'Remove stored variables',
    args: '<stack> [name...]',
    flags: [
      FILE_FLAG,
      { flags: '--all', help: 'Remove all variables of all files, with their revisions' },
      YES_FLAG,
    ],
    examples: ['tsswarm stack env rm shop LOG_LEVEL', 'tsswarm stack env rm --all shop'],
    run: async (given) => (await import('./env.ts')).removeVariables(given),
  },
  {
    name: 'env history',
    summary: "List the revisions of a stack's variables",
    args: '<stack>',
    flags: [
      FORMAT_FLAG,
      NO_TRUNC_FLAG,
      { flags: '-q, --quiet', help: 'Only display revision numbers' },
    ],
    examples: ['tsswarm stack env history shop'],
    run: async (given) => (await import('./env.ts')).listRevisions(given),
  },
  {
    name: 'env rollback',
    summary: "Bring back an earlier revision of a stack's variables",
    args: '<stack>',
    flags: [
      { flags: '--revision <REVISION>', help: 'Revision to go back to (default: the previous)' },
    ],
    examples: ['tsswarm stack env rollback shop', 'tsswarm stack env rollback --revision 3 shop'],
    run: async (given) => (await import('./env.ts')).rollBackVariables(given),
  },
  {
    name: 'env deploy',
    summary: "Deploy a stack's stored Compose file with its newest variables",
    args: '<stack>',
    flags: WAIT_FLAGS,
    examples: ['tsswarm stack env deploy shop'],
    run: async (given) => (await import('./env.ts')).deployVariables(given),
  },
]

export const envCommands: readonly CommandSpec[] = COMMANDS.map((spec) => ({
  ...spec,
  group: 'Variables',
}))
