/**
 * Applies the Dockerfile instructions that change only an image's settings, such as ENV and CMD.
 * The settings are stored in the `config` field of the image's JSON. `docker build`, `docker commit
 * --change` and `docker import --change` all use these rules.
 */
import { findDuration, GO_UNITS } from '../amount.ts'
import { SECOND_NS } from '../clock.ts'
import { cleanPath } from '../compose/host-path.ts'
import { DEFAULT_SHELL } from '../docker/defaults.ts'
import { refusal } from '../errors.ts'
import { type Json, type JsonObject, objectAt, textAt, textsAt } from '../json/json.ts'
import { PORT_MAX } from '../port.ts'
import { splitVariable } from '../variable.ts'
import { formatWithHeredocs, type Instruction, parseArray, parseInstruction } from './parse.ts'
import { type Expansion, expandWord, expandWords, splitWords } from './words.ts'

export type Applied = {
  readonly config: JsonObject
  /** The text for the image's history: the instruction with its variables expanded. */
  readonly note: string
  /** The names of the variables that ENV has set. */
  readonly variables?: readonly string[]
}

type Apply = (config: JsonObject, instruction: Instruction, expansion: Expansion) => Applied

const NOT_TRIGGERS: readonly string[] = ['ONBUILD', 'FROM', 'MAINTAINER']
const HEALTHCHECK_FLAGS: Readonly<Record<string, string>> = {
  interval: 'Interval',
  timeout: 'Timeout',
  'start-period': 'StartPeriod',
  'start-interval': 'StartInterval',
}
/** The setting to which each instruction adds entries. The instruction copies the whole setting. */
const COLLECTIONS: Readonly<Record<string, string>> = {
  ENV: 'Env',
  EXPOSE: 'ExposedPorts',
  LABEL: 'Labels',
  VOLUME: 'Volumes',
}
/** The start of `8080:80` or `127.0.0.1:8080:80`. Docker allows it in EXPOSE, and ignores it. */
const HOST_PART = /^(?:(?:[\d.]*|\[[\da-f:.]+\]):)?(?:\d+(?:-\d+)?)?:/i
/** Linux limits the length of a path, and of each name in it. */
const PATH_LENGTH_MAX = 4_095
const NAME_LENGTH_MAX = 255

/**
 * Returns whether a Dockerfile instruction changes only the image's settings and leaves the image's
 * files alone. ENV is an example.
 */
export function isSetting(name: string): boolean {
  return Object.hasOwn(SETTINGS, name)
}

/**
 * Applies a Dockerfile instruction to the image settings in `config`, and returns the new settings.
 * Throws a SwarmError `invalid-argument` if the instruction is invalid.
 */
export function applySetting(
  config: JsonObject,
  instruction: Instruction,
  expansion: Expansion,
): Applied {
  const apply = SETTINGS[instruction.name]
  if (apply === undefined) throw refusal(`${instruction.name} does not change settings`)
  const collection = config[COLLECTIONS[instruction.name] ?? '']
  if (typeof collection === 'object')
    expansion.budget.spendEntries(Object.keys(collection ?? {}).length)
  const applied = apply(config, instruction, expansion)
  expansion.budget.spendText(applied.note.length)
  return applied
}

/** Returns the shell that runs the image's shell-form commands. The default is `/bin/sh -c`. */
export function shellOf(config: JsonObject): readonly string[] {
  const shell = textsAt(config, 'Shell')
  return shell.length === 0 ? DEFAULT_SHELL : shell
}

/**
 * Parses a Dockerfile command. A JSON array (exec form) is used unchanged. Any other text (shell
 * form) is run by the image's shell.
 */
export function parseCommand(config: JsonObject, text: string): readonly string[] {
  return parseArray(text) ?? (text === '' ? [] : [...shellOf(config), text])
}

/** Parses `KEY=value KEY="other value"`, or the older form `KEY value with spaces`. */
function parsePairs(
  { name, text }: Instruction,
  expansion: Expansion,
): readonly (readonly [string, string])[] {
  const words = splitWords(text, expansion.escapeChar)
  const [first = '', ...others] = words
  if (!first.includes('=')) {
    if (others.length === 0) throw refusal(`${name} must have two arguments`)
    const value = text.slice(first.length).trim()
    return [[expandWord(first, expansion), expandWord(value, expansion)]]
  }
  expansion.budget.spendEntries(words.length)
  return words.map((word) => {
    const at = word.indexOf('=')
    if (at < 0)
      throw refusal(`Syntax error - can't find = in "${word}". Must be of the form: name=value`)
    const key = expandWord(word.slice(0, at), expansion)
    if (key === '') throw refusal(`${name} names can not be blank`)
    return [key, expandWord(word.slice(at + 1), expansion)]
  })
}

