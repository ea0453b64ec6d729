/**
 * Sorts the Traefik labels of a service into routers, services and middlewares. Each part remembers
 * which of its labels were read, so that a label without a meaning is refused and never ignored.
 */
import { refusal, type SwarmError, withErrorContext } from '../../../lib/errors.ts'

export type Protocol = 'http' | 'tcp'
type Kind = 'routers' | 'services' | 'middlewares'

const LABELS_MAX = 1_000
const LABEL_LENGTH_MAX = 8_192
const TOTAL_LENGTH_MAX = 100_000
const PART_LABEL = /^traefik\.(http|tcp)\.(routers|services|middlewares)\.([^.]+)\.(.+)$/
/** These labels choose an instance of Traefik, or its way to the tasks. */
const HARMLESS_LABEL = /^traefik\.(?:(?:docker|swarm)\.(?:network|lbswarm)|constraint(?:-label)?)$/
const VERSION_1_LABEL =
  /^traefik\.(?:[^.]+\.)?(?:frontend|backend|port|protocol|weight|domain|tags)(?:\.|$)/
const ONLY_VERSION_1 = 'only Traefik 1 reads it: remove it, or replace it with a route'
const PORT_OPTION = 'loadbalancer.server.port'
const TRUE = /^(?:1|t|true)$/i
const FALSE = /^(?:0|f|false)$/i

/** The labels of one router, service or middleware. Options are named in lower case. */
export class Part {
  readonly protocol: Protocol
  readonly kind: Kind
  readonly name: string
  readonly #labels = new Map<string, { readonly key: string; readonly value: string }>()
  readonly #read = new Set<string>()

  constructor(protocol: Protocol, kind: Kind, name: string) {
    this.protocol = protocol
    this.kind = kind
    this.name = name
  }

