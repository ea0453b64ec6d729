/** Declares `tsswarm stack rm`. It asks only in a terminal, so scripts keep working. */
import { isCode } from '../../lib/errors.ts'
import { type CommandSpec, forEachArgument, type Invocation } from '../command.ts'
import { confirmIfInteractive, YES_FLAG } from '../confirm.ts'
import { printNotes } from './print-notes.ts'

export const rmCommand: CommandSpec = {
  name: 'rm',
  aliases: ['remove', 'down'],
  summary: 'Remove stacks and their networks, secrets and configs',
  args: '<stack...>',
  flags: [YES_FLAG],
  refused: { detach: 'networks can only be removed after the tasks have stopped' },
  examples: ['tsswarm stack rm shop'],
  run: async (given) => {
    const { args, flags, world, client } = given
    if (world.isStdinTty && !flags.has('yes')) await confirmRemoval(given)
    await forEachArgument(args, async (name) => {
      const reply = await client.ask('DELETE /stacks/:name', { name })
      printNotes(world, reply)
      if (flags.has('json')) return world.print(JSON.stringify(reply))
      for (const change of reply.Changes) world.print(`${change.Kind} ${change.Name}: removed`)
    })
  },
}

/** A name without services needs no question, because it is mistyped or only has leftovers. */
async function confirmRemoval({ args, flags, world, client }: Invocation): Promise<void> {
  const stacks = await client.ask('GET /stacks', {}).catch((error: unknown) => {
    if (!isCode(error, 'permission-denied')) throw error
  })
  const names =
    stacks
      ?.filter(({ Name, Services }) => args.includes(Name) && Services > 0)
      .map(
        ({ Name, Services }) => `${Name} (${Services} ${Services === 1 ? 'service' : 'services'})`,
      ) ?? args
  if (names.length === 0) return
  const warning = `This will stop and remove ${names.join(', ')}, with all routes, secrets and configs. A rollback cannot undo that. The volumes stay.`
  await confirmIfInteractive(world, flags, { command: 'stack rm', warning })
}
