/**
 * `tsswarm sign-in` and `tsswarm sign-out` (docs/sign-in.md). The person opens a link in any browser,
 * and pastes the provider's answer from the dashboard's page. That answer is useless without the secret
 * that only this command has. So the command opens no port, and works over SSH.
 */
import { messageOf } from '../../lib/errors.ts'
import type { SignInJson } from '../../rules/api/sign-in.ts'
import { Client, isRefusedFor } from '../client.ts'
import { Connector } from '../client-connector.ts'
import { parseEndpoint } from '../client-endpoint.ts'
import type { CommandSpec, Invocation, World } from '../command.ts'
import { type Choice, chooseDaemon, findSetting } from '../context/choice.ts'
import {
  type Context,
  checkContextName,
  findContext,
  getSignInPath,
  readContexts,
  saveContext,
  useContext,
} from '../context/store.ts'
import { Prompt, withPromptOnStderr } from '../prompt.ts'
import { openBrowser } from '../ui/open-browser.ts'
import { usageError } from '../usage-error.ts'
import { findSignIn, removeSignIn, type SavedSignIn, saveSignIn, toSaved } from './saved-sign-in.ts'

export const signInCommand: CommandSpec = {
  name: 'sign-in',
  summary: 'Sign in to a swarm with OpenID Connect',
  args: '[address]',
  flags: [
    { flags: '--name <NAME>', help: "Name of the context to save (default: the address's host)" },
    { flags: '--as <TOKEN>', help: 'Token whose rights you get, if several trust you' },
    { flags: '--provider <URL>', help: 'Provider to use, if the swarm has several' },
    { flags: '--no-open', help: 'Print the link without opening a browser' },
  ],
  examples: ['tsswarm sign-in https://swarm.example.com --name shop', 'tsswarm sign-in'],
  run: signIn,
}

export const signOutCommand: CommandSpec = {
  name: 'sign-out',
  summary: 'End the sign-in of the context in use',
  args: '',
  flags: [
    { flags: '--forget', help: 'Only remove the sign-in from this computer, without ending it' },
  ],
  examples: ['tsswarm sign-out', 'tsswarm --context shop sign-out'],
  run: signOut,
}

async function signIn(invocation: Invocation): Promise<void> {
  const { flags, world } = invocation
  const { address, name } = planContext(invocation)
  const client = newGuest(world, address)
  const Issuer = await chooseIssuer(client, flags.text('provider'))
  const started = await client.ask('POST /sign-in/start', { body: { Issuer } })
  world.warn('Open this link in any browser, and sign in:')
  world.warn(`  ${started.URL}`)
  if (!flags.has('no-open') && started.URL.startsWith('https://'))
    openBrowser(started.URL, world.env)
  const prompt = new Prompt(withPromptOnStderr(world))
  const offered = await askForCode(world, prompt, (Answer) =>
    client.ask('POST /sign-in/finish', { body: { Issuer, Secret: started.Secret, Answer } }),
  )
  const chosen = await chooseToken(invocation, prompt, offered)
  saveSignIn(getSignInPath(world.env, name), toSaved(address, chosen))
  const machines = findContext(world.env, name)?.machines ?? []
  saveContext(world.env, { name, addresses: [address], machines })
  useContext(world.env, name)
  const { Person, Token, Role } = chosen
  if (flags.has('json')) world.print(JSON.stringify({ Context: name, Person, Token, Role }))
  else world.print(`Signed in as ${Person} with the role ${Role}. The context ${name} is in use.`)
  const setting = findSetting({ host: undefined, context: undefined }, world.env)
  const rival = setting && setting.value !== name ? setting.source : undefined
  if (rival || world.env['TSSWARM_TOKEN'])
    world.warn(`WARNING: ${rival ?? 'TSSWARM_TOKEN'} takes precedence: unset it to use the sign-in`)
}

/** Checks the address and the name before the person spends time at the provider. */
function planContext(invocation: Invocation): { readonly address: string; readonly name: string } {
  const { args, flags, world } = invocation
  const usual = args[0] === undefined ? chooseUsual(invocation) : undefined
  const given = args[0] ?? usual?.addresses[0] ?? ''
  const url = URL.parse(given.includes('://') ? given : `https://${given}`)
  if (url?.protocol !== 'https:' || url.username !== '')
    throw usageError('signing in needs the API\'s host, as in "tsswarm sign-in https://HOST"')
  const name = flags.text('name') ?? usual?.context ?? url.hostname
  checkContextName(name)
  if (
    findContext(world.env, name)?.addresses.some((each) => URL.parse(each)?.origin !== url.origin)
  )
    throw usageError(`the context "${name}" has other addresses: choose another one with --name`)
  return { address: url.origin, name }
}

