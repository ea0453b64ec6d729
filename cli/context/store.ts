/**
 * Reads and writes the user's contexts. A context gives a name to the addresses of one swarm's
 * managers. All contexts are in one file, contexts.json. Its folder comes only from the given
 * environment, so a test without HOME never sees the real one.
 */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { at, isObject, type Json, parseJson } from '../../lib/json/json.ts'
import { writeConfigFile } from '../config-file.ts'
import { readJsonText } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

type Env = Readonly<Record<string, string | undefined>>

/** The name that stands for the daemon on this machine. No saved context has it. */
export const DEFAULT_CONTEXT = 'default'

export type Context = {
  readonly name: string
  /** The managers' addresses, as for `--host`, in the order in which the client tries them. */
  readonly addresses: readonly string[]
  readonly machines: readonly Machine[]
}

/** A node of the swarm that the user can log in to. */
export type Machine = {
  /** The node's host name. */
  readonly name: string
  readonly nodeId: string
  /** The node's `ssh://` address. */
  readonly address: string
}

export type Contexts = {
  /** The name that the user chose last, or DEFAULT_CONTEXT. */
  readonly current: string
  readonly contexts: readonly Context[]
}

/** Returns the saved contexts. Throws if their file is damaged. */
export function readContexts(env: Env): Contexts {
  const path = findPath(env)
  if (path === undefined || !existsSync(path)) return { current: DEFAULT_CONTEXT, contexts: [] }
  return decodeContexts(parseJson(readJsonText(path, path)), path)
}

export function findContext(env: Env, name: string): Context | undefined {
  return readContexts(env).contexts.find((context) => context.name === name)
}

export function getContext(env: Env, name: string): Context {
  const context = findContext(env, name)
  if (context !== undefined) return context
  throw new SwarmError('not-found', `context "${name}" not found: "tsswarm context ls" lists them`)
}

/** Throws a usage error if no context can be saved under this name. */
export function checkContextName(name: string): void {
  if (name === DEFAULT_CONTEXT)
    throw usageError(`the context "${name}" stands for this machine's daemon: use another name`)
  if (!/^[a-z\d][\w.+-]*$/i.test(name))
    throw usageError(
      `invalid context name "${name}": use letters, digits and _ . + -, and begin with a letter or a digit`,
    )
}

/** Adds the context, or replaces the one with its name. */
export function saveContext(env: Env, context: Context): void {
  checkContextName(context.name)
  const { current, contexts } = readContexts(env)
  const all = [...contexts.filter(({ name }) => name !== context.name), context]
  write(env, { current, contexts: all.toSorted((a, b) => (a.name < b.name ? -1 : 1)) })
}

/** Removes the context. If it was the current one, DEFAULT_CONTEXT becomes current. */
export function removeContext(env: Env, name: string): void {
  getContext(env, name)
  const { current, contexts } = readContexts(env)
  write(env, {
    current: current === name ? DEFAULT_CONTEXT : current,
    contexts: contexts.filter((context) => context.name !== name),
  })
}

/** Makes a saved context, or DEFAULT_CONTEXT, the current one. */
export function useContext(env: Env, name: string): void {
  if (name !== DEFAULT_CONTEXT) getContext(env, name)
  write(env, { ...readContexts(env), current: name })
}

/** Returns the file for a context's sign-in, which may not exist. */
export function getSignInPath(env: Env, name: string): string {
  return join(dirname(getPath(env)), 'sign-ins', `${encodeURIComponent(name)}.json`)
}

function getPath(env: Env): string {
  const path = findPath(env)
  if (path !== undefined) return path
  throw new Error('contexts cannot be saved, because HOME is not set: set it or TSSWARM_CONFIG')
}

/** Returns the folder of the user's settings, unless the environment names none. */
export function findConfigFolder(env: Env): string | undefined {
  const configs = env['XDG_CONFIG_HOME'] || (env['HOME'] && join(env['HOME'], '.config'))
  return env['TSSWARM_CONFIG'] || (configs && join(configs, 'tsswarm')) || undefined
}

function findPath(env: Env): string | undefined {
  const folder = findConfigFolder(env)
  return folder ? join(folder, 'contexts.json') : undefined
}

function write(env: Env, contexts: Contexts): void {
  writeConfigFile(getPath(env), JSON.stringify(contexts, undefined, 2), 'TSSWARM_CONFIG')
}

function decodeContexts(json: Json, path: string): Contexts {
  const invalid = (reason: string): Error =>
    usageError(`${path} is not valid: ${reason}: correct the file, or remove it`)
  const text = (value: Json, what: string): string => {
    if (typeof value === 'string') return value
    throw invalid(`${what} must be a string`)
  }
  const list = (value: Json, what: string): readonly Json[] => {
    if (Array.isArray(value)) return value
    throw invalid(`${what} must be a list`)
  }
  if (!isObject(json)) throw invalid('it must contain an object')
  return {
    current: text(at(json, 'current') ?? DEFAULT_CONTEXT, '"current"'),
    contexts: list(at(json, 'contexts'), '"contexts"').map((context) => ({
      name: text(at(context, 'name'), `a context's "name"`),
      addresses: list(at(context, 'addresses'), '"addresses"').map((each) =>
        text(each, 'an address'),
      ),
      machines: list(at(context, 'machines') ?? [], '"machines"').map((machine) => ({
        name: text(at(machine, 'name'), `a machine's "name"`),
        nodeId: text(at(machine, 'nodeId'), `a machine's "nodeId"`),
        address: text(at(machine, 'address'), `a machine's "address"`),
      })),
    })),
  }
}
