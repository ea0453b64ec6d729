/** Lets SSH sessions run commands as root with sudo. It asks for a password if a host needs one. */
import { SwarmError } from '../../lib/errors.ts'
import type { World } from '../command.ts'
import { Prompt, withPromptOnStderr } from '../prompt.ts'
import type { Login, Outcome } from './login.ts'

const ATTEMPTS_MAX = 3
const NOT_FOUND_STATUS = 127

/**
 * Makes the logins run their scripts as root. One password serves all hosts that accept it. No
 * login may be opened afterwards, because this process then competes with `ssh` for the keyboard.
 */
export async function becomeRoot(
  logins: readonly Login[],
  world: World,
  prompt: Prompt = new Prompt(withPromptOnStderr(world)),
): Promise<void> {
  let known: string | undefined
  for (const login of logins.filter(({ user }) => !user.isRoot)) {
    const plain = await login.trySudo(undefined)
    if (plain.status === 0) continue
    if (!/(?:password|authentication) is required/.test(plain.err)) throw refusalOf(login, plain)
    if (known !== undefined && (await login.trySudo(known)).status === 0) continue
    known = await askUntilAccepted(login, prompt, world)
  }
}

async function askUntilAccepted(login: Login, prompt: Prompt, world: World): Promise<string> {
  for (let attempt = 1; ; attempt += 1) {
    const password = await prompt.askSecret(`Password for sudo on ${login.name}: `)
    if (password === '')
      throw new SwarmError(
        'permission-denied',
        `${login.name}: sudo needs the password of ${login.user.name}. Type it in a terminal, pass it on standard input, or log in as root`,
      )
    const outcome = await login.trySudo(password)
    if (outcome.status === 0) return password
    if (!/try again|incorrect/i.test(outcome.err)) throw refusalOf(login, outcome)
    const message = `${login.name}: sudo does not accept this password for ${login.user.name}`
    if (!world.isStdinTty || attempt === ATTEMPTS_MAX)
      throw new SwarmError('permission-denied', message)
    world.warn(message)
  }
}

function refusalOf({ name, user }: Login, { status, err }: Outcome): SwarmError {
  const cause =
    status === NOT_FOUND_STATUS
      ? 'the host has no sudo. Install it'
      : `sudo refuses (${err.trim().split('\n')[0]}). Let ${user.name} run all commands with sudo`
  return new SwarmError(
    'permission-denied',
    `${name}: ${user.name} is not root, and ${cause}, or log in as root`,
  )
}
