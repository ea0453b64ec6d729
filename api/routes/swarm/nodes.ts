/**
 * Lists, updates and removes nodes (`/nodes`). The `ManagerStatus` field, which shows a manager's
 * leadership and reachability, is not stored in the cluster state but added to each reply.
 */

import { refusal } from '../../../lib/errors.ts'
import { may } from '../../../manager/model/access/access.ts'
import type { View } from '../../../manager/store/view.ts'
import type { WriteReply } from '../../../proto/gen/control.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyNodeSpec } from '../../../proto/gen/specs.ts'
import { listAcceptedLosses } from '../../access/accepted-losses.ts'
import {
  checkValues,
  findObject,
  getFilters,
  getKnownVersion,
  getVersion,
  isSet,
  passes,
  passesLabels,
} from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, json, jsonText, type Route, readView } from '../../route.ts'
import { managerStatusToJson, nodeToJson } from '../../shape/objects.ts'
import { type JsonObject, OWN } from '../../shape/shape.ts'
import { nodeSpec } from '../../shape/specs.ts'
import { JsonCache } from '../../swarm/json-cache.ts'
import { vacateNode } from '../../swarm/vacate-node.ts'

const FILTERS = ['id', 'name', 'label', 'node.label', 'role', 'membership']

const cache = new JsonCache(nodeToJson)

export const nodeRoutes: readonly Route[] = [
  { method: 'GET', path: '/nodes', answer: listNodes },
  { method: 'GET', path: '/nodes/:id', answer: inspectNode },
  { method: 'POST', path: '/nodes/:id/update', answer: updateNode },
  // This request has no timeout, because moving the node's tasks away can take long.
  { method: 'DELETE', path: '/nodes/:id', answer: removeNode, isPatient: true },
]

/** Finds a node by name, hostname, ID or ID prefix. */
export function findNode(view: View, reference: string): Node {
  const get = (id: string): Node | undefined => view.nodes.get(id)
  const list = (): readonly Node[] => [...view.nodes.list()]
  const named = get(reference) ? [] : list().filter((node) => hasName(node, reference))
  if (named.length < 2 || reference === '')
    return findObject({ kind: 'node', get, list, hasName }, reference)
  // A reinstalled host has the name of its old node. Only IDs in parentheses reach the user
  // (`named-ids.ts`).
  const choices = named.map(({ id, status }) => `${status?.state ?? 'unknown'} (${id})`).sort()
  throw refusal(
    `node ${reference} is ambiguous (${named.length} matches found): use the ID of the node that is ${choices.join(' or ')}`,
  )
}

function hasName({ spec, description }: Node, name: string): boolean {
  return spec?.annotations?.name === name || description?.hostname === name
}

async function listNodes(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, FILTERS)
  checkValues(filters, 'role', ['worker', 'manager'])
  checkValues(filters, 'membership', ['accepted', 'pending'])
  const view = await readView(api, ask)
  const nodes = [...view.nodes.list()].filter(({ id, spec, description }) => {
    const names = [spec?.annotations?.name ?? '', description?.hostname ?? '']
    return (
      passes(filters, 'id', (value) => id.startsWith(value)) &&
      passes(filters, 'name', (value) => names.some((name) => startsWith(name, value))) &&
      passes(filters, 'role', (value) => (spec?.role ?? 'worker') === value) &&
      passes(filters, 'membership', (value) => value === 'accepted') &&
      passesLabels(filters, 'label', description?.engineLabels) &&
      passesLabels(filters, 'node.label', spec?.annotations?.labels)
    )
  })
  return jsonText(cache.list(nodes, managerStatuses(api)))
}

async function inspectNode(api: Api, ask: ApiRequest): Promise<Answer> {
  const node = findNode(await readView(api, ask), ask.params['id'] ?? '')
  return jsonText(cache.text(node, managerStatuses(api)(node)))
}

async function updateNode(api: Api, ask: ApiRequest): Promise<Answer> {
  const version = getVersion(ask.query)
  const node = findNode(await readView(api, ask), ask.params['id'] ?? '')
  const { id } = node
  const before = nodeSpec.write(node.spec ?? emptyNodeSpec)
  const body = ask.body ?? {}
  const spec = nodeSpec.read(nodeSpec.keep?.(body, before, getKnownVersion(ask)) ?? body, '')
  return answer(
    ask,
    await api.backend.write({ kind: 'nodeUpdate', nodeUpdate: { id, version, spec } }),
  )
}

async function removeNode(api: Api, ask: ApiRequest): Promise<Answer> {
  const { id } = findNode(await readView(api, ask), ask.params['id'] ?? '')
  const force = isSet(ask.query, 'force')
  if (force) await vacateNode(api.backend, id, listAcceptedLosses(ask))
  return answer(ask, await api.backend.write({ kind: 'nodeRemove', nodeRemove: { id, force } }))
}

/** Docker's reply has no body, so only tsswarm's own client gets the warnings about volumes. */
function answer(ask: ApiRequest, { warnings }: WriteReply): Answer {
  const isShown =
    warnings.length > 0 && getKnownVersion(ask) === OWN && may(ask.caller, 'data:read')
  return isShown ? json({ Warnings: warnings }) : done()
}

function managerStatuses(api: Api): (node: Node) => JsonObject {
  const managers = new Map(api.backend.local().managers.map((manager) => [manager.nodeId, manager]))
  return ({ id }) => {
    const manager = managers.get(id)
    return manager === undefined ? {} : { ManagerStatus: managerStatusToJson(manager) }
  }
}

function startsWith(name: string, value: string): boolean {
  return name !== '' && name.toLowerCase().startsWith(value.toLowerCase())
}
