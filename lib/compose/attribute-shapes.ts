/** The schemas of Compose keys with special syntax, such as file modes and ulimits. */
import { HOST_LENGTH_MAX } from './merge.ts'
import { findText, isNull, type Json, type Node, type Path, refuseNode, valueText } from './node.ts'
import { either, integer, list, mapOf, object, pairs, type Shape, text, texts } from './shape.ts'

/**
 * A file mode. A string such as `"0440"` is parsed as octal. A number is used as is, because the
 * YAML parser has already read an unquoted `0440` as octal.
 */
export const fileMode: Shape = {
  check: text({ types: ['number', 'string'] }).check,
  print: (node, path) => {
    if (isNull(node) || node.kind !== 'value') return undefined
    const mode = /^[0-7]+$/.test(node.text) ? Number.parseInt(node.text, 8) : Number.NaN
    const value = typeof node.value === 'number' && !node.isFraction ? node.value : mode
    const isValid = Number.isInteger(value) && value >= 0 && typeof node.value !== 'boolean'
    if (isValid && !(node.isFraction ?? false)) return `0${value.toString(8)}`
    throw refuseNode(node, path, `invalid mode "${node.text}": write an octal number such as 0440`)
  },
}

export const timeOfDay: Shape = {
  check: (node, path) => {
    if (!/^(?:[01]?\d|2[0-3]):[0-5]\d$/.test(valueText(node)))
      throw refuseNode(node, path, `invalid time "${valueText(node)}": write 03:00 or 22:30`)
  },
  print: valueText,
}

export const ulimit: Shape = either({
  value: integer({ keepsZero: true }),
  map: object({ soft: integer(), hard: integer() }, { required: ['soft', 'hard'] }),
})

/**
 * The schema for a device count. As in `docker compose config`, the value `all` is converted to -1.
 */
export const deviceCount: Shape = {
  check: text({ types: ['string', 'integer'] }).check,
  print: (node, path) => {
    if (isNull(node)) return undefined
    const value = valueText(node)
    if (value.toLowerCase() === 'all') return -1
    if (/^-?\d+$/.test(value)) return Number(value) === 0 ? undefined : Number(value)
    throw refuseNode(node, path, `invalid count "${value}": write a number or all`)
  },
}

/** A health check command: either a list of arguments, or a string that is run by a shell. */
export const healthTest: Shape = {
  check: either({ value: text(), list: list(text()) }).check,
  print: (node) => {
    if (isNull(node)) return undefined
    if (node.kind !== 'list') return ['CMD-SHELL', valueText(node)]
    return node.items.length === 0 ? undefined : node.items.map(valueText)
  },
}

/**
 * Storage driver options. Their values are not validated, because the Compose Specification does
 * not define them.
 */
export const storageOptions: Shape = {
  check: (node, path) => {
    if (node.kind !== 'map') throw refuseNode(node, path, 'must be a mapping')
  },
  print: mapOf({ check: () => {}, print: valueText }, { names: /./ }).print,
}

/** SSH keys for a build: a list of `name` or `name=path`. */
export const sshKeys: Shape = {
  check: pairs().check,
  print: (node) => {
    if (node.kind !== 'map' || node.entries.size === 0) return undefined
    return [...node.entries]
      .map(([name, path]) => (isNull(path) ? name : `${name}=${valueText(path)}`))
      .sort()
  },
}

const providerValues: Shape = {
  check: (node, path) => {
    const values = node.kind === 'list' ? node.items : [node]
    for (const value of values) text({ types: ['string', 'number', 'boolean'] }).check(value, path)
  },
  print: (node) => (node.kind === 'list' ? node.items.map(valueText) : [valueText(node)]),
}
const providerMap = mapOf(providerValues, { names: /./ })

/** The options in a Compose service's `provider` section. An option may have several values. */
export const providerOptions: Shape = { check: providerMap.check, print: providerMap.print }

/** Extra `/etc/hosts` entries. They are printed as a sorted list of `host=address`. */
export const extraHosts: Shape = {
  check: (node, path) => {
    if (node.kind === 'list') texts.check(node, path)
    else mapOf(either({ value: text(), list: list(text()) }), { names: /./ }).check(node, path)
  },
  print: (node, path) => {
    const found = node.kind === 'map' ? [...node.entries].flatMap(listAddresses) : []
    for (const [index, item] of node.kind === 'list' ? node.items.entries() : [])
      for (const host of splitHost(item, [...path, `[${index}]`])) found.push(host)
    for (const [host] of found)
      if (host === '' || host.length > HOST_LENGTH_MAX || /[:=]/.test(host))
        throw refuseNode(node, path, `bad host name "${host}"`)
    const lines = found.map(([host, address]) => `${host}=${address.replace(/^\[(.+)\]$/, '$1')}`)
    return lines.length === 0 ? undefined : (lines.sort() satisfies Json)
  },
}

type Host = readonly [host: string, address: string]

function listAddresses([host, node]: readonly [string, Node]): readonly Host[] {
  const addresses = node.kind === 'list' ? node.items : [node]
  return addresses.map((address) => [host, valueText(address)])
}

/**
 * Splits `host=address`, or the older form `host:address`. Several addresses are separated by
 * commas.
 */
function splitHost(item: Node, path: Path): readonly Host[] {
  const entry = findText(item) ?? ''
  const separator = entry.includes('=') ? '=' : ':'
  const at = entry.indexOf(separator)
  if (at < 0) throw refuseNode(item, path, `"${entry}" has no address: write host=address`)
  return entry
    .slice(at + 1)
    .split(',')
    .map((address) => [entry.slice(0, at), address])
}
