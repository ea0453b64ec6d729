/**
 * `tsswarm login` and `tsswarm logout`. The daemon checks the credentials with the registry, and
 * this machine stores them (`../image/credentials.ts`).
 */
import { DOCKER_HUB } from '../../lib/docker/image-reference.ts'
import { parsePassword } from '../../lib/docker/registry-auth.ts'
import { messageOf } from '../../lib/errors.ts'
import { textAt } from '../../lib/json/json.ts'
import type { CommandSpec, FlagSpec, Invocation } from '../command.ts'
import { eraseLogin, findLogin, storeLogin, toServer } from '../image/credentials.ts'
import { Prompt } from '../prompt.ts'
import { readAll } from '../read-all.ts'
import { usageError } from '../usage-error.ts'

const SUCCEEDED = 'Login Succeeded'

export const LOGIN_FLAGS: readonly FlagSpec[] = [
  { flags: '-u, --username <NAME>', help: 'User name' },
  { flags: '-p, --password <PASSWORD>', help: 'Password or access token' },
  { flags: '--password-stdin', help: 'Read the password from standard input' },
]

export const loginCommand: CommandSpec = {
  name: 'login',
  summary: 'Log in to a registry (by default Docker Hub)',
  args: '[server]',
  flags: LOGIN_FLAGS,
  examples: [
    'tsswarm login registry.example.org',
    'tsswarm login -u ci --password-stdin ghcr.io < token.txt',
  ],
  run: async (invocation) => {
    const { args, flags, world, client } = invocation
    const server = toServer(args[0] || DOCKER_HUB)
    const hasNew = ['username', 'password', 'password-stdin'].some(flags.isGiven)
    if (hasNew || !(await isLoggedIn(invocation, server))) {
      const { username, password } = await readLogin(invocation)
      const reply = await client.post('/auth', {
        body: { username, password, serveraddress: server },
      })
      const identitytoken = textAt(reply, 'IdentityToken')
      storeLogin(
        server,
        identitytoken === '' ? { username, password } : { username, identitytoken },
        world,
      )
    }
    world.print(
      flags.has('json') ? JSON.stringify({ Server: server, Status: SUCCEEDED }) : SUCCEEDED,
    )
  },
}

/** Tries the stored credentials. Their failure is an error unless the user can type new ones. */
async function isLoggedIn({ world, client }: Invocation, server: string): Promise<boolean> {
  const stored = findLogin(server, world.env)
  if (stored === undefined) return false
  try {
    await client.post('/auth', { body: { ...stored, serveraddress: server } })
    return true
  } catch (error) {
    if (world.terminal === undefined) throw error
    world.warn(`WARNING: the login with the stored credentials failed: ${messageOf(error)}`)
    return false
  }
}

/** Returns the credentials that `LOGIN_FLAGS` give, and asks for what is missing. */
export async function readLogin({
  flags,
  world,
}: Invocation): Promise<{ readonly username: string; readonly password: string }> {
  let [username, password] = [flags.text('username'), flags.text('password')]
  if (flags.has('password-stdin')) {
    if (password !== undefined)
      throw usageError('--password and --password-stdin cannot be used together')
    if (username === undefined) throw usageError('--password-stdin needs --username')
    password = parsePassword(await readAll(world.stdin))
  } else if (password !== undefined)
    world.warn('WARNING: other users of this machine can see --password: use --password-stdin')
  if (username === undefined || password === undefined) {
    if (world.terminal === undefined)
      throw usageError('there is no terminal to ask on: use --username and --password-stdin')
    const prompt = new Prompt(world)
    username ??= await prompt.ask('Username: ')
    password ??= await prompt.askSecret('Password: ')
  }
  if (username.trim() === '') throw usageError('the user name is empty')
  if (password === '') throw usageError('the password is empty')
  return { username: username.trim(), password }
}

export const logoutCommand: CommandSpec = {
  name: 'logout',
  summary: 'Log out of a registry (by default Docker Hub)',
  args: '[server]',
  flags: [],
  examples: ['tsswarm logout registry.example.org'],
  run: async ({ args, flags, world }) => {
    const server = toServer(args[0] || DOCKER_HUB)
    const isRemoved = eraseLogin(server, world.env)
    if (flags.has('json')) world.print(JSON.stringify({ Server: server, Removed: isRemoved }))
    else
      world.print(`${isRemoved ? 'Removing login credentials for' : 'Not logged in to'} ${server}`)
  },
}
