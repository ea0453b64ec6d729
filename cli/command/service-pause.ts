/** `tsswarm service pause` and `resume`, which suspend and resume an update, a rollback or a schedule. */
import { type CommandSpec, forEachArgument } from '../command.ts'

export const pauseCommand: CommandSpec = newCommand(
  'pause',
  'Pause service updates, or the schedules of jobs',
)
export const resumeCommand: CommandSpec = newCommand('resume', 'Resume paused updates or schedules')

function newCommand(name: 'pause' | 'resume', summary: string): CommandSpec {
  return {
    name,
    summary,
    args: '<service...>',
    flags: [],
    examples: [`tsswarm service ${name} web`],
    run: ({ args, flags, world, client }) =>
      forEachArgument(args, async (ref) => {
        await client.ask(`POST /services/:id/${name}`, { id: ref })
        world.print(flags.has('json') ? JSON.stringify({ ID: ref }) : ref)
      }),
  }
}
