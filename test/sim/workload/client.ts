/**
 * Sends a simulated user's requests to a manager. It records each request and its outcome in the
 * history, and tells the checkers which writes were acknowledged. The workload decides which
 * requests to send.
 */

import { serviceStatusToJson } from '../../../api/swarm/service-status.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { localCaller } from '../../../manager/manager.ts'
import { listVersions } from '../../../manager/model/references.ts'
import type { View } from '../../../manager/store/view.ts'
import type { WriteReply, WriteRequest } from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { listAllLosses } from '../all-losses.ts'
import type { Answer, Kind, Request } from '../checkers/history.ts'
import { countDone } from '../checkers/jobs.ts'
import { mayRollBack } from '../checkers/updates.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import { labelOf } from './specs.ts'

const TABLES = {
  service: 'services',
  node: 'nodes',
  secret: 'secrets',
  config: 'configs',
  network: 'networks',
} as const satisfies Readonly<Record<Kind, keyof View>>

export type Write = {
  readonly kind: Kind
  /**
   * The object's key in the request history: the id for a node, and the name for any other object.
   */
  readonly name: string
  readonly request: Request
  readonly body: NonNullable<WriteRequest['body']>
  /**
   * The id and the version of the object that the client saw; undefined if the client creates the
   * object.
   */
  readonly seen: { readonly id: string; readonly version: number } | undefined
  /** Called if the request was refused or its outcome is unknown. */
  readonly onRefused?: (error: SwarmError) => void
}

export type Creation = Write & {
  readonly request: { readonly kind: 'create'; readonly label: string }
}

/**
 * Returns the write request that creates a service with this spec. `label` is a unique string that
 * lets later reads identify this write. The spec must already contain the label.
 */
export function newCreation(spec: ServiceSpec, label: string): Creation {
  return {
    kind: 'service',
    name: spec.annotations?.name ?? '',
    request: { kind: 'create', label },
    body: { kind: 'serviceCreate', serviceCreate: { spec } },
    seen: undefined,
  }
}

export class Client {
  readonly counts = { asked: 0, acknowledged: 0, refused: 0, unknown: 0 }
  #world: World

  constructor(world: World) {
    this.#world = world
  }

