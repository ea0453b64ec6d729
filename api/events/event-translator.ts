/**
 * EventTranslator converts cluster state changes into user-facing events: Docker Swarm's events, plus
 * task, data and backup events. An event depends only on the object's old and new versions, so all managers report
 * the same events. Changes that do not matter to users produce no event. A task event also records
 * what happened to the task's container, so that clients can be sent Docker's container events.
 */

import { isEqual } from '../../lib/equal.ts'
import { getReplicas } from '../../manager/model/autoscaling/replicas.ts'
import { describeDecision, describeTrouble } from '../../manager/model/autoscaling/status.ts'
import { findFollowed, getTagStatus } from '../../manager/model/following/tag-status.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import { isNewest } from '../../manager/model/references.ts'
import { getCanaryStage } from '../../manager/model/routes/canary.ts'
import { getScheduleStatus } from '../../manager/model/schedules/runs.ts'
import { nameKey } from '../../manager/store/schema.ts'
import type { TableName, View } from '../../manager/store/view.ts'
import type { StoreEvent } from '../../manager/store/watch.ts'
import type { Config, Network, Node, Secret, Service } from '../../proto/gen/objects.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { nameOf } from '../../proto/object-name.ts'
import { listBackupEvents } from './backup-events.ts'
import { listBranchEvents } from './branch-events.ts'
import { listDestinationEvents } from './destination-events.ts'
import { type Attributes, listChanged, NO_FACTS, NO_LABELS, type SwarmEvent } from './event.ts'
import { toLoginEvent } from './login-events.ts'
import { listRunEvents } from './run-events.ts'
import { listSettingsEvents } from './settings-events.ts'
import { type CompactTaskEvent, TaskEventBuilder } from './task-events.ts'
import { listVolumeEvents } from './volume-events.ts'

/** An object before and after a change, and the kind of change: create, update or remove. */
type Step<T> = {
  readonly kind: SwarmEvent['action']
  readonly id: string
  readonly before: T | undefined
  readonly after: T | undefined
}

type HasSpec = {
  readonly id: string
  readonly spec: { readonly annotations: Annotations | undefined } | undefined
}

type EventDescriptor<T> = {
  readonly type: SwarmEvent['type']
  readonly name: (object: T) => string
  /**
   * Returns the object's tracked attributes. When one changes, the event reports its old and new
   * values. An empty string means that the attribute is not set.
   */
  readonly facts: (object: T) => Attributes
}

const SERVICES: EventDescriptor<Service> = {
  type: 'service',
  name: nameOf,
  facts: (service) => {
    const { spec, updateStatus, autoscaling } = service
    const followed = findFollowed(service)
    return {
      image: spec?.task?.container?.image ?? '',
      replicas: spec?.mode?.kind === 'replicated' ? String(getReplicas(service)) : '',
      updatestate: updateStatus?.state.replaceAll('-', '_') ?? '',
      canary: getCanaryStage(service),
      follow: followed === undefined ? '' : getTagStatus(followed).state,
      schedule:
        getScheduleStatus(service).pause === 'none' ? (spec?.schedule?.cron ?? '') : 'paused',
      autoscale: autoscaling?.trouble === undefined ? '' : describeTrouble(autoscaling.trouble),
    }
  },
}

const NODES: EventDescriptor<Node> = {
  type: 'node',
  name: (node) => nameOf(node) || (node.description?.hostname ?? ''),
  facts: ({ spec, status }) => ({
    role: spec?.role ?? 'worker',
    availability: spec?.availability ?? 'active',
    state: status?.state ?? 'unknown',
  }),
}

const SECRETS: EventDescriptor<Secret> = { type: 'secret', name: nameOf, facts: () => ({}) }
const CONFIGS: EventDescriptor<Config> = { ...SECRETS, type: 'config' }
const NETWORKS: EventDescriptor<Network> = { type: 'network', name: nameOf, facts: () => ({}) }

export class EventTranslator {
  readonly #tasks = new TaskEventBuilder()
  /**
   * The ID of the newest version of each secret and config, keyed by type and name. Each version is
   * a separate object with its own ID, but all versions share one name.
   */
  #newest = new Map<string, string>()

  /** The hostname of each node, by its ID. */
  #hostnames = new Map<string, string>()
  readonly #nameOf = (nodeId: string): string => this.#hostnames.get(nodeId) ?? nodeId

