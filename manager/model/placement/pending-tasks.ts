/**
 * Explains to users why a pending task cannot be scheduled. The scheduler stores only a general
 * reason, such as insufficient memory. This file adds the details:
 * - the requested and free resources
 * - the service with the largest reservation
 * - the constraints that no node meets
 * - the service that occupies a port
 *
 * These details change often, so they are computed only when a client reads the task.
 */

import { formatBytes } from '../../../lib/amount.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { Resources } from '../../../proto/gen/types.ts'
import {
  type CodedError,
  findDetail,
  hasReason,
  keepReasons,
  newError,
  type ReasonCode,
} from '../../../rules/reasons/codes.ts'
import type { View } from '../../store/view.ts'
import { matchesConstraints, parseConstraint } from '../constraint.ts'
import { isNodeReady, matchesPlatform, nameOfNode } from '../node.ts'
import { hostPortsOf, listReservations, type Reservation } from '../reservations.ts'
import { countGeneric, getReservations } from '../resources.ts'

const NAMES_MAX = 3

/**
 * Explains why tasks cannot be scheduled, for one view of the cluster state. Each node's
 * reservations are summed once and cached.
 */
export class PendingTasks {
  readonly #view: View
  readonly #reservations = new Map<string, readonly Reservation[]>()
  /**
   * Caches the texts that explain why tasks are pending. Tasks from the same version of a service
   * share an entry, because their reasons are the same.
   */
  readonly #known = new Map<string, CodedError>()

  constructor(view: View) {
    this.#view = view
  }

  /**
   * If the task is waiting for a node, adds a detailed explanation to its error message. Otherwise
   * returns the task unchanged.
   */
  explain(task: Task): Task {
    const { status } = task
    if (status?.state !== 'pending' || !hasReason(status, 'no-node')) return task
    const key = `${task.serviceId} ${task.specVersion} ${task.nodeId} ${status.error}`
    const known = this.#known.getOrInsertComputed(key, () => this.#describe(task, status))
    return { ...task, status: { ...status, ...known } }
  }

  #describe(task: Task, status: CodedError): CodedError {
    const all = [...this.#view.nodes.list()].filter(
      ({ id }) => task.nodeId === '' || task.nodeId === id,
    )
    const nodes = all.filter(isNodeReady)
    const lack = hasReason(status, 'unfit:resources')
      ? this.#describeResources(task, nodes)
      : undefined
    const asks: readonly (readonly [ReasonCode, () => string])[] = [
      ['unfit:resources', () => lack?.text ?? ''],
      ['unfit:disk', () => listNames(nodes.filter((node) => node.description?.diskFull === true))],
      ['unfit:constraints', () => describeConstraints(task, nodes)],
      ['unfit:platform', () => describePlatforms(task, nodes)],
      ['unfit:host-port', () => this.#describePorts(task, nodes)],
      ['unfit:max-replicas', () => describeMaxReplicas(task, nodes)],
      ['unfit:affinity', () => describeAffinities(task, false)],
      ['unfit:anti-affinity', () => describeAffinities(task, true)],
      ['unfit:not-ready', () => describeUnavailable(all.filter((node) => !isNodeReady(node)))],
    ]
    const details = asks.flatMap(([code, describe]) =>
      hasReason(status, code) ? [describe()] : [],
    )
    const parts = [status.error, details.filter(Boolean).join('; ')]
    const codes = keepReasons(status, [
      'no-node',
      'no-external-volume',
      'volume-at-work',
      'host-folder',
    ])
    const cause = findDetail(status, 'no-external-volume')
    return newError(parts.filter(Boolean).join(': '), [...codes, ...(lack?.codes ?? [])], cause)
  }

  #reservationsOn(nodeId: string): readonly Reservation[] {
    return this.#reservations.getOrInsertComputed(nodeId, () =>
      listReservations(this.#view, nodeId),
    )
  }

  /**
   * Finds the node that comes closest to having enough resources for the task, and describes what
   * that node lacks. Nodes that violate the task's constraints are considered only if no node
   * satisfies them.
   */
  #describeResources(task: Task, nodes: readonly Node[]): Lack | undefined {
    const allowed = nodes.filter((node) => meetsConstraints(task, node))
    const wanted = listAmounts(getReservations(task))
    const lacks = (allowed.length > 0 ? allowed : nodes).flatMap((node) => {
      const reserved = this.#reservationsOn(node.id)
      const total = node.description?.resources
      const short = wanted.flatMap((amount) => {
        const has = total === undefined ? 0 : amount.of(total)
        const free = reserved.reduce((left, { resources }) => left - amount.of(resources), has)
        return free >= amount.count ? [] : [{ amount, has, free: Math.max(0, free) }]
      })
      const share = short.reduce((sum, { amount, free }) => sum + 1 - free / amount.count, 0)
      return short.length === 0 ? [] : [{ node, reserved, short, share }]
    })
    const [best] = lacks.toSorted((a, b) => a.share - b.share)
    if (best === undefined) return undefined
    const text = best.short
      .map(({ amount, has, free }) => {
        const name = nameOfNode(best.node)
        const asked = `${amount.format(amount.count)} requested, and ${name} has the most free: ${amount.format(free)} of ${amount.format(has)}`
        const [most] = best.reserved.toSorted(
          (a, b) => amount.of(b.resources) - amount.of(a.resources),
        )
        const taken = most === undefined ? 0 : amount.of(most.resources)
        if (most === undefined || taken === 0) return `${asked}, with nothing reserved`
        return `${asked}; "${most.serviceName}" has the largest reservation there, ${amount.format(taken)}`
      })
      .join('; ')
    return { text, codes: best.short.flatMap(({ amount }) => amount.code ?? []) }
  }

  #describePorts(task: Task, nodes: readonly Node[]): string {
    return hostPortsOf(task)
      .flatMap((port) => {
        const holders = new Map<string, Node[]>()
        for (const node of nodes)
          for (const { serviceName, ports } of this.#reservationsOn(node.id))
            if (ports.includes(port))
              holders.set(serviceName, [...(holders.get(serviceName) ?? []), node])
        return [...holders].map(
          ([service, on]) =>
            `"${service}" has port ${port.slice(port.indexOf('/') + 1)} on ${listNames(on)}`,
        )
      })
      .join('; ')
  }
}

