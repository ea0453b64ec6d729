/**
 * Substitutes variables in all values of a Compose file, but not in keys. Substitution always
 * produces a string. If the Compose Specification requires a number or a boolean, the string is
 * converted. For example, a variable set to `true` works like a literal `true` in the file.
 */
import { SwarmError } from '../errors.ts'
import type { ForeignVariables, See } from './faults/foreign-variables.ts'
import { mapChildren, type Node, newValue, type Path, refuseNode, type ValueNode } from './node.ts'
import { newPathTable } from './path-table.ts'
import { type Substitution, substitute } from './template.ts'

type Cast = (text: string) => number | boolean | undefined

const IN_WORKING_FOLDER = /^\$\{?PWD\b/
const TRUE = new Set(['true', 'y', 'yes', 'on'])
const FALSE = new Set(['false', 'n', 'no', 'off'])

export function parseBoolean(text: string): boolean | undefined {
  const word = text.toLowerCase()
  return TRUE.has(word) ? true : FALSE.has(word) ? false : undefined
}

function parseInteger(text: string): number | undefined {
  return /^[-+]?\d+$/.test(text) ? Number(text) : undefined
}

function parseDecimal(text: string): number | undefined {
  const value = Number(text)
  return text.trim() === text && text !== '' && Number.isFinite(value) ? value : undefined
}

const CASTS = newPathTable<Cast>({
  'services.*.cpu_count': parseInteger,
  'services.*.cpu_percent': parseDecimal,
  'services.*.cpu_period': parseInteger,
  'services.*.cpu_quota': parseInteger,
  'services.*.cpu_rt_period': parseInteger,
  'services.*.cpu_rt_runtime': parseInteger,
  'services.*.cpu_shares': parseInteger,
  'services.*.cpus': parseDecimal,
  'services.*.depends_on.*.required': parseBoolean,
  'services.*.depends_on.*.restart': parseBoolean,
  'services.*.deploy.placement.max_replicas_per_node': parseInteger,
  'services.*.deploy.replicas': parseInteger,
  'services.*.deploy.restart_policy.max_attempts': parseInteger,
  'services.*.deploy.rollback_config.max_failure_ratio': parseDecimal,
  'services.*.deploy.rollback_config.parallelism': parseInteger,
  'services.*.deploy.update_config.max_failure_ratio': parseDecimal,
  'services.*.deploy.update_config.parallelism': parseInteger,
  'services.*.healthcheck.disable': parseBoolean,
  'services.*.healthcheck.retries': parseInteger,
  'services.*.init': parseBoolean,
  'services.*.oom_kill_disable': parseBoolean,
  'services.*.oom_score_adj': parseInteger,
  'services.*.pids_limit': parseInteger,
  'services.*.ports.*.target': parseInteger,
  'services.*.privileged': parseBoolean,
  'services.*.read_only': parseBoolean,
  'services.*.scale': parseInteger,
  'services.*.stdin_open': parseBoolean,
  'services.*.tty': parseBoolean,
  'services.*.ulimits.*': parseInteger,
  'services.*.ulimits.*.hard': parseInteger,
  'services.*.ulimits.*.soft': parseInteger,
  'services.*.volumes.*.read_only': parseBoolean,
  'services.*.volumes.*.volume.nocopy': parseBoolean,
  'networks.*.attachable': parseBoolean,
  'networks.*.enable_ipv4': parseBoolean,
  'networks.*.enable_ipv6': parseBoolean,
  'networks.*.external': parseBoolean,
  'networks.*.internal': parseBoolean,
  'volumes.*.external': parseBoolean,
  'secrets.*.external': parseBoolean,
  'configs.*.external': parseBoolean,
})

export type Interpolation = Substitution & { readonly foreign?: ForeignVariables }

export function interpolate(node: Node, substitution: Interpolation, path: Path = []): Node {
  if (node.kind !== 'value')
    return mapChildren(node, path, (child, at) => interpolate(child, substitution, at))
  if (typeof node.value !== 'string') return node
  const { foreign } = substitution
  if (foreign === undefined || foreign.isEmpty)
    return interpolateText(node, node.value, substitution, path)
  const source = node.value
  const used = new Map<string, string | undefined>()
  const lookup = (name: string): string | undefined =>
    used.set(name, substitution.lookup(name)).get(name)
  const result = interpolateText(node, source, { ...substitution, lookup }, path)
  const again = (see: See): string => {
    const seen = (name: string): string | undefined => see(name, substitution.lookup(name))
    return interpolateText(node, source, { ...substitution, lookup: seen }, path).text
  }
  return foreign.trace(result, path, used, again)
}

function interpolateText(
  node: ValueNode,
  source: string,
  substitution: Substitution,
  path: Path,
): ValueNode {
  const text = replace(node, source, substitution, path)
  const cast = CASTS.find(path)
  const origin = IN_WORKING_FOLDER.test(source) ? 'project' : undefined
  if (cast === undefined) return text === source ? node : { ...node, value: text, text, origin }
  const value = cast(text)
  if (value === undefined) {
    const wanted = cast === parseBoolean ? 'a boolean: write true or false' : 'a number'
    throw refuseNode(node, path, `"${text}" is not ${wanted}`)
  }
  return { ...newValue(value, node.place), mark: node.mark }
}

function replace(node: ValueNode, source: string, substitution: Substitution, path: Path): string {
  try {
    return substitute(source, substitution)
  } catch (error) {
    throw error instanceof SwarmError ? refuseNode(node, path, error.message, error) : error
  }
}
