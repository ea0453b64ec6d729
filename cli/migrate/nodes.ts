/**
 * Decides which node of tsswarm takes the place of each Docker node. It gets that node's labels,
 * and constraints on the old node's name or ID then mean the new one.
 */
import { type Json, labelsAt } from '../../lib/json/json.ts'
import { usageError } from '../usage-error.ts'
import { type Finding, note, warning } from './finding.ts'
import { hostnameOf, idOf, type Swarm } from './swarms.ts'

export type NodePair = {
  readonly old: Json
  readonly next: Json
  /** The labels of the old node that the new one does not have yet. */
  readonly labels: ReadonlyMap<string, string>
}

type Nodes = Pick<Swarm, 'nodes'>

/** Pairs nodes as the user says, or else by name. Two swarms of one node each need no names. */
export function pairNodes(
  source: Nodes,
  target: Nodes,
  names: ReadonlyMap<string, string>,
): readonly NodePair[] {
  for (const [old, next] of names) {
    if (findNode(source, old) === undefined)
      throw usageError(`--map-node: Docker has no node ${old}`)
    if (findNode(target, next) === undefined)
      throw usageError(`--map-node: tsswarm has no node ${next}`)
  }
  const only = source.nodes.length === 1 && target.nodes.length === 1 ? target.nodes[0] : undefined
  return source.nodes.flatMap((old) => {
    const next = findNode(target, names.get(hostnameOf(old)) ?? hostnameOf(old)) ?? only
    if (next === undefined) return []
    const labels = [...labelsOf(old)].filter(([key]) => !labelsOf(next).has(key))
    return { old, next, labels: new Map(labels) }
  })
}

export function describeNodes(source: Nodes, pairs: readonly NodePair[]): readonly Finding[] {
  return source.nodes.flatMap((old) => {
    const [name, own] = [hostnameOf(old), labelsOf(old)]
    const pair = pairs.find((each) => each.old === old)
    if (pair === undefined && own.size === 0) return []
    if (pair === undefined)
      return warning(
        `no node gets the labels ${format(own)} of ${name}: use --map-node ${name}=NODE`,
      )
    const next = hostnameOf(pair.next)
    const gets = pair.labels.size === 0 ? '' : `, and gets the labels ${format(pair.labels)}`
    const kept = [...labelsOf(pair.next)].filter(
      ([key, value]) => (own.get(key) ?? value) !== value,
    )
    return [
      note(`${next} takes the place of ${name}${gets}`),
      ...kept.map(([key, value]) => warning(`${next} keeps ${key}=${value}, unlike ${name}`)),
    ]
  })
}

/** Returns the constraint with the new node's name in place of a Docker node's name or ID. */
export function translateConstraint(text: string, pairs: readonly NodePair[]): string {
  const { key, operator, value } = parseConstraint(text)
  const read = { 'node.id': idOf, 'node.hostname': hostnameOf }[key.toLowerCase()]
  const pair = read && pairs.find(({ old }) => isSame(read(old), value))
  if (pair === undefined || isSame(hostnameOf(pair.next), value)) return text
  return `node.hostname${operator}${hostnameOf(pair.next)}`
}

/**
 * Returns constraints that select the same nodes now as this one will once the labels are copied.
 * A dry run needs them, because a plan changes no node.
 */
export function anticipateLabels(
  text: string,
  target: Nodes,
  pairs: readonly NodePair[],
): readonly string[] {
  const { key, operator, value } = parseConstraint(text)
  const label = /^node\.labels\.(.+)/i.exec(key)?.[1] ?? ''
  if (!pairs.some(({ labels }) => labels.has(label))) return [text]
  return target.nodes.flatMap((node) => {
    const copied = pairs.find(({ next, labels }) => next === node && labels.has(label))?.labels
    const isEqual = isSame((copied ?? labelsOf(node)).get(label) ?? '', value)
    return isEqual === (operator === '==') ? [] : `node.id!=${idOf(node)}`
  })
}

function parseConstraint(text: string): { key: string; operator: string; value: string } {
  const [, key = '', operator = '', value = ''] = /^(.*?)(==|!=)(.*)$/s.exec(text) ?? []
  return { key: key.trim(), operator, value: value.trim() }
}

function findNode({ nodes }: Nodes, name: string): Json {
  return nodes.find((node) => hostnameOf(node) === name)
}

function labelsOf(node: Json): ReadonlyMap<string, string> {
  return labelsAt(node, 'Spec', 'Labels')
}

function format(labels: ReadonlyMap<string, string>): string {
  return [...labels].map(([key, value]) => `${key}=${value}`).join(', ')
}

function isSame(a: string, b: string): boolean {
  return a.toLowerCase() === b.toLowerCase()
}