type Lack = { readonly text: string; readonly codes: readonly ReasonCode[] }

type Amount = {
  readonly code?: ReasonCode
  readonly count: number
  readonly of: (resources: Resources) => number
  readonly format: (count: number) => string
}

/**
 * Lists the resources that a task requests, such as CPUs and memory. Each item has the requested
 * amount, and a function that returns how much of that resource a node has.
 */
function listAmounts(wanted: Resources): readonly Amount[] {
  const kinds = new Set(wanted.generic.map(({ kind }) => kind))
  const amounts: readonly Amount[] = [
    {
      code: 'lacks-cpus',
      count: wanted.nanoCpus,
      of: ({ nanoCpus }) => nanoCpus,
      format: (count) => `${Number((count / 1e9).toFixed(2))} CPUs`,
    },
    {
      code: 'lacks-memory',
      count: wanted.memoryBytes,
      of: ({ memoryBytes }) => memoryBytes,
      format: (count) => `${formatBytes(count)} of memory`,
    },
    ...[...kinds].map((kind) => ({
      count: countGeneric(wanted.generic, kind),
      of: ({ generic }: Resources) => countGeneric(generic, kind),
      format: (count: number) => `${count} ${kind}`,
    })),
  ]
  return amounts.filter(({ count }) => count > 0)
}

function meetsConstraints(task: Task, node: Node): boolean {
  const constraints = task.spec?.placement?.constraints ?? []
  return matchesConstraints(constraints.map(parseConstraint), node)
}

function describeConstraints(task: Task, nodes: readonly Node[]): string {
  const texts = task.spec?.placement?.constraints ?? []
  const counts = texts.map((text) => {
    const met = nodes.filter((node) => matchesConstraints([parseConstraint(text)], node)).length
    return { text, met }
  })
  return counts
    .filter(({ met }) => met < nodes.length)
    .map(({ text, met }) => `"${text}" matches ${met} of ${nodes.length} nodes`)
    .join('; ')
}

function describePlatforms(task: Task, nodes: readonly Node[]): string {
  const platforms = task.spec?.placement?.platforms ?? []
  const unfit = nodes.filter((node) => !platforms.some((each) => matchesPlatform(node, each)))
  const wanted = platforms.map(({ os, architecture }) => `${os}/${architecture}`).join(', ')
  const found = new Set(
    unfit.map(({ description }) => {
      const { os = '', architecture = '' } = description?.platform ?? {}
      return `${os}/${architecture}`
    }),
  )
  return `the image is for ${wanted}, and these nodes are ${[...found].join(', ')}`
}

function describeMaxReplicas(task: Task, nodes: readonly Node[]): string {
  const most = task.spec?.placement?.maxReplicas ?? 0
  const count = nodes.filter((node) => meetsConstraints(task, node)).length
  return `at most ${most} per node, and ${count} ${count === 1 ? 'node takes' : 'nodes take'} tasks of this service`
}

function describeAffinities(task: Task, isAnti: boolean): string {
  const services = (task.spec?.placement?.affinities ?? [])
    .filter((each) => each.isAnti === isAnti)
    .map(({ service }) => `"${service}"`)
  if (services.length === 0) return ''
  return `it must ${isAnti ? 'not ' : ''}run beside ${services.join(', ')}`
}

function describeUnavailable(nodes: readonly Node[]): string {
  return [...Map.groupBy(nodes, describeState)]
    .map(([state, these]) => `${listNames(these)} ${these.length === 1 ? 'is' : 'are'} ${state}`)
    .join('; ')
}

function describeState({ spec, status }: Node): string {
  if (status?.state !== 'ready') return 'down'
  if (spec?.availability === 'drain') return 'drained'
  return spec?.availability === 'pause' ? 'paused' : 'not ready'
}

function listNames(nodes: readonly Node[]): string {
  const names = nodes.slice(0, NAMES_MAX).map(nameOfNode)
  const more = nodes.length - names.length
  return [...names, ...(more > 0 ? [`${more} more`] : [])].join(', ')
}
