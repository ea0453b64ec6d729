/** Declares the operation behind the table of `stack deploy` and `doctor` (docs/protection.md). */
import type { Operations } from './operation.ts'
import {
  about,
  choice,
  count,
  flag,
  type Infer,
  list,
  object,
  some,
  text,
  texts,
} from './schema.ts'

export type ServiceProtectionJson = Infer<typeof ServiceProtectionJson>
const ServiceProtectionJson = object({
  ID: text,
  Name: text,
  Stack: about(text, 'empty for a service outside of stacks'),
  Survives: about(
    choice('yes', 'no', 'pending', 'unknown', 'idle'),
    'the loss of any one host; "pending" while its protection is being set up, "idle" without tasks',
  ),
  Survival: about(text, 'the same in a few words, with the way or the reason'),
  Loses: about(choice('nothing', 'writes', 'all', 'unknown'), 'with the worst host'),
  Loss: about(text, 'the same in a few words'),
  Backups: about(text, 'how far back they go; empty for a service without data'),
  Open: about(texts, 'the routes and ports that can be reached from outside'),
})

export type WeaknessJson = Infer<typeof WeaknessJson>
const WeaknessJson = object(
  {
    Kind: about(text, 'such as quorum, placement, volume, backup or database-port'),
    Services: about(texts, 'the names of the first services that have it'),
    Message: text,
    Command: about(
      text,
      'removes it; words in capitals are placeholders; empty if the message names the step',
    ),
    IsSerious: about(
      flag,
      'data would be lost entirely, or a database is open, and nobody chose it',
    ),
  },
  { Compose: about(text, 'the change to the Compose file, without which a deployment undoes it') },
)

export type ProtectionJson = Infer<typeof ProtectionJson>
const ProtectionJson = object(
  {
    Production: about(flag, 'whether new volumes get mirrors and checkpoints'),
    Services: about(list(ServiceProtectionJson), 'by name'),
    Omitted: about(count, 'the number of further services, which were not judged'),
    Weaknesses: about(list(WeaknessJson), 'the serious ones first'),
    Pending: about(texts, 'the mirrors and first backups that are being set up'),
    Notes: about(texts, 'the limits of the table that no command removes'),
  },
  {
    API: about(text, 'the URL at which the API is open to the internet; absent for one stack'),
  },
)

export const PROTECTION = {
  'GET /protection': {
    id: 'inspectProtection',
    permission: 'service:read',
    summary: 'What the loss of a host does to each service, and what is open to the internet',
    query: some({ stack: about(text, 'only the services of this stack') }),
    reply: ProtectionJson,
    refusesUnknownParameters: true,
  },
} as const satisfies Operations
