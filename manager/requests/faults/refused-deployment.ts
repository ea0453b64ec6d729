/**
 * Lets a deployment go on after a refusal, so that one error lists all of its faults (`stacks.ts`).
 * A refused service gets a stand-in, which the later checks of routes, grants and quotas can see.
 * Nothing of such a deployment is stored.
 */

import {
  listRefusals,
  RefusalList,
  Refusals,
  runOrRefuse,
} from '../../../lib/compose/faults/refusal-list.ts'
import { isLinkless } from '../../../lib/docker/network-options.ts'
import { messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import { emptyService, type Service } from '../../../proto/gen/objects.ts'
import {
  encodeServiceSpec,
  type FileReference,
  type NetworkAttachment,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import type { FileKind } from '../../../rules/file-target.ts'
import { listTakenPorts } from '../../model/claims/ports.ts'
import { HOST_NETWORK } from '../../model/networks.ts'
import { listVersions } from '../../model/references.ts'
import { type Change, changedId } from '../../store/change.ts'
import type { HandlerContext } from '../../store/handler.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { checkServiceSpec, SERVICE_SPEC_BYTES_MAX } from '../validate.ts'
import { refuseTakenPort, resolveAttachment } from '../validate-networks.ts'
import { withoutUnmounted } from '../validate-volumes.ts'

/** Also has the changes of the refused deployment, so that the caller's rights can be checked. */
export class RefusedDeployment extends RefusalList {
  readonly changes: readonly Change[]
  /** The services whose ports or routes are refused. */
  readonly refusedIds: ReadonlySet<string>

  constructor(error: SwarmError, changes: readonly Change[], refusedIds: ReadonlySet<string>) {
    super(error, listRefusals(error), error.message)
    this.changes = changes
    this.refusedIds = refusedIds
  }
}

type RefusedService = {
  readonly known: Service | undefined
  readonly spec: ServiceSpec
  readonly error: SwarmError
}

export class DeploymentFaults {
  readonly refusals: Refusals = new Refusals()
  /** The stack's own objects that are refused. Their users are not at fault. */
  readonly #lost = new Set<string>()
  /** The refusal of such an object. Clients know its words from when it is the only one. */
  #objectError: SwarmError | undefined
  readonly #refusedIds = new Set<string>()
  /** The services with a refusal that a check of rights might only repeat. */
  readonly #uncheckedIds = new Set<string>()

  /** Returns the result of `deploy` in a list, which is empty if the object is refused. */
  attemptObject<T>(kind: FileKind | 'network', name: string, deploy: () => T): readonly T[] {
    try {
      return [deploy()]
    } catch (error) {
      const isNamed = messageOf(error).includes(name)
      this.refusals.add(error, isNamed ? undefined : `${kind} ${name}`)
      this.#lost.add(`${kind} ${nameKey(name)}`)
      if (error instanceof SwarmError) this.#objectError = error
      return []
    }
  }

  attemptRoutes({ id }: Service, check: () => void): void {
    try {
      check()
    } catch (error) {
      this.refusals.add(error)
      this.#refusedIds.add(id)
    }
  }

  /**
   * A service can reference a secret or config by name, without an ID. Fills in the ID of the newest
   * version for each such reference. Leaves out what is missing or refused.
   */
  withReferences(view: View, spec: ServiceSpec): ServiceSpec {
    const { task } = spec
    if (task?.container === undefined) return spec
    const complete = (kind: FileKind, references: readonly FileReference[]) =>
      references.flatMap((reference) => {
        const { id, name } = reference
        if (this.#isLost(kind, name)) return []
        if (id !== '') return [reference]
        const newest = listVersions(view, kind, name).at(-1)
        if (newest === undefined) this.refusals.add(refusal(`${kind} not found: ${name}`))
        return newest === undefined ? [] : [{ ...reference, id: newest.id }]
      })
    const secrets = complete('secret', task.container.secrets)
    const configs = complete('config', task.container.configs)
    const networks = task.networks.filter(({ target }) => !this.#isLost('network', target))
    return {
      ...spec,
      task: { ...task, networks, container: { ...task.container, secrets, configs } },
    }
  }

  /** Lists all faults of a service whose first one is `error`, and returns its stand-in. */
  refuseService(
    view: View,
    { known, spec, error }: RefusedService,
    context: HandlerContext,
  ): readonly Change[] {
    const id = known?.id ?? newId(context.random)
    const subject = `service ${spec.annotations?.name}`
    this.refusals.add(error, subject)
    // Only the limit of its size bounds the work that a spec causes in the later checks.
    if (encodeServiceSpec(spec).length > SERVICE_SPEC_BYTES_MAX) return []
    const own = new Refusals()
    own.attempt(() =>
      checkServiceSpec(known?.spec ? withoutUnmounted(known.spec, spec) : spec, runOrRefuse),
    )
    const ports = new Set(spec.endpoint?.ports)
    for (const taken of listTakenPorts(view, spec.endpoint, id)) {
      if (ports.delete(taken.port)) own.add(refuseTakenPort(taken))
      this.#refusedIds.add(id)
    }
    const resolve = (each: NetworkAttachment): NetworkAttachment | undefined =>
      each.target === HOST_NETWORK || isLinkless(each.target)
        ? each
        : own.attempt(() => resolveAttachment(view, each))
    const networks = (spec.task?.networks ?? []).flatMap((each) => resolve(each) ?? [])
    const found = own.toError()
    const all = found === undefined ? [] : listRefusals(found)
    if (!all.some(({ message }) => message === error.message)) this.#uncheckedIds.add(id)
    for (const each of all) this.refusals.add(each, subject)
    const endpoint = spec.endpoint && { ...spec.endpoint, ports: [...ports] }
    const standIn = { ...spec, endpoint, task: spec.task && { ...spec.task, networks } }
    const object = { ...(known ?? emptyService), id, spec: standIn }
    return [{ kind: known === undefined ? 'create' : 'update', table: 'services', object }]
  }

  /** Throws if anything was refused. `changes` are those of the whole deployment. */
  throwAny(changes: readonly Change[]): void {
    const error = this.refusals.toError()
    if (error === undefined) return
    const shown = listRefusals(error).length === 1 ? (this.#objectError ?? error) : error
    const checked = changes.filter((change) => !this.#uncheckedIds.has(changedId(change)))
    throw new RefusedDeployment(shown, checked, this.#refusedIds)
  }

  #isLost(kind: FileKind | 'network', name: string): boolean {
    return this.#lost.has(`${kind} ${nameKey(name)}`)
  }
}
