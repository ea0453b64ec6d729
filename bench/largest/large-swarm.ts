/**
 * Fills a swarm with many objects, and with those that the samples of `test/api-calls.ts` name. Sends
 * a grown request to it, and removes what that has stored.
 */
import { isObject, objectsAt } from '../../lib/json/json.ts'
import { CALLS } from '../../test/api-calls.ts'
import { member } from '../../test/api-client.ts'
import type { Growth } from '../../test/guards/growths.ts'
import { inStack, specOf } from '../../test/token-world.ts'
import type { Meter, Reading } from './meter.ts'

const OWN = '/tsswarm/v1'
const SERVICES_PER_STACK = 100
const IMAGE = { ContainerSpec: { Image: 'nginx' } }
/** The requests that remove what an operation has stored under the name `new`. */
const REMOVALS: readonly (readonly [RegExp, readonly string[]])[] = [
  [/\/services\/create/, ['/services/new']],
  [/\/secrets\/create/, ['/secrets/new']],
  [/\/configs\/create/, ['/configs/new']],
  [/\/networks\/create/, ['/networks/new']],
  [/\/tokens$/, [`${OWN}/tokens/new`]],
  [/\/roles$/, [`${OWN}/roles/new`]],
  [/\/stacks\/\{name\}\/env$/, [`${OWN}/stacks/shop/env`]],
  [/\/stacks\//, [`${OWN}/stacks/new/env`, `${OWN}/stacks/new`]],
]
/** These have no body, so their cost follows from the store. */
const READS = [
  ...['services?status=1', 'tasks', 'nodes', 'networks', 'secrets', 'configs'].map(
    (path) => `GET /${path}`,
  ),
  ...'stacks volumes routes problems protection reservations metrics usage overview'
    .split(' ')
    .map((path) => `GET ${OWN}/${path}`),
  ...['', '/file', '/original', '/history'].map((path) => `GET ${OWN}/stacks/new${path}`),
  ...['new', 'web'].map((name) => `GET ${OWN}/services/${name}/history`),
  ...['stacks/new', 'services/web'].map((path) => `POST ${OWN}/${path}/rollback/plan`),
]

const list = <T>(length: number, item: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => item(at))

export class LargeSwarm {
  readonly #meter: Meter
  #token: string | undefined
  #nodeId = ''

  constructor(meter: Meter) {
    this.#meter = meter
  }

  /** A busy machine must not make the simulated nodes look down. */
  async slowHeartbeats(): Promise<void> {
    const version = member(await this.#must('GET /swarm'), 'Version.Index')
    const Dispatcher = { HeartbeatPeriod: 60e9 }
    await this.#must(`POST /swarm/update?version=${version}`, { Dispatcher })
  }

  async fill(services: number): Promise<void> {
    for (const kind of ['secrets', 'configs'])
      await this.#must(`POST /${kind}/create`, { Name: 'key', Data: 'eA==' })
    await this.#must('POST /networks/create', { Name: 'front', Driver: 'overlay' })
    await this.#must('POST /services/create', { Name: 'web', TaskTemplate: IMAGE })
    await this.#must(`POST ${OWN}/roles`, { Name: 'own', Permissions: ['service:read'] })
    await this.#must(`POST ${OWN}/tokens`, { Name: 'ci', Role: 'view' })
    const token = await this.#must(`POST ${OWN}/tokens`, {
      Name: 'sender',
      Role: 'operator',
      Grants: ['privileged'],
    })
    this.#token = String(member(token, 'Token'))
    const workers = await this.#must(
      `GET /nodes?filters=${encodeURIComponent('{"role":["worker"]}')}`,
    )
    this.#nodeId = String(member(Array.isArray(workers) ? workers[0] : undefined, 'ID'))
    const volume = (Source: string) => ({ Type: 'volume', Source, Target: `/${Source}` })
    await this.#deploy('shop', [specOf('shop', 'web', { Mounts: [volume('shop_files')] })])
    for (let at = 0; at < services / SERVICES_PER_STACK; at++) {
      const specs = list(SERVICES_PER_STACK, (each) => ({
        ...specOf(`s${at}`, `s${each}`, { Env: list(20, (name) => `A${name}=value`) }),
        Mode: { Replicated: { Replicas: 3 } },
      }))
      await this.#deploy(`s${at}`, specs)
    }
    const mountsOf = (service: number) => list(200, (at) => volume(`data_${service}_${at}`))
    await this.#deploy(
      'data',
      list(9, (at) => specOf('data', `s${at}`, { Mounts: mountsOf(at) })),
    )
    await this.#readAll('the large store')
  }

  async try(growth: Growth, size: number, { readsAll = false } = {}): Promise<Reading> {
    const { operation } = growth
    const name = `${growth.name} × ${size}`
    for (const [line, body] of growth.prepare?.(size) ?? []) await this.#meter.send({ line, body })
    const line = await this.#getLine(growth)
    const body = withStackLabels(growth.grow(size))
    let reading = await this.#meter.measure(operation, name, { line, body, token: this.#token })
    if (reading.status === 403) reading = await this.#meter.measure(operation, name, { line, body })
    const isStored = reading.status < 400 && !line.includes('plan')
    if (isStored && readsAll && /services|stacks/.test(operation)) {
      // A second request of nearly the same size is compared with the stored one.
      const again = {
        line: await this.#getLine(growth),
        body: withStackLabels(growth.grow(size - 1)),
        token: this.#token,
      }
      await this.#meter.measure(operation, `${name}, again`, again)
      await this.#readAll(name)
    }
    if (isStored || growth.prepare !== undefined) await this.#remove(growth, name)
    return reading
  }

  async #getLine({ operation, query }: Growth): Promise<string> {
    const { id = '', query: usual = '' } = CALLS[operation] ?? {}
    const line = operation.replace(/\{\w+\}/, id === 'node2' ? this.#nodeId : id)
    if (usual !== 'version=1') return `${line}?${query ?? usual}`
    const object = await this.#must(line.replace('POST', 'GET').replace(/\/update$/, ''))
    return `${line}?version=${member(object, 'Version.Index') ?? member(object, 'Version')}`
  }

  async #remove(growth: Growth, name: string): Promise<void> {
    const { operation } = growth
    const paths = REMOVALS.find(([pattern]) => pattern.test(operation))?.[1]
    for (const path of paths ?? [])
      await this.#meter.measure(`DELETE ${path}`, name, { line: `DELETE ${path}` })
    if (paths !== undefined) return
    const undo = { line: await this.#getLine(growth), body: CALLS[operation]?.body }
    await this.#meter.measure(operation, `the sample after ${name}`, undo)
  }

  async #readAll(name: string): Promise<void> {
    for (const line of READS) await this.#meter.measure(line, name, { line, token: this.#token })
  }

  async #deploy(stack: string, specs: readonly object[]): Promise<void> {
    const files = list(specs.length, (at) => ({ ...inStack(stack, `f${at}`), Data: 'eA==' }))
    const body = { Services: specs.map((Spec) => ({ Spec })), Secrets: files, Configs: files }
    const ask = { line: `POST ${OWN}/stacks/${stack}`, body }
    const { status, text } = await this.#meter.measure('filling the store', `stack ${stack}`, ask)
    if (status >= 400) throw new Error(`stack ${stack}: ${text}`)
  }

  async #must(line: string, body?: object): Promise<unknown> {
    const { status, text } = await this.#meter.send({ line, body })
    if (status >= 400) throw new Error(`${line}: ${text}`)
    return JSON.parse(text || '{}')
  }
}

/** Only the objects with its label are removed with a stack. */
export function withStackLabels(body: unknown): unknown {
  if (!isObject(body) || !Array.isArray(body['Services'])) return body
  const { Labels } = inStack('new', '')
  const label = (spec: unknown): object => ({ Labels, ...Object(spec) })
  const others = ['Secrets', 'Configs', 'Networks'].map((key) => [
    key,
    objectsAt(body, key).map(label),
  ])
  const Services = objectsAt(body, 'Services').map(({ Spec }) => ({ Spec: label(Spec) }))
  return { ...body, ...Object.fromEntries(others), Services }
}
