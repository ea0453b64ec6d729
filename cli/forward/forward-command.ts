/** Declares `tsswarm service forward`. `forward.ts` is loaded only when the command runs. */
import type { CommandSpec } from '../command.ts'

export const forwardCommand: CommandSpec = {
  name: 'forward',
  summary: 'Open a local port that leads to a port of a service',
  args: '<service> <[local:]port>',
  flags: [],
  examples: [
    'tsswarm service forward shop_db 5432',
    'tsswarm service forward shop_db 15432:5432',
    'tsswarm service forward --json shop_admin 0:8080',
  ],
  run: async (invocation) => (await import('./forward.ts')).forward(invocation),
}
