/**
 * EventTeller converts changes of the cluster's state into events for users. These are the events
 * of Docker Swarm, and also events of tasks. An event depends only on the changed object before and
 * after the change, so all managers report the same events. Changes that do not matter to users
 * create no event. If a task's container has changed too, the task's event also contains the
 * container's events, with Docker's names.
 */
import { isEqual } from '../../lib/equal.ts'
import type { Config, Network, Node, Secret, Service } from '../../proto/gen/objects.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { isNewest } from '../model/references.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import type { StoreEvent } from '../store/watch.ts'
import { type Attributes, listChanged, NO_FACTS, NO_LABELS, type SwarmEvent } from './event.ts'
import { type TaskNews, TaskNoter } from './task-news.ts'

/** An object before and after a change, with the name of the change: create, update or remove. */
type Step<T> = Pick<SwarmEvent, 'action' | 'id'> & {
  readonly was: T | undefined
  readonly is: T | undefined
}

type Specified = {
  readonly id: string
  readonly spec: { readonly annotations: Annotations | undefined } | undefined
}

type Telling<T> = {
  readonly type: SwarmEvent['type']
  readonly name: (object: T) => string
  /**
   * Returns the attributes of an object that events track. If one of them changes, the event
   * contains its old and its new value. An empty string means that the object lacks the attribute.
   */
  readonly facts: (object: T) => Attributes
}

const SERVICES: Telling<Service> = {
  type: 'service',
  name: specName,
  facts: ({ spec, updateStatus }) => ({
    image: spec?.task?.container?.image ?? '',
    replicas: spec?.mode?.kind === 'replicated' ? String(spec.mode.replicated.replicas) : '',
    updatestate: updateStatus?.state.replaceAll('-', '_') ?? '',
  }),
}

const NODES: Telling<Node> = {
  type: 'node',
  name: (node) => specName(node) || (node.description?.hostname ?? ''),
  facts: ({ spec, status }) => ({
    role: spec?.role ?? 'worker',
    availability: spec?.availability ?? 'active',
    state: status?.state ?? 'unknown',
  }),
}

const SECRETS: Telling<Secret> = { type: 'secret', name: specName, facts: () => ({}) }
const CONFIGS: Telling<Config> = { ...SECRETS, type: 'config' }
const NETWORKS: Telling<Network> = { type: 'network', name: specName, facts: () => ({}) }

export class EventTeller {
  readonly #tasks = new TaskNoter()
  /**
   * The ID of the newest version of each secret and config, by type and name. All versions of a
   * secret or config have the same name.
   */
  #newest = new Map<string, string>()

  /** Sets the baseline state with which later changes are compared. This creates no events. */
  reset(view: View): void {
    this.#newest = new Map()
    for (const secret of view.secrets.list())
      if (isNewest(view, 'secret', secret)) this.#newest.set(keyOf('secret', secret), secret.id)
    for (const config of view.configs.list())
      if (isNewest(view, 'config', config)) this.#newest.set(keyOf('config', config), config.id)
  }

  /**
   * Returns the event for a change, or undefined if the change does not matter to users. Task
   * events are returned in a compact form, and are expanded only when a client reads them.
   */
  tell(event: StoreEvent): SwarmEvent | TaskNews | undefined {
    switch (event.table) {
      case 'services':
        return tell(SERVICES, stepOf(event))
      case 'nodes':
        return tell(NODES, stepOf(event))
      case 'secrets':
        return this.#tellOfVersion(SECRETS, stepOf(event))
      case 'configs':
        return this.#tellOfVersion(CONFIGS, stepOf(event))
      case 'networks':
        return tell(NETWORKS, stepOf(event))
      case 'tasks':
        return this.#tasks.note(event.kind, event.before, event.after)
      case 'clusters':
      case 'tokens':
      case 'roles':
      case 'apiCas':
      // If a stack changes, its services change too. These changes already create events, so the
      // change of the stack itself creates none.
      case 'stacks':
        return undefined
      default:
        return event satisfies never
    }
  }

  /**
   * Returns the event for a change of a secret or config. If a new version is created, users see
   * this as an update. The removal of an old version creates no event.
   */
  #tellOfVersion<T extends Secret | Config>(
    telling: Telling<T>,
    step: Step<T>,
  ): SwarmEvent | undefined {
    const key = keyOf(telling.type, step.is ?? step.was)
    const before = keyOf(telling.type, step.was)
    // One log entry may remove an object and create another one with the same ID but a different
    // name. In this case, the old name must no longer refer to this ID.
    if (before !== key && this.#newest.get(before) === step.id) this.#newest.delete(before)
    const newest = this.#newest.get(key)
    if (step.is !== undefined) this.#newest.set(key, step.id)
    else if (newest === step.id) this.#newest.delete(key)
    else return undefined
    const event = tell(telling, step)
    if (step.action !== 'create' || newest === undefined) return event
    const attributes = { ...event?.attributes, 'id.old': newest, 'id.new': step.id }
    return event && { ...event, action: 'update', attributes }
  }
}

function stepOf<T>(event: {
  readonly kind: SwarmEvent['action']
  readonly id: string
  readonly before: T | undefined
  readonly after: T | undefined
}): Step<T> {
  return { action: event.kind, id: event.id, was: event.before, is: event.after }
}

function tell<T extends Specified>(
  { type, name, facts }: Telling<T>,
  { action, id, was, is }: Step<T>,
): SwarmEvent | undefined {
  const object = is ?? was
  const changed = was && is ? listChanged(facts(was), facts(is)) : NO_FACTS
  if (was && is && changed === NO_FACTS && isEqual(was.spec, is.spec)) return undefined
  return {
    type,
    action,
    id,
    attributes: { name: object === undefined ? '' : name(object), ...changed },
    labels: object?.spec?.annotations?.labels ?? NO_LABELS,
    container: undefined,
  }
}

function keyOf(type: SwarmEvent['type'], object: Specified | undefined): string {
  return `${type}/${nameKey(object === undefined ? '' : specName(object))}`
}

function specName({ spec }: Specified): string {
  return spec?.annotations?.name ?? ''
}
