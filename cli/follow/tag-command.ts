/** Declares `tsswarm service follow`. `tag-actions.ts` does its work, and is loaded on demand. */

import type { CommandSpec } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG } from '../text/list.ts'

export const serviceFollowCommand: CommandSpec = {
  name: 'follow',
  summary: 'List the services that follow a tag',
  args: '[service...]',
  flags: [FORMAT_FLAG, NO_TRUNC_FLAG, { flags: '-q, --quiet', help: 'Only display names' }],
  examples: ['tsswarm service follow', 'tsswarm service follow run web'],
  run: async (invocation) => {
    const { listFollowing } = await import('./tag-actions.ts')
    await listFollowing(invocation)
  },
}