  /** Sends a write. `done` is called when it is acknowledged. */
  write(at: SimNode, write: Write, done: (reply: WriteReply) => void = () => undefined): void {
    const { kind, name, request } = write
    this.counts.asked++
    this.#world.trace(
      `client asks ${at.id} to ${request.kind} ${kind} ${name} ${targetOf(request)}`,
    )
    const { history } = this.#world
    const spec = findServiceSpec(write.body)
    if (spec !== undefined) this.#world.checkers.asks(spec)
    if (spec && mayRollBack(spec) && 'to' in request) history.rollsBack.add(request.to)
    const call = history.begin(kind, name, request)
    const acceptedLosses = listAllLosses(this.#world)
    at.write({ caller: localCaller, body: write.body, acceptedLosses }, false, (outcome) => {
      const answer = answerOf(outcome)
      this.#world.trace(
        `client has ${answer?.kind ?? 'no answer'} of ${kind} ${name} ${targetOf(request)}`,
      )
      if (answer === undefined) history.drop(kind, name, call)
      else history.end(call, answer)
      if (outcome instanceof SwarmError) {
        if (answer?.kind === 'unknown') this.counts.unknown++
        else this.counts.refused++
        write.onRefused?.(outcome)
        return
      }
      this.counts.acknowledged++
      const id = outcome.id || write.seen?.id || ''
      // The checker verifies that a write was applied to the version that the client had read. Skip
      // that if the result is a new object. For example, new secret data gets a new id.
      const isSeen = request.kind !== 'remove' && id === write.seen?.id
      const seen = isSeen ? write.seen?.version : undefined
      this.#world.checkers.acknowledged(outcome.index, { table: TABLES[kind], id, name, seen })
      done(outcome)
    })
  }

  /**
   * Runs a linearizable read of all objects of one kind. Records the objects in `names` for the
   * linearizability check.
   */
  list(at: SimNode, kind: Kind, names: readonly string[]): void {
    this.counts.asked++
    const calls = names.map(
      (name) => [name, this.#world.history.begin(kind, name, { kind: 'read' })] as const,
    )
    const began = this.#world.checkers.readBegins()
    at.read((outcome) => {
      const view = at.manager?.view()
      if (outcome instanceof SwarmError || view === undefined) {
        this.counts.refused++
        for (const [name, call] of calls) this.#world.history.drop(kind, name, call)
        return
      }
      this.counts.acknowledged++
      this.#world.checkers.readAnswered(at, Math.min(outcome, view.index), began)
      for (const [name, call] of calls)
        this.#world.history.end(call, { kind: 'value', label: findLabel(view, kind, name) })
    })
  }

  /**
   * Reads the manager's local state directly, which may be stale. Reports a violation if it holds a
   * value that no client wrote.
   */
  peek(at: SimNode): void {
    this.counts.asked++
    const view = at.manager?.view()
    if (view === undefined) return
    this.counts.acknowledged++
    for (const table of Object.values(TABLES))
      for (const object of view[table].list()) {
        const label = labelOf(object)
        if (label !== '' && !this.#world.history.labels.has(label))
          this.#world.violation(
            `S10: ${at.id} has ${table} ${object.id} with ${label}, which nobody wrote`,
          )
      }
    for (const service of view.services.list()) this.#checkDone(view, service)
  }

  /**
   * Checks that the API reports the correct number of completed tasks for a job: one per completed
   * slot (rule J2).
   */
  #checkDone(view: View, service: Service): void {
    if (service.jobStatus === undefined) return
    const told = serviceStatusToJson(view, service)['CompletedTasks']
    const done = countDone(view, service)
    if (told !== done)
      this.#world.violation(
        `J2: job ${service.id} has ${told} completed tasks by the API, but ${done} by its state`,
      )
  }
}

/**
 * Returns the service spec that the write contains, or undefined for other writes, such as a
 * rollback.
 */
function findServiceSpec(body: Write['body']): ServiceSpec | undefined {
  if (body.kind === 'serviceCreate') return body.serviceCreate.spec
  return body.kind === 'serviceUpdate' ? body.serviceUpdate.spec : undefined
}

export function findLabel(view: View, kind: Kind, name: string): string {
  if (kind === 'node') {
    const node = view.nodes.get(name)
    return node === undefined ? '' : labelOf(node)
  }
  const object =
    kind === 'service' || kind === 'network'
      ? [...view[TABLES[kind]].by('name', name)][0]
      : listVersions(view, kind, name).at(-1)
  return object === undefined ? '' : labelOf(object)
}

/**
 * Converts a request's outcome to the form that `checkers/history.ts` records. Returns undefined
 * for a refusal that changed nothing and says nothing about the request's target.
 */
function answerOf(outcome: WriteReply | SwarmError): Answer | undefined {
  if (!(outcome instanceof SwarmError)) return { kind: 'done' }
  switch (outcome.code) {
    case 'already-exists':
      return { kind: 'exists' }
    case 'not-found':
      return { kind: 'missing' }
    case 'aborted':
      return { kind: 'changed' }
    case 'unavailable':
    case 'deadline-exceeded':
      return outcome.retriable ? undefined : { kind: 'unknown' }
    default:
      return undefined
  }
}

function targetOf(request: Request): string {
  switch (request.kind) {
    case 'create':
      return request.label
    case 'update':
      return `${request.from}>${request.to}`
    case 'rollback':
      return `${request.from}>`
    case 'remove':
      return request.creation
    case 'read':
    case 'restore':
      return ''
    default:
      return request satisfies never
  }
}