const SETTINGS: Readonly<Record<string, Apply>> = {
  CMD: (config, { text }) => {
    const command = parseCommand(config, text)
    return { config: { ...config, Cmd: command }, note: `CMD ${quoteList(command)}` }
  },
  ENTRYPOINT: (config, { text }) => {
    const command = parseCommand(config, text)
    return {
      config: { ...config, Entrypoint: command.length === 0 ? null : command },
      note: `ENTRYPOINT ${quoteList(command)}`,
    }
  },
  ENV: (config, instruction, expansion) => {
    const pairs = parsePairs(instruction, expansion)
    return {
      config: withEnv(config, pairs),
      note: `ENV ${formatPairs(pairs)}`,
      variables: pairs.map(([name]) => name),
    }
  },
  EXPOSE: (config, { text }, expansion) => {
    const words = expandWords(text, expansion).filter((word) => word !== '')
    const ports = words.flatMap((word) => parsePorts(word, expansion))
    return {
      config: { ...config, ExposedPorts: { ...objectAt(config, 'ExposedPorts'), ...setOf(ports) } },
      note: `EXPOSE ${words.toSorted().join(' ')}`,
    }
  },
  HEALTHCHECK: (config, instruction) => {
    const check = parseHealthcheck(instruction)
    return {
      config: { ...config, Healthcheck: check },
      note: `HEALTHCHECK ${formatHealthcheck(check)}`,
    }
  },
  LABEL: (config, instruction, expansion) => {
    const pairs = parsePairs(instruction, expansion)
    const labels = { ...objectAt(config, 'Labels'), ...Object.fromEntries(pairs) }
    return { config: { ...config, Labels: labels }, note: `LABEL ${formatPairs(pairs)}` }
  },
  ONBUILD: (config, { text, line, documents }, { escapeChar }) => {
    const { name } = parseInstruction(text, line, escapeChar)
    if (name === 'ONBUILD') throw refusal("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")
    if (NOT_TRIGGERS.includes(name)) throw refusal(`${name} isn't allowed as an ONBUILD trigger`)
    const triggers = [...textsAt(config, 'OnBuild'), formatWithHeredocs({ text, documents })]
    return { config: { ...config, OnBuild: triggers }, note: `ONBUILD ${text}` }
  },
  SHELL: (config, { text }) => {
    const shell = parseArray(text)
    if (shell === undefined) throw refusal('SHELL requires the arguments to be in JSON form')
    if (shell.length === 0) throw refusal('SHELL requires at least one argument')
    return { config: { ...config, Shell: shell }, note: `SHELL [${shell.join(' ')}]` }
  },
  STOPSIGNAL: (config, { text }, expansion) => {
    const signal = expandWord(text, expansion)
    return { config: { ...config, StopSignal: signal }, note: `STOPSIGNAL ${signal}` }
  },
  USER: (config, { text }, expansion) => {
    const user = expandWord(text, expansion)
    return { config: { ...config, User: user }, note: `USER ${user}` }
  },
  VOLUME: (config, { text }, expansion) => {
    const given = parseArray(text) ?? splitWords(text, expansion.escapeChar)
    expansion.budget.spendEntries(given.length)
    const paths = given.map((path) => expandWord(path, expansion).trim())
    if (paths.includes('')) throw refusal('VOLUME specified can not be an empty string')
    return {
      config: { ...config, Volumes: { ...objectAt(config, 'Volumes'), ...setOf(paths) } },
      note: `VOLUME [${paths.join(' ')}]`,
    }
  },
  WORKDIR: (config, { text }, expansion) => {
    const path = joinPath(textAt(config, 'WorkingDir'), expandWord(text, expansion))
    return { config: { ...config, WorkingDir: path }, note: `WORKDIR ${path}` }
  },
}

