/** Sets up the mirrors and backups of a swarm that `init` or `machine add` creates. */
import { isCode, messageOf } from '../../lib/errors.ts'
import type { Invocation } from '../command.ts'
import { Progress } from '../machine/progress.ts'
import { Prompt, withPromptOnStderr } from '../prompt.ts'
import { usageError } from '../usage-error.ts'
import { findKeySource } from './keys.ts'
import {
  applyWish,
  type Backups,
  checkFile,
  checkPlace,
  PLACES,
  readWish,
  SET_PLACE,
  type Wish,
} from './production.ts'
import { getContextName } from './recovery-file.ts'

const QUESTION = `Where should the backups go? Enter ${PLACES}, or nothing to decide later: `

/** Throws if the flags describe backups that a new swarm cannot have. */
export function checkNewSwarm({ flags }: Pick<Invocation, 'flags'>, wish: Wish): void {
  if (flags.isGiven('credentials-file') && wish.backupTo === undefined)
    throw usageError('--credentials-file needs --backup-to')
  checkFile(wish, '', false)
}

/** Asks for the address of the backups if the flags name none. It never waits without a terminal. */
export async function askForBackups(
  { flags, world }: Pick<Invocation, 'flags' | 'world'>,
  wish: Wish,
  prompt: Prompt,
  progress: Progress,
): Promise<Backups> {
  const say = (text: string): void => progress.say('destination', text)
  if (wish.backupTo !== undefined || !world.isStdinTty || flags.has('json'))
    return { wish, keys: await findKeySource(flags, world)(prompt, say) }
  for (;;) {
    const backupTo = (await prompt.ask(QUESTION)).trim()
    if (backupTo === '') return { wish, keys: '' }
    try {
      checkPlace(backupTo, 'the address')
      const answered = { ...wish, backupTo }
      checkFile(answered, '', false)
      return { wish: answered, keys: await findKeySource(flags, world, backupTo)(prompt, say) }
    } catch (error) {
      if (!isCode(error, 'invalid-argument')) throw error
      say(messageOf(error))
    }
  }
}

/** Checks the flags of `init`, and returns the steps that follow once the swarm exists. */
export function prepareInit(given: Invocation): () => Promise<void> {
  const { flags, world, client } = given
  const wish = readWish(flags, world, getContextName(given))
  checkNewSwarm(given, wish)
  findKeySource(flags, world)
  return async () => {
    const session = { client, world, progress: new Progress(world, flags) }
    // The user may never answer the question.
    if (wish.isOn === false) await client.ask('DELETE /production', {})
    try {
      const prompt = new Prompt(withPromptOnStderr(world))
      await applyWish(session, await askForBackups(given, wish, prompt, session.progress))
    } catch (error) {
      throw new Error(
        `${messageOf(error)}\nThe swarm is running. To set up its backups, ${SET_PLACE}.`,
      )
    }
  }
}
