/** Declares `tsswarm service follow`. `tag-actions.ts` does its work, and is loaded on demand. */

import type { CommandSpec } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG } from '../text/list.ts'
import { ACTION_FLAGS } from './action-commands.ts'

export const serviceFollowCommand: CommandSpec = {
  name: 'follow',
  summary: 'List the services that follow a tag',
  args: '[service...]',
  flags: [
    ...ACTION_FLAGS,
    { flags: '-d, --detach', help: 'Do not wait for the deployment', isHidden: true },
    FORMAT_FLAG,
    NO_TRUNC_FLAG,
    { flags: '-q, --quiet', help: 'Only display names, and no progress' },
  ],
  examples: ['tsswarm service follow', 'tsswarm service follow run web'],
  run: async (invocation) => {
    const { runFollow } = await import('./tag-actions.ts')
    await runFollow(invocation)
  },
}
