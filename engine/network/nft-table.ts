/**
 * Represents an nftables table as text for `nft -f`. A table is always replaced as a whole in one
 * transaction. Existing connections survive this, because conntrack remembers their NAT mappings.
 * The table's `comment` attribute holds a digest of its rules. tsswarm checks the digest to detect
 * rules that are outdated or that another program has deleted.
 */
import { sha256 } from '../../lib/crypto.ts'

export type NftTable = {
  /** The name of the nftables table (family inet). */
  readonly name: string
  readonly version: string
  readonly text: string
}

/** Rules that refuse a connection as a closed port would. */
export const REFUSE = [
  'meta l4proto tcp reject with tcp reset',
  'reject with icmpx type port-unreachable',
] as const

const VERSION_LENGTH = 16
/**
 * The standard nftables priority for each combination of chain type and hook. In nftables, these
 * values are named `dstnat`, `srcnat`, `mangle` and `filter`.
 */
const PRIORITIES = {
  'nat hook prerouting': -100,
  'nat hook output': -100,
  'nat hook postrouting': 100,
  'filter hook prerouting': -150,
  'filter hook input': 0,
  'filter hook forward': 0,
} as const

/** Returns a short digest of a configuration. The kernel stores it as the configuration's version. */
export function digestVersion(text: string): string {
  const digest = Buffer.from(sha256(new TextEncoder().encode(text))).toString('hex')
  return digest.slice(0, VERSION_LENGTH)
}

/** Creates an nftables table. `body` is the text between its braces, ending in a newline. */
export function newNftTable(name: string, body: string): NftTable {
  const version = digestVersion(body)
  const text = `${formatTableRemoval(name)}table inet ${name} {
  comment "${version}"

${body}}
`
  return { name, version, text }
}

/**
 * Formats an nftables chain with the given rules, and two base chains that jump to it from the same
 * hook.
 *
 * The second base chain is a backstop that runs after the first. A packet can slip past the first
 * base chain at the moment when the table is replaced. The second one then applies the new rules to
 * that packet.
 */
export function formatHook(
  name: string,
  hook: keyof typeof PRIORITIES,
  rules: readonly string[],
): string {
  const formatBase = (number: number): string =>
    formatChain(`${name}-${number + 1}`, [
      `type ${hook} priority ${PRIORITIES[hook] + number}; policy accept;`,
      `jump ${name}`,
    ])
  return formatChain(name, rules) + formatBase(0) + formatBase(1)
}

export function formatChain(name: string, rules: readonly string[]): string {
  return `  chain ${name} {\n${rules.map((rule) => `    ${rule}\n`).join('')}  }\n`
}

/**
 * Returns the nft commands that remove the table. They also succeed if the table does not exist.
 */
export function formatTableRemoval(name: string): string {
  return `table inet ${name}\ndelete table inet ${name}\n`
}

/**
 * Returns the version of the table (the digest of its rules) from the output of `nft list table`.
 * Returns an empty string if tsswarm did not write the table.
 */
export function findTableVersion(listed: string): string {
  return /^\s*comment "([0-9a-f]+)"$/m.exec(listed)?.[1] ?? ''
}

/**
 * Formats an nftables set, such as `{ a, b }`. Returns undefined if there are no elements, because
 * nftables does not allow empty sets.
 */
export function formatSet(elements: readonly string[]): string | undefined {
  return elements.length === 0 ? undefined : `{ ${elements.join(', ')} }`
}