  /** Sets the baseline state for detecting later changes. Emits no events. */
  reset(view: View): void {
    this.#hostnames = new Map([...view.nodes.list()].map((node) => [node.id, nameOfNode(node)]))
    this.#newest = new Map()
    for (const secret of view.secrets.list())
      if (isNewest(view, 'secret', secret)) this.#newest.set(keyOf('secret', secret), secret.id)
    for (const config of view.configs.list())
      if (isNewest(view, 'config', config)) this.#newest.set(keyOf('config', config), config.id)
  }

  /**
   * Returns the events for a change, or none if the change does not matter to users. Task events
   * are returned in a compact form, and are expanded only when a client reads them.
   */
  toEvents(event: StoreEvent): readonly (SwarmEvent | CompactTaskEvent)[] {
    if (event.table === 'branches') return listBranchEvents(event.before, event.after)
    if (event.table === 'stackSettings') return listSettingsEvents(event.before, event.after)
    if (event.table === 'volumes') return listVolumeEvents(event.before, event.after, this.#nameOf)
    if (event.table === 'destinations') return listDestinationEvents(event.before, event.after)
    if (event.table === 'clusters') return listBackupEvents(event.before, event.after, this.#nameOf)
    const news = this.#toEvent(event)
    const events = news === undefined ? [] : [news]
    if (event.table !== 'services') return events
    return [...events, ...listRunEvents(event.before, event.after)]
  }

  #toEvent(
    event: StoreEvent<
      Exclude<TableName, 'branches' | 'volumes' | 'clusters' | 'destinations' | 'stackSettings'>
    >,
  ): SwarmEvent | CompactTaskEvent | undefined {
    switch (event.table) {
      case 'services':
        return toServiceEvent(event)
      case 'nodes':
        if (event.after === undefined) this.#hostnames.delete(event.id)
        else this.#hostnames.set(event.id, nameOfNode(event.after))
        return toEvent(NODES, event)
      case 'secrets':
        return this.#toVersionEvent(SECRETS, event)
      case 'configs':
        return this.#toVersionEvent(CONFIGS, event)
      case 'networks':
        return toEvent(NETWORKS, event)
      case 'tasks':
        return this.#tasks.note(event.kind, event.before, event.after)
      case 'logins':
        return toLoginEvent(event)
      case 'tokens':
      case 'roles':
      case 'apiCas':
      case 'reports':
      case 'routings':
      case 'certificates':
      // A change to a stack emits no event. The changes to its services emit their own events.
      case 'stacks':
        return undefined
      default:
        return event satisfies never
    }
  }

  /**
   * Returns the event for a change to a secret or config. Creating a new version is reported as an
   * update. Removing an old version emits no event.
   */
  #toVersionEvent<T extends Secret | Config>(
    telling: EventDescriptor<T>,
    step: Step<T>,
  ): SwarmEvent | undefined {
    const key = keyOf(telling.type, step.after ?? step.before)
    const before = keyOf(telling.type, step.before)
    // `#newest` maps each name to an ID. If this ID now has a different name, drop the old name's
    // entry.
    if (before !== key && this.#newest.get(before) === step.id) this.#newest.delete(before)
    const newest = this.#newest.get(key)
    if (step.after !== undefined) this.#newest.set(key, step.id)
    else if (newest === step.id) this.#newest.delete(key)
    else return undefined
    const event = toEvent(telling, step)
    if (step.kind !== 'create' || newest === undefined) return event
    const attributes = { ...event?.attributes, 'id.old': newest, 'id.new': step.id }
    return event && { ...event, action: 'update', attributes }
  }
}

/** An event about a decision of autoscaling has the decision's figures. */
function toServiceEvent(step: Step<Service>): SwarmEvent | undefined {
  const event = toEvent(SERVICES, step)
  const [was, is] = [step.before, step.after].map((service) => service?.autoscaling?.decisions[0])
  if (event === undefined || is === undefined || isEqual(was, is)) return event
  return { ...event, attributes: { ...event.attributes, reason: describeDecision(is) } }
}

function toEvent<T extends HasSpec>(
  { type, name, facts }: EventDescriptor<T>,
  { kind: action, id, before: was, after: is }: Step<T>,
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

function keyOf(type: SwarmEvent['type'], object: HasSpec | undefined): string {
  return `${type}/${nameKey(object === undefined ? '' : nameOf(object))}`
}
