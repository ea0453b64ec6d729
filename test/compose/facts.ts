/**
 * Turns what the probes have said in one step into facts that two systems can agree on. A random
 * host name becomes "kept" or "new", and an address becomes "own" or "other".
 */
import { objectAt, textAt } from '../../lib/json/json.ts'
import type { Line } from './channel.ts'
import type { Service } from './story.ts'

/** The values of facts by their names. A name begins with the service, as in `db user`. */
export type Facts = Readonly<Record<string, string>>

/** The files choose such names. A service also sees that of another whose network it shares. */
const CHOSEN_HOSTNAME = /(?:-host|\.test)$/

/** `hostnames` has the host names that the service has had. The function adds the present ones. */
export function toFacts(service: Service, lines: readonly Line[], hostnames: Set<string>): Facts {
  const own = lines.filter((line) => line.service === service.name)
  const values = new Map<string, Set<string>>()
  for (const run of Map.groupBy(own, (line) => line.run).values()) {
    const seen = new Map(run.map(({ name, value }) => [name, value]))
    for (const [name, value] of seen) {
      const fact = normalize(name, value, { service, seen, hostnames })
      if (fact !== undefined) values.set(name, (values.get(name) ?? new Set()).add(fact))
    }
  }
  for (const { name, value } of own) if (name === 'hostname') hostnames.add(value)
  const facts = [...values].map(([name, all]): [string, string] => [
    name,
    [...all].sort().join(' | '),
  ])
  const starts = own.filter(({ name }) => name === 'start').length
  const firstStart = own.findIndex(({ name }) => name === 'start')
  const firstSignal = own.findIndex(({ name }) => name === 'signal')
  if (starts > 0) facts.push(['starts', String(starts)])
  if (starts > 0 && firstSignal > firstStart) facts.push(['overlap', 'yes'])
  return Object.fromEntries(facts.map(([name, value]) => [`${service.name} ${name}`, value]))
}

type Surroundings = {
  readonly service: Service
  /** All that the same probe has said in this step. */
  readonly seen: ReadonlyMap<string, string>
  readonly hostnames: ReadonlySet<string>
}

function normalize(name: string, value: string, around: Surroundings): string | undefined {
  const { service, seen, hostnames } = around
  const addresses = (seen.get('addresses') ?? '').split(' ')
  if (name === 'start') return undefined
  if (name === 'hostname' && !CHOSEN_HOSTNAME.test(value))
    return hostnames.has(value) ? 'kept' : 'new'
  if (name === 'variable HOSTNAME' && value === seen.get('hostname')) return 'the host name'
  if (name === 'hostname-address') {
    if (value === '') return 'none'
    return value.split(' ').every((each) => addresses.includes(each)) ? 'own' : 'other'
  }
  if (name === 'addresses') {
    const fixed = textAt(objectAt(service.keys, 'networks'), 'back', 'ipv4_address')
    if (addresses.includes(fixed)) return fixed
    return addresses.length > 1 ? 'some' : 'only loopback'
  }
  if (name.startsWith('name ')) {
    if (value.includes('bad address')) return 'unknown'
    const reached = /I am (\w+)\./.exec(value)?.[1] ?? 'no answer'
    if (reached !== service.name || 'scale' in service.keys) return reached
    // Some servers listen on the address of their own name.
    const isOwn = addresses.includes(/\(([\d.]+):/.exec(value)?.[1] ?? '')
    return `itself at ${isOwn ? 'its own' : 'another'} address`
  }
  if (name.startsWith('text ') && name.endsWith('/.tsswarm-upload')) return 'checksums'
  // The machine's own resolver adds to these lines.
  if (name === 'resolver search' && !('dns_search' in service.keys)) return undefined
  if (name === 'resolver options' && !('dns_opt' in service.keys)) return undefined
  return value
}
