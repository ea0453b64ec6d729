/**
 * Collects the environment values, secret arguments and stored values that the caller may read, to
 * hide them where a log or an error quotes them. It forgets none, because old logs have old values.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isCode } from '../../lib/errors.ts'
import { at, type Json, listAt, textAt, textsAt } from '../../lib/json/json.ts'
import { splitVariable } from '../../lib/variable.ts'
import { HIDDEN_LENGTH_MIN, newValueHider } from '../../rules/stack/stored-env.ts'
import { type Client, encodeFilters } from '../client.ts'
import { hideMissingArguments, listCommandSecrets } from './command-secrets.ts'

const URL_PASSWORD = /(?<=:\/\/[^\s/:@]{0,200}:)[^\s/@]{1,500}(?=@)/g
/** Such as `pin=1234` and `"PIN": "1234"`. The value is only looked at, so that it can be a name too. */
const ASSIGNMENT = /(?<!\w)(\w{1,100})(?=\\?["']? ?[=:] ?\\?["']?([^\s"'\\,;&)}\]]{1,100}))/g
const WORD = /[\p{L}\p{N}]+/gu
const SECRET_NAME = /PASS|PWD|SECRET|TOKEN|(?:^|_)(?:KEY|PIN|PW)(?:_|$)/i
/** A shorter word occurs in too many texts to be hidden without its name. */
const WORD_LENGTH_MIN = 4
const SWARM_TOKEN = /\b(?:TSWTKN|SWMTKN|SWMKEY)-1-[\w+/-]+/g

export class KnownSecrets {
  readonly #client: Client
  readonly #values = new Set<string>()
  /** The short values with their names, as `name=value`, and those that count as secrets alone. */
  readonly #assignments = new Set<string>()
  readonly #words = new Set<string>()
  /** A variable often holds the name of a stack or service, without which no answer is of use. */
  readonly #serviceNames = new Set<string>()
  /** The audit log records each call for stored values, so each revision is fetched once. */
  readonly #fetched = new Set<string>()
  #hideValues: ((text: string) => string) | undefined

  constructor(client: Client) {
    this.#client = client
  }

  readonly hide = (text: string): string => {
    this.#hideValues ??= this.#newHider()
    return hideMissingArguments(this.#hideShort(this.#hideValues(text)))
      .replace(URL_PASSWORD, '…')
      .replace(SWARM_TOKEN, '…')
  }

  /** Learns the secrets of one stack, or of all that the caller sees. */
  async learn(stack: string | undefined): Promise<void> {
    const filters = stack && encodeFilters({ label: [`${STACK_LABEL}=${stack}`] })
    const [services = [], tasks = []] = await Promise.all(
      ['/services', '/tasks'].map(async (path) =>
        listAt(await this.#client.get(path, { filters }).catch(unlessHidden)),
      ),
    )
    const stacks = stack ?? services.map((each) => textAt(each, 'Spec', 'Labels', STACK_LABEL))
    for (const name of new Set([stacks].flat().filter(Boolean))) await this.#learnStored(name)
    this.learnObjects(services, tasks)
  }

  /** Learns the secrets in these specs, which need not be deployed yet. */
  learnObjects(services: readonly Json[], tasks: readonly Json[] = []): void {
    for (const service of services) this.#serviceNames.add(textAt(service, 'Spec', 'Name'))
    for (const container of [...services, ...tasks].flatMap(listContainers)) {
      for (const variable of textsAt(container, 'Env'))
        this.#addVariable(...splitVariable(variable))
      for (const value of listCommandSecrets(container)) this.#add(value)
    }
    this.#hideValues = undefined
  }

  async #learnStored(name: string): Promise<void> {
    const settings = await this.#client
      .ask('GET /stacks/:name/settings', { name })
      .catch(unlessHidden)
    if (settings === undefined || settings.Revision === 0) return
    const revision = `${name} ${settings.Revision} ${settings.History[0]?.CreatedAt}`
    if (this.#fetched.has(revision)) return
    const stored = await this.#client
      .ask('POST /stacks/:name/env/values', { name })
      .catch(unlessHidden)
    for (const { Name, Value } of stored?.Variables ?? []) this.#addVariable(Name, Value)
    this.#fetched.add(revision)
  }

  #addVariable(name: string, value: string): void {
    this.#add(value)
    if (value.length >= HIDDEN_LENGTH_MIN) return
    this.#assignments.add(`${name.toLowerCase()}=${value}`)
    if (value.length >= WORD_LENGTH_MIN && SECRET_NAME.test(name)) this.#words.add(value)
  }

  #hideShort(text: string): string {
    let [shown, end] = ['', 0]
    for (const { 1: name = '', 2: value = '', index } of text.matchAll(ASSIGNMENT)) {
      if (index < end || !this.#assignments.has(`${name.toLowerCase()}=${value}`)) continue
      const start = text.indexOf(value, index + name.length)
      shown += `${text.slice(end, start)}…`
      end = start + value.length
    }
    return (shown + text.slice(end)).replace(WORD, (word) => (this.#words.has(word) ? '…' : word))
  }

  #add(value: string): void {
    const parts = [value, ...value.split(/\r?\n/), ...(value.match(URL_PASSWORD) ?? [])]
    for (const part of parts) this.#values.add(part).add(JSON.stringify(part).slice(1, -1))
  }

  #newHider(): (text: string) => string {
    const names = [...this.#serviceNames].join(' ')
    return newValueHider([...this.#values].filter((value) => !names.includes(value)))
  }
}

/** Returns the container of a service, now and before its last update, or that of a task. */
function listContainers(object: Json): readonly Json[] {
  return [['Spec'], ['Spec', 'TaskTemplate'], ['PreviousSpec', 'TaskTemplate']].map((path) =>
    at(object, ...path, 'ContainerSpec'),
  )
}

/** After any other failure, no answer may be given. */
function unlessHidden(error: unknown): undefined {
  if (!isCode(error, 'permission-denied') && !isCode(error, 'not-found')) throw error
}