  add(option: string, key: string, value: string): void {
    if (this.#labels.has(option))
      throw refusal(`${describe(key)}: another label differs from it only in case: remove one`)
    this.#labels.set(option, { key, value: value.trim() })
  }

  /** Returns the options that begin with this text. They do not count as read. */
  listOptions(prefix: string): readonly string[] {
    return [...this.#labels.keys()].filter((option) => option.startsWith(prefix))
  }

  read(option: string): string | undefined {
    this.#read.add(option)
    return this.#labels.get(option)?.value
  }

  readBoolean(option: string): boolean | undefined {
    const value = this.read(option)
    return value === undefined ? undefined : this.explain(option, () => parseBoolean(value))
  }

  readNumber(option: string): number | undefined {
    const value = this.read(option)
    if (value === undefined) return undefined
    if (!/^\d{1,15}$/.test(value)) throw this.refusal(option, 'write a whole number, 0 or more')
    return Number(value)
  }

  readList(option: string): readonly string[] {
    return (this.read(option) ?? '')
      .split(/,[\s,]*/)
      .map((item) => item.trim())
      .filter((item) => item !== '')
  }

  /** Throws if a label was not read. */
  checkAllRead(): void {
    const option = this.listOptions('').find((each) => !this.#read.has(each))
    if (option !== undefined) throw this.refusal(option, getAdvice(option))
  }

  /** Returns the error about an option's label. The caller throws the error. */
  refusal(option: string, message: string): SwarmError {
    return refusal(`${this.describe(option)}: ${message}`)
  }

  /** Runs `work`, and names the option's label in its error. */
  explain<T>(option: string, work: () => T): T {
    return withErrorContext(this.describe(option), work)
  }

  describe(option: string): string {
    const missing = `traefik.${this.protocol}.${this.kind}.${this.name}.${option}`
    return describe(this.#labels.get(option)?.key ?? missing)
  }
}

/** Returns whether `traefik.enable` turns the service's other Traefik labels off. */
export function isDisabled(labels: ReadonlyMap<string, string>): boolean {
  for (const [key, value] of labels)
    if (key.toLowerCase() === 'traefik.enable' && FALSE.test(value.trim())) return true
  return false
}

/** Throws SwarmError `invalid-argument` for a Traefik label that belongs to no part. */
export function parseParts(labels: ReadonlyMap<string, string>): readonly Part[] {
  const keys = [...labels.keys()].filter((key) => /^traefik\./i.test(key))
  if (keys.length > LABELS_MAX)
    throw refusal(`a service may have at most ${LABELS_MAX} Traefik labels`)
  const parts = new Map<string, Part>()
  const portKeys: string[] = []
  let length = 0
  for (const key of keys.sort()) {
    const value = labels.get(key) ?? ''
    if (key.length + value.length > LABEL_LENGTH_MAX)
      throw refusal(`${describe(key)}: it may have at most ${LABEL_LENGTH_MAX} characters`)
    length += key.length + value.length
    if (length > TOTAL_LENGTH_MAX)
      throw refusal(`a service's Traefik labels may have at most ${TOTAL_LENGTH_MAX} characters`)
    const lowerKey = key.toLowerCase()
    const [, protocol, kind, name = '', option = ''] = PART_LABEL.exec(lowerKey) ?? []
    if (kind === 'routers' || kind === 'services' || kind === 'middlewares') {
      const id = `${protocol}.${kind}.${name}`
      // A reference must match the name's case. In any other case, it means another service's part.
      const spelled = key.split('.')[3] ?? name
      const part = parts.getOrInsertComputed(
        id,
        () => new Part(protocol === 'tcp' ? 'tcp' : 'http', kind, spelled),
      )
      part.add(option, key, value)
    } else if (lowerKey === 'traefik.port') portKeys.push(key)
    else withErrorContext(describe(key), () => checkGeneralLabel(lowerKey, value))
  }
  const found = [...parts.values()]
  for (const key of portKeys) addPort(found, key, labels.get(key)?.trim() ?? '')
  return found
}

/** Some manuals still write Traefik 1's label for the port beside a newer router. */
function addPort(parts: Part[], key: string, port: string): void {
  const list = (kind: Kind): readonly Part[] =>
    parts.filter((part) => part.protocol === 'http' && part.kind === kind)
  if (list('services').length === 0) parts.push(new Part('http', 'services', ''))
  for (const service of list('services')) {
    const own = service.read(PORT_OPTION)
    if (list('routers').length === 0 || (own ?? port) !== port)
      throw refusal(`${describe(key)}: ${ONLY_VERSION_1}`)
    if (own === undefined) service.add(PORT_OPTION, key, port)
  }
}

/**
 * Returns the part that a router names, or undefined if these labels do not define it. A name such
 * as `auth@file` never means a part from labels.
 */
export function findPart(
  parts: readonly Part[],
  protocol: Protocol,
  kind: Kind,
  reference: string,
): Part | undefined {
  const name = reference.replace(/@(?:docker|swarm)$/, '')
  if (name.includes('@')) return undefined
  return parts.find(
    (each) => each.name === name && each.kind === kind && each.protocol === protocol,
  )
}

/** Quotes the beginning of a user's text for a message. */
export function quote(text: string): string {
  return JSON.stringify(text.slice(0, 200))
}

function describe(key: string): string {
  return `label ${quote(key)}`
}

function checkGeneralLabel(key: string, value: string): void {
  if (key === 'traefik.enable') parseBoolean(value.trim())
  else if (key.startsWith('traefik.udp.'))
    throw refusal('routes do not carry UDP: publish a port instead')
  else if (VERSION_1_LABEL.test(key)) throw refusal(ONLY_VERSION_1)
  else if (!HARMLESS_LABEL.test(key)) throw refusal(getAdvice(key))
}

function parseBoolean(value: string): boolean {
  if (!TRUE.test(value) && !FALSE.test(value)) throw refusal('write true or false')
  return TRUE.test(value)
}

function getAdvice(option: string): string {
  if (/^(?:digestauth|plugin)\./.test(option))
    return 'routes cannot run this middleware: use basicauth, forwardauth or ipallowlist, or keep Traefik for this service'
  if (option.startsWith('loadbalancer.healthcheck.'))
    return "routes follow the task's own health check: give the service one, and remove the label"
  if (option === 'basicauth.usersfile')
    return 'routes cannot read that file: list the users in basicauth.users'
  if (option.includes('.ipstrategy.'))
    return 'routes find the address of a client through the trusted proxies in "tsswarm route update": set those, and remove the label'
  return 'routes have no such option: remove the label if the service is safe without it, or keep Traefik for this service'
}
