/**
 * Parses the host's firewall rules, including `iptables` rules, from the output of `nft --json list
 * ruleset`. It keeps only what `engine/network/diagnosis/foreign-firewalls.ts` needs to work out
 * which traffic is dropped. If a match condition comes from an iptables module, it is identified by
 * the module's name.
 */
import type {
  Chain,
  Match,
  Rule,
  Verdict,
} from '../../engine/network/diagnosis/foreign-firewalls.ts'
import { at, type Json, listAt, textAt } from '../../lib/json/json.ts'

const UNKNOWN: Match = { key: '', isNegated: false, values: [] }
const KEYS: ReadonlyMap<string, string> = new Map([
  ['iif', 'iifname'],
  ['oif', 'oifname'],
  ...['iifname', 'oifname', 'l4proto', 'state'].map((key) => [key, key] as const),
])

/**
 * Parses the firewall's chains from the output of `nft --json`. Chains in this node's own tables
 * are left out. `isOwn` recognizes those tables by name.
 */
export function readChains(text: string, isOwn: (table: string) => boolean): readonly Chain[] {
  const list: Json = JSON.parse(text)
  const items = listAt(list, 'nftables')
  const rules = Map.groupBy(
    items.flatMap((item) => at(item, 'rule') ?? []),
    (rule) => chainKeyOf(rule, textAt(rule, 'chain')),
  )
  return items
    .flatMap((item) => at(item, 'chain') ?? [])
    .filter((chain) => !isOwn(textAt(chain, 'table')))
    .map((chain) => {
      const [name, type] = [textAt(chain, 'name'), textAt(chain, 'type')]
      return {
        family: textAt(chain, 'family'),
        table: textAt(chain, 'table'),
        name,
        // NAT chains are ignored, because they drop no packets.
        hook: type === 'filter' ? textAt(chain, 'hook') : '',
        policy: textAt(chain, 'policy'),
        rules: (rules.get(chainKeyOf(chain, name)) ?? []).flatMap((rule) =>
          readRules(listAt(rule, 'expr')),
        ),
      }
    })
}

function chainKeyOf(of: Json, chain: string): string {
  return [textAt(of, 'family'), textAt(of, 'table'), chain].join(' ')
}

/**
 * Converts an nftables rule to a list of simple rules. A verdict map selects a verdict, such as
 * accept or drop, by the value of a packet field. A rule with such a map becomes one rule per map
 * entry.
 */
function readRules(statements: readonly Json[]): readonly Rule[] {
  const matches: Match[] = []
  for (const statement of statements) {
    matches.push(...readMatches(statement))
    const map = at(statement, 'vmap')
    if (map !== undefined) {
      const key = readKey(at(map, 'key'))
      return listAt(map, 'data', 'set').map((pair) => {
        const [value, verdict] = Array.isArray(pair) ? pair : []
        const match = { ...UNKNOWN, ...key.at(-1), values: readValues(value) }
        return { matches: [...matches, match], verdict: readVerdict(verdict) ?? CONTINUE }
      })
    }
    const verdict = readVerdict(statement)
    if (verdict !== undefined) return [{ matches, verdict }]
  }
  return []
}

const CONTINUE: Verdict = { kind: 'continue' }

function readVerdict(statement: Json): Verdict | undefined {
  for (const kind of ['accept', 'drop', 'return'] as const)
    if (has(statement, kind)) return { kind }
  if (has(statement, 'reject')) return { kind: 'drop' }
  for (const kind of ['jump', 'goto'] as const)
    if (has(statement, kind)) return { kind, target: textAt(statement, kind, 'target') }
  const target = at(statement, 'xt')
  if (textAt(target, 'type') !== 'target') return undefined
  return /^(?:REJECT|DROP)$/.test(textAt(target, 'name')) ? { kind: 'drop' } : undefined
}

function readMatches(statement: Json): readonly Match[] {
  const module = at(statement, 'xt')
  if (textAt(module, 'type') === 'match') {
    const name = textAt(module, 'name')
    if (name === 'comment') return []
    // nft does not print the arguments of the iptables modules `conntrack` and `state`. Assume that
    // they match `RELATED,ESTABLISHED`, as nearly all such rules do.
    const isState = name === 'conntrack' || name === 'state'
    return [isState ? { key: 'state', isNegated: false, values: ['established'] } : UNKNOWN]
  }
  const match = at(statement, 'match')
  if (match === undefined) return []
  const keys = readKey(at(match, 'left'))
  const values = readValues(at(match, 'right'))
  const isNegated = textAt(match, 'op') === '!='
  return keys.map((key, place) => (place < keys.length - 1 ? key : { ...key, values, isNegated }))
}

/**
 * Parses the left side of an nftables match. For `tcp dport 80`, that is `tcp dport`, and the
 * result is two conditions: "protocol is tcp" and "port is ...". The caller fills in the last
 * condition's value, here `80`.
 */
function readKey(left: Json): readonly Match[] {
  const key = KEYS.get(textAt(left, 'meta', 'key') || textAt(left, 'ct', 'key'))
  if (key !== undefined) return [{ ...UNKNOWN, key }]
  if (textAt(left, 'payload', 'field') !== 'dport') return [UNKNOWN]
  const protocol = textAt(left, 'payload', 'protocol')
  const port = { ...UNKNOWN, key: 'dport' }
  return protocol === 'th' ? [port] : [{ ...UNKNOWN, key: 'l4proto', values: [protocol] }, port]
}

function readValues(right: Json): readonly string[] {
  if (typeof right === 'string' || typeof right === 'number') return [String(right)]
  if (Array.isArray(right)) return right.flatMap(readValues)
  const range = listAt(right, 'range')
  if (range.length === 2) return [range.join('-')]
  return listAt(right, 'set').flatMap(readValues)
}

function has(json: Json, name: string): boolean {
  return typeof json === 'object' && json !== null && Object.hasOwn(json, name)
}
