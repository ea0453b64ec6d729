/** Shows and confirms the tokens that a restore has paused (docs/backups.md). */
import type { Client } from '../client.ts'
import { type CommandSpec, forEachArgument } from '../command.ts'
import { usageError } from '../usage-error.ts'

/** Services need the other credentials to start, so a restore cannot pause them. */
export const OLD_KEYS =
  'The join tokens are new. If you had replaced a secret, a password, a registry login, the unlock key or the root certificate since the backup, replace it again.'

export const RESUME_TOKENS: CommandSpec = {
  name: 'resume',
  summary: 'Confirm tokens that a restore of the swarm has paused',
  args: '[token...]',
  flags: [{ flags: '-a, --all', help: 'Confirm all paused tokens' }],
  examples: ['tsswarm token resume ci ada', 'tsswarm token resume --all'],
  run: async ({ args, flags, world, client }) => {
    if (flags.has('all') === args.length > 0)
      throw usageError('name the tokens, or give --all: "tsswarm token ls" shows their rights')
    await forEachArgument(
      flags.has('all') ? await listPausedTokens(client) : args,
      async (name) => {
        await client.ask('POST /tokens/:name/resume', { name })
        world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
      },
    )
  },
}

/** Returns the names of the paused tokens. */
export async function listPausedTokens(client: Pick<Client, 'ask'>): Promise<readonly string[]> {
  return (await client.ask('GET /tokens', {})).filter((each) => each.Paused).map(({ Name }) => Name)
}
