/** Declares `tsswarm migrate`, which moves the stacks of a Docker swarm into the current swarm. */
import type { CommandSpec } from '../command.ts'
import { YES_FLAG } from '../confirm.ts'
import { READER_IMAGE, TIMEOUT } from './options.ts'

export const migrateCommand: CommandSpec = {
  name: 'migrate',
  summary: 'Move stacks with their volumes and secrets from Docker Swarm, or go back',
  args: '[stack...]',
  flags: [
    {
      flags: '--from <ADDRESS>',
      help: 'Socket of a Docker node. Name a manager, and each node that runs the stacks',
      isList: true,
    },
    {
      flags: '--from-certs <FOLDER>',
      help: 'Folder with ca.pem, cert.pem and key.pem for Docker nodes at tcp://',
    },
    { flags: '--plan', help: 'Only show what would happen' },
    { flags: '--back', help: 'Remove the services from tsswarm, and start them in Docker again' },
    { flags: '--force', help: 'Go back without tsswarm, if it cannot be reached' },
    {
      flags: '--map-node <OLD=NEW>',
      help: 'Let a node take the place of a Docker node (default: the one with its name)',
      isList: true,
    },
    {
      flags: '--skip-volume <NAME>',
      help: 'Do not copy this volume. An anonymous one is named SERVICE:PATH',
      isList: true,
    },
    {
      flags: '--replace-volume <NAME>',
      help: "Delete tsswarm's volume of this name, and copy Docker's",
      isList: true,
    },
    { flags: '--traefik', help: 'Turn Traefik labels into routes' },
    { flags: '--with-registry-auth', help: 'Give your registry credentials to the services' },
    {
      flags: '--reader-image <IMAGE>',
      help: `Image with sleep and cat for the task that reads secrets (default ${READER_IMAGE})`,
    },
    {
      flags: '--timeout <DURATION>',
      help: `How long a stack may take to stop or to start (default ${TIMEOUT})`,
    },
    YES_FLAG,
  ],
  examples: [
    'tsswarm migrate --from ssh://root@old1 --from ssh://root@old2 --plan',
    'tsswarm migrate --from ssh://root@old1 --from ssh://root@old2 shop',
    'tsswarm migrate --from ssh://root@old1 --back shop',
  ],
  run: async (given) => (await import('./migrate.ts')).migrate(given),
}