function chooseUsual({ hostFlags, world }: Invocation): Choice {
  return chooseDaemon(findSetting(hostFlags, world.env), () => readContexts(world.env))
}

function newGuest(world: World, address: string): Client {
  const endpoints = [parseEndpoint(address, 'invalid address')]
  return new Client(new Connector({ endpoints, tls: undefined, token: undefined }, world))
}

async function chooseIssuer(client: Client, given: string | undefined): Promise<string> {
  const { Issuers } = await client.ask('GET /sign-in', {})
  const [only, other] = given === undefined ? Issuers : Issuers.filter((each) => each === given)
  if (only !== undefined && other === undefined) return only
  if (Issuers.length > 0) throw usageError(`choose with --provider: ${Issuers.join(', ')}`)
  throw new Error(
    'no token of this swarm trusts people: see --trust-people of "tsswarm token create"',
  )
}

async function askForCode(
  world: World,
  prompt: Prompt,
  finish: (answer: string) => Promise<readonly SignInJson[]>,
): Promise<readonly SignInJson[]> {
  for (;;) {
    const code = (await prompt.askSecret('Paste the code that the browser shows: ')).trim()
    if (code === '') throw usageError('no code was given')
    try {
      return await finish(Buffer.from(code, 'base64').toString())
    } catch (error) {
      if (!world.isStdinTty || !isRefusedFor(error, 'wrong-code')) throw error
      world.warn(messageOf(error))
    }
  }
}

async function chooseToken(
  { flags, world }: Invocation,
  prompt: Prompt,
  offered: readonly SignInJson[],
): Promise<SignInJson> {
  const choices = offered.map(({ Token, Role }) => `${Token} (${Role})`).join(', ')
  const given = flags.text('as') ?? (offered.length === 1 ? offered[0]?.Token : undefined)
  for (;;) {
    const name =
      given ?? (await prompt.ask(`These tokens trust you: ${choices}. Use which? `)).trim()
    const chosen = offered.find(({ Token }) => Token === name)
    if (chosen !== undefined) return chosen
    if (given !== undefined || name === '' || !world.isStdinTty)
      throw usageError(`choose one of the tokens that trust you with --as: ${choices}`)
    world.warn(`"${name}" is not one of these tokens`)
  }
}

async function signOut(invocation: Invocation): Promise<void> {
  const { flags, world } = invocation
  const { context, addresses } = chooseUsual(invocation)
  const origin = URL.parse(addresses[0] ?? '')?.origin
  const signedIn = readContexts(world.env).contexts.filter((each) => findSaved(world, each))
  const chosen = signedIn.filter((each) =>
    context === undefined
      ? URL.parse(each.addresses[0] ?? '')?.origin === origin
      : each.name === context,
  )
  const isForgotten = flags.has('forget')
  for (const each of chosen)
    if (isForgotten) forgetSignIn(world, each)
    else await endSignIn(world, each)
  const names = chosen.map(({ name }) => name).join(', ')
  const done = isForgotten ? `Forgot the sign-in of ${names}` : `Signed out of ${names}`
  const json = { Context: names || (context ?? ''), SignedOut: names !== '' && !isForgotten }
  world.print(flags.has('json') ? JSON.stringify(json) : names ? done : 'Not signed in')
  for (const { name } of names ? [] : signedIn)
    world.warn(`WARNING: ${name} is still signed in: run "tsswarm --context ${name} sign-out"`)
}

/** Ends a context's sign-in in the swarm. If that fails, the file stays for another try. */
export async function endSignIn(world: World, context: Context): Promise<void> {
  const { name } = context
  const saved = findSaved(world, context)
  if (saved !== undefined)
    await newGuest(world, saved.address)
      .ask('POST /sign-in/end', { body: { Renewal: saved.renewal } })
      .catch((cause: unknown) => {
        throw new Error(
          `${name} is still signed in: ${messageOf(cause)}\nTry again, or only remove the sign-in from this computer with "tsswarm --context ${name} sign-out --forget".`,
          { cause },
        )
      })
  removeSignIn(getSignInPath(world.env, name))
}

/** Removes a context's sign-in without telling the swarm. */
export function forgetSignIn(world: World, { name }: Context): void {
  removeSignIn(getSignInPath(world.env, name))
  world.warn(`WARNING: the sign-in of ${name} has not ended, so a copy of it would still work`)
}

function findSaved({ env }: World, { name, addresses }: Context): SavedSignIn | undefined {
  return findSignIn(getSignInPath(env, name), addresses[0] ?? '')
}
