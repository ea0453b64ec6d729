/** Declares `tsswarm stack follow`. `actions.ts` does its work, and is loaded on demand. */

import type { CommandSpec, FlagSpec } from '../command.ts'
import { inGroups } from '../help-groups.ts'
import { STACK_ROUTE_FLAGS } from '../stack/route-flags.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG } from '../text/list.ts'

const SETTING_FLAGS: readonly FlagSpec[] = [
  { flags: '--branch <NAME>', help: 'Branch or tag to follow (default: main, or else HEAD)' },
  { flags: '--credentials-secret <SECRET>', help: 'Secret with a token, or with SSH keys' },
  { flags: '--webhook-secret <SECRET>', help: 'Secret with which the Git server signs webhooks' },
  { flags: '--interval <DURATION>', help: 'Time between checks, or 0 for none (default 1m)' },
  {
    flags: '-f, --file <FILE>',
    help: 'Compose file in the repository (default compose.yaml)',
    isList: true,
  },
  { flags: '--profile <NAME>', help: 'Include the services in this profile', isList: true },
  { flags: '--env-file <FILE>', help: 'File of variables in the repository', isList: true },
  { flags: '-e, --env <KEY=VALUE>', help: 'Variable for the Compose files', isList: true },
  { flags: '--prune', help: 'Remove services that are no longer in the Compose files' },
]

const GROUPS = {
  Repository: 'repository branch *-secret interval',
  Deployment: 'file profile env* prune route*',
}

export const stackFollowCommand: CommandSpec = {
  name: 'follow',
  summary: 'Deploy a stack from a Git branch, or list the stacks that follow one',
  args: '[stack...]',
  flags: inGroups(GROUPS, [
    { flags: '--repository <URL>', help: 'Follow this repository; replaces all earlier settings' },
    ...SETTING_FLAGS,
    ...STACK_ROUTE_FLAGS,
    { flags: '--off', help: 'End the following, and leave the stack as it is' },
    { flags: '--commits', help: 'Show the settings, the last commits and the last output' },
    { flags: '-d, --detach', help: 'Do not wait for the deployment' },
    FORMAT_FLAG,
    NO_TRUNC_FLAG,
    { flags: '-q, --quiet', help: 'Only display names, and no progress' },
  ]),
  examples: [
    'tsswarm stack follow --repository https://github.com/acme/shop.git shop',
    'tsswarm stack follow',
    'tsswarm stack follow run shop',
  ],
  run: async (invocation) => {
    const { runFollow } = await import('./actions.ts')
    await runFollow(invocation, SETTING_FLAGS)
  },
}