export function withEnv(
  config: JsonObject,
  pairs: readonly (readonly [string, string])[],
): JsonObject {
  const env = new Map(textsAt(config, 'Env').map(splitVariable))
  for (const [key, value] of pairs) env.set(key, value)
  return { ...config, Env: [...env].map(([key, value]) => `${key}=${value}`) }
}

/**
 * Resolves `path` against the folder `base`, and returns an absolute path without `.` or `..`. Both
 * are container paths. Throws a SwarmError `invalid-argument` if Linux does not allow the path.
 */
export function joinPath(base: string, path: string): string {
  const joined = cleanPath(path.startsWith('/') ? path : `/${base}/${path}`)
  const names = joined.split('/')
  if (joined.includes('\0')) throw refusal('a path must not contain a NUL character')
  if (joined.length > PATH_LENGTH_MAX || names.some((name) => name.length > NAME_LENGTH_MAX))
    throw refusal(
      `the path ${joined.slice(0, 60)}… is too long: it can have ${PATH_LENGTH_MAX} characters, and each name in it ${NAME_LENGTH_MAX}`,
    )
  return joined
}

/** Parses the ports of an EXPOSE instruction, such as `80`, `80/udp` and `8000-8010/tcp`. */
function parsePorts(text: string, { budget }: Expansion): readonly string[] {
  const match = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp|sctp)?)?$/i.exec(
    text.replace(HOST_PART, ''),
  )
  const first = Number(match?.[1])
  const last = Number(match?.[2] ?? match?.[1])
  if (match === null || last < first || last > PORT_MAX)
    throw refusal(`invalid containerPort: ${text}`)
  budget.spendEntries(last - first + 1)
  const protocol = (match[3] ?? 'tcp').toLowerCase()
  return Array.from({ length: last - first + 1 }, (_, at) => `${first + at}/${protocol}`)
}

function parseHealthcheck({ flags, text }: Instruction): JsonObject {
  const check: Record<string, Json> = {}
  for (const { name, value = '' } of flags) {
    if (value === '') continue
    const member = Object.hasOwn(HEALTHCHECK_FLAGS, name) ? HEALTHCHECK_FLAGS[name] : undefined
    if (name === 'retries' && /^\d+$/.test(value)) check['Retries'] = Number(value)
    else if (member !== undefined) check[member] = parseNanoseconds(name, value)
    else throw refusal(`HEALTHCHECK: invalid flag --${name}=${value}`)
  }
  const [kind = '', command = ''] = text.split(/\s+(.*)/s)
  if (kind.toUpperCase() === 'NONE') {
    if (command === '') return { Test: ['NONE'] }
    throw refusal('HEALTHCHECK NONE takes no arguments')
  }
  const array = parseArray(command)
  if (kind.toUpperCase() !== 'CMD' || (array ?? command).length === 0)
    throw refusal(`HEALTHCHECK needs NONE or CMD and a command, not "${text}"`)
  const test = array === undefined ? ['CMD-SHELL', command] : ['CMD', ...array]
  return { ...check, Test: test }
}

function parseNanoseconds(flag: string, text: string): number {
  const nanoseconds = findDuration(text, GO_UNITS)
  if (nanoseconds === undefined)
    throw refusal(`HEALTHCHECK: --${flag}: "${text}" is not a duration like 30s`)
  if (nanoseconds !== 0 && nanoseconds < SECOND_NS / 1_000)
    throw refusal(`HEALTHCHECK: --${flag} cannot be less than 1ms`)
  return nanoseconds
}

function formatHealthcheck(check: JsonObject): string {
  const seconds = (name: string): string => `"${Number(check[name] ?? 0) / SECOND_NS}s"`
  const times = ['Interval', 'Timeout', 'StartPeriod'].map(seconds).join(' ')
  const retries = Number(check['Retries'] ?? 0)
    .toString(16)
    .padStart(2, '0')
  return `&{${quoteList(textsAt(check, 'Test'))} ${times} '\\x${retries}'}`
}

function formatPairs(pairs: readonly (readonly [string, string])[]): string {
  return pairs.map(([key, value]) => `${key}=${value}`).join(' ')
}

function quoteList(words: readonly string[]): string {
  return `[${words.map((word) => JSON.stringify(word)).join(' ')}]`
}

function setOf(keys: readonly string[]): JsonObject {
  return Object.fromEntries(keys.map((key) => [key, {}]))
}
