/**
 * Rejects firewall rulesets that `nft` would reject, for example because of an invalid address, an
 * empty set, a duplicate key or a jump to a missing chain. It recognizes only the statements that
 * tsswarm uses, so new ones must be added here. `test/e2e/ruleset.test.ts` compares the results
 * with the real `nft`.
 */
import { findAddress } from '../../lib/cidr.ts'

const NUMBER = '[0-9]+'
const NAME = '[a-z][a-z0-9-]*'
const V4 = String.raw`(?:[0-9]+\.){3}[0-9]+`
const V6 = '[0-9a-f:]*:[0-9a-f:]*'
const LINK = '(?:"[^"\\s]+"|[a-z][a-z0-9]*)'
const MAC = '(?:[0-9a-f]{2}:){5}[0-9a-f]{2}'
const VERDICT = `(?:goto|jump) ${NAME}`
const PROTOCOL = '(?:tcp|udp|sctp)'

const setOf = (element: string): string => String.raw`\{ ${element}(?:, ${element})* \}`
const oneOrSet = (element: string): string => `(?:!= )?(?:${element}|${setOf(element)})`

/**
 * Regular expressions for the parts of a firewall rule. A rule is valid if it is a sequence of such
 * parts.
 */
const PARTS: readonly RegExp[] = [
  `[io]ifname ${oneOrSet(LINK)}`,
  'fib saddr \\. iif oif missing',
  ...['ip', 'ip6'].flatMap((family) => {
    const address = family === 'ip' ? V4 : V6
    return [
      `${family} [sd]addr ${oneOrSet(`${address}(?:/${NUMBER})?`)}`,
      `${family} [sd]addr @${NAME}`,
      `${family} daddr vmap ${setOf(`${address} : ${VERDICT}`)}`,
      `${family} saddr \\. ${family} daddr ${setOf(`${address} \\. ${address}`)}`,
      `[sd]nat ${family} to ${address}(?::${NUMBER})?`,
      `dnat ${family} to numgen random mod ${NUMBER} map ${setOf(`${NUMBER} : ${address}`)}`,
    ]
  }),
  `dnat ip addr \\. port to numgen random mod ${NUMBER} map ${setOf(`${NUMBER} : ${V4} \\. ${NUMBER}`)}`,
  'dnat ip addr \\. port to meta l4proto \\. th dport map @[a-z]+',
  `meta l4proto \\. th dport vmap ${setOf(`${PROTOCOL} \\. ${NUMBER} : ${VERDICT}`)}`,
  `meta l4proto ${oneOrSet(PROTOCOL)}`,
  'meta nfproto ipv[46]',
  `dnat ip to ip daddr (?:: ${NUMBER}|map ${setOf(`${V4} : ${V4}`)})`,
  `meta pkttype (?:${setOf('(?:host|other)')}|set host)`,
  `${PROTOCOL} dport ${oneOrSet(NUMBER)}`,
  `tcp dport ${NUMBER}-${NUMBER}`,
  `ip daddr \\. (?:tcp|udp) dport @${NAME}`,
  'ct direction reply',
  'ct state (?:new|established|related)(?:,(?:new|established|related))*',
  'ct status dnat',
  `(?:ct|meta) mark (?:set )?(?:0x)?${NUMBER}`,
  'fib daddr type local',
  `@th,96,24 ${setOf(NUMBER)}`,
  `@th,${NUMBER},(?:16|32) ${NUMBER}`,
  `udp (?:sport|dport set) ${NUMBER}`,
  `update @[a-z]+ \\{ ip saddr limit rate over ${NUMBER}/second burst ${NUMBER} packets \\}`,
  `ether type ${oneOrSet('(?:ip6?|arp)')}`,
  `ether daddr set ${MAC}`,
  `icmpv6 type ${oneOrSet('nd-[a-z-]+')}`,
  'reject with (?:tcp reset|icmpx type port-unreachable)',
  VERDICT,
  'accept|drop|return|masquerade|notrack',
].map((part) => new RegExp(`^(?:${part})(?: |$)`))

/** Patterns for valid lines that are not rules, such as table and chain declarations. */
const DECLARATIONS: readonly RegExp[] = [
  'comment "[0-9a-f]+"',
  'type (?:nat|filter|route) hook (?:prerouting|input|forward|output|postrouting) priority [a-z0-9-]+; policy (?:accept|drop);',
  'type [a-z0-9_]+(?: [.:] [a-z0-9_]+)*',
  `size ${NUMBER}`,
  'flags [a-z]+(?:,[a-z]+)*',
  `timeout ${NUMBER}s`,
].map((line) => new RegExp(`^${line}$`))

const HEAD = new RegExp(
  `^(?:(?:delete )?table [a-z0-9]+ ${NAME}|(?:table [a-z0-9]+|chain|set|map) ${NAME} \\{)$`,
)
const PUBLISHED = new RegExp(`^${PROTOCOL} \\. ${NUMBER} : ${V4} \\. ${NUMBER}$`)

/** Returns the first error that `nft` would report, or undefined if it accepts the ruleset. */
export function findRulesetFault(text: string): string | undefined {
  const chains = new Set([...text.matchAll(/^ {2}chain (\S+) \{$/gm)].map(([, name]) => name))
  const [, elements] = /^ {4,}elements = \{\n([^}]*)\}$/m.exec(text) ?? []
  if (elements !== undefined) {
    const list = elements.trim().split(/,\n\s*/)
    const wrong = list.find((each) => !PUBLISHED.test(each)) ?? findTwice(list)
    if (wrong !== undefined) return `syntax error in elements: "${wrong}"`
  }
  const setFault = findSetFault(text)
  if (setFault !== undefined) return setFault
  const lines = text.replace(/^ {4,}elements = \{(?:\n[^}]*| .*)\}$/gm, '').split('\n')
  for (const line of lines.map((each) => each.trim())) {
    if (line === '' || line === '}' || line.startsWith('#') || HEAD.test(line)) continue
    if (DECLARATIONS.some((each) => each.test(line))) continue
    const fault = findRuleFault(line, chains)
    if (fault !== undefined) return fault
  }
  return undefined
}

/** Checks that each named set exists, and that its addresses have the declared family. */
function findSetFault(text: string): string | undefined {
  for (const [, name] of text.matchAll(/(?:addr|(?:tcp|udp) dport) @(\S+)/g))
    if (!text.includes(`set ${name} {`)) return `no set "${name}"`
  for (const [, family, list = ''] of text.matchAll(/ipv([46])_addr\n +elements = \{ (.*) \}$/gm)) {
    const bits = family === '4' ? 32 : 128
    const wrong = list.split(', ').find((each) => findAddress(each)?.bits !== bits)
    if (wrong !== undefined) return `"${wrong}" is no IPv${family} address`
  }
  return undefined
}

function findRuleFault(rule: string, chains: ReadonlySet<string | undefined>): string | undefined {
  let rest = rule
  while (rest !== '') {
    const found = PARTS.map((part) => part.exec(rest)?.[0]).find((part) => part !== undefined)
    if (found === undefined) return `syntax error in "${rule}" at "${rest}"`
    rest = rest.slice(found.length)
  }
  const [address] = (rule.match(new RegExp(`(?<![\\w:.])(?:${V4}|${V6})(?![\\w:.])`, 'g')) ?? [])
    .filter((each) => !new RegExp(`^${MAC}$`).test(each) && /[0-9a-f]/.test(each))
    .filter((each) => findAddress(each) === undefined)
  if (address !== undefined) return `"${address}" is no address in "${rule}"`
  const [chain] = [...rule.matchAll(/(?:goto|jump) (\S+?)(?=[, ]|$)/g)]
    .map(([, name]) => name)
    .filter((name) => !chains.has(name))
  if (chain !== undefined) return `no chain "${chain}" for "${rule}"`
  const [, map] = /map \{ (.*) \}/.exec(rule) ?? []
  const twice = findTwice(map?.split(', ') ?? [])
  return twice === undefined ? undefined : `File exists: "${twice}" in "${rule}"`
}

/**
 * Returns the first element of an nftables map that has a duplicate key, or undefined if all keys
 * are unique.
 */
function findTwice(elements: readonly string[]): string | undefined {
  const keys = elements.map((each) => each.split(' : ')[0])
  return elements.find((_, at) => keys.indexOf(keys[at]) !== at)
}
