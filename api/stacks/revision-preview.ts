/**
 * Turns a stored revision of a stack into the deployment of a preview with another name
 * (docs/rehearse.md). It reads only what the caller may read, and the leader checks the result like
 * any other deployment.
 */
import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { FILES_LABEL, PREVIEW_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { isRememberedLabel } from '../../lib/docker/route-labels.ts'
import { refusal } from '../../lib/errors.ts'
import { type ApiCaller, checkMay } from '../../manager/model/access/access.ts'
import { listReferences, REFERENCE_TABLES } from '../../manager/model/references.ts'
import { checkNamesStack } from '../../manager/model/stack-settings/settings.ts'
import { listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { Annotations, FileReference, ServiceSpec } from '../../proto/gen/specs.ts'
import { BUILD_LABEL } from '../../rules/stack/mapping.ts'

type Labels = ReadonlyMap<string, string>
type Annotated = { readonly annotations: Annotations | undefined }
type Objects = Pick<StackDeploy, 'networks' | 'secrets' | 'configs' | 'services'>
type Wanted = {
  readonly source: string
  readonly name: string
  readonly revision: number
  readonly copiesSecrets: boolean
}

/** These describe the source's builds and tags. The preview runs exactly the revision's images. */
const DROPPED_LABELS = [BUILD_LABEL, FILES_LABEL, FOLLOW_LABEL, PREVIEW_LABEL]

export function readRevisionObjects(view: View, caller: ApiCaller, wanted: Wanted): Objects {
  const { source, name, revision } = wanted
  // The preview gets the source's secrets, which only those who may deploy it could read.
  checkNamesStack(caller, source, 'copy the services and secrets')
  if (listStackServices(view, name).length > 0)
    throw refusal(`stack ${name} exists: give the preview another name`, 'already-exists')
  const stored = listRevisions(view, source).find((each) => each.revision === revision)
  const specs = revision
    ? (stored?.services ?? [])
    : listStackServices(view, source).flatMap(({ spec }) => spec ?? [])
  if (specs.length === 0)
    throw refusal(
      revision ? `stack ${source} has no revision ${revision}` : `no such stack: ${source}`,
      'not-found',
    )
  const renamer = new Renamer(view, wanted)
  const listOwn = (kind: 'secret' | 'config') => {
    const ids = specs.flatMap((spec) => listReferences(spec, kind)).map(({ id }) => id)
    if (ids.length > 0)
      for (const verb of ['read', 'update'] as const) checkMay(caller, `${kind}:${verb}`)
    const own = ids.flatMap((id) => renamer.toOwn(view[REFERENCE_TABLES[kind]].get(id)?.spec) ?? [])
    return [...new Map(own.map((spec) => [spec.annotations?.name, spec])).values()]
  }
  const networkIds = new Set(specs.flatMap(({ task }) => task?.networks ?? []).map((n) => n.target))
  const [secrets, configs] = [listOwn('secret'), listOwn('config')]
  if (!wanted.copiesSecrets) checkNoSecrets(source, specs)
  return {
    networks: [...networkIds].flatMap((id) => renamer.toOwn(view.networks.get(id)?.spec) ?? []),
    secrets,
    configs,
    services: specs.map((spec) => renamer.toService(spec)),
  }
}

/** Nobody can tell which variable or config holds a password, so each one counts. */
function checkNoSecrets(source: string, specs: readonly ServiceSpec[]): void {
  const names = specs.flatMap((spec) => [
    ...(spec.task?.container?.env ?? []).map((entry) => `variable ${entry.split('=', 1)[0]}`),
    ...(['secret', 'config'] as const).flatMap((kind) =>
      listReferences(spec, kind).map(({ name }) => `${kind} ${name}`),
    ),
  ])
  if (names.length > 0)
    throw refusal(
      `the preview would get ${[...new Set(names)].sort().join(', ')} of stack ${source}: deploy it from a Compose file with values of its own, or allow that with CopySecrets ("Copy the secrets" in the dashboard)`,
      'failed-precondition',
    )
}

class Renamer {
  readonly #view: View
  readonly #source: string
  readonly #name: string

  constructor(view: View, { source, name }: Wanted) {
    this.#view = view
    this.#source = source
    this.#name = name
  }

  /** Returns the preview's object in place of one of the source, and undefined for any other. */
  toOwn<T extends Annotated>(spec: T | undefined): T | undefined {
    if (spec?.annotations?.labels.get(STACK_LABEL) !== this.#source) return undefined
    const { name, labels } = spec.annotations
    return { ...spec, annotations: { name: this.#toName(name), labels: this.#toLabels(labels) } }
  }

  toService(given: ServiceSpec): ServiceSpec {
    const spec = this.toOwn(given) ?? given
    const { task } = spec
    if (task?.container === undefined) return spec
    const { container, placement } = task
    const toService = <T extends { readonly service: string }>(each: T): T => ({
      ...each,
      service: this.#toName(each.service),
    })
    const isExternal = (source: string): boolean =>
      spec.volumes.some((each) => each.source === source && each.external)
    const toVolume = (source: string): string =>
      isExternal(source) ? source : this.#toName(source)
    const mounts = container.mounts.map((mount) => ({
      ...mount,
      source: mount.type === 'volume' ? toVolume(mount.source) : mount.source,
      volumeLabels: this.#toLabels(mount.volumeLabels, [PREVIEW_LABEL]),
    }))
    const networks = task.networks.map((each) => {
      const own = this.toOwn(this.#view.networks.get(each.target)?.spec)
      return { ...each, target: own?.annotations?.name ?? each.target }
    })
    return {
      ...spec,
      dependencies: spec.dependencies.map(toService),
      volumes: spec.volumes.map((each) => ({ ...each, source: toVolume(each.source) })),
      task: {
        ...task,
        networks,
        placement: placement && { ...placement, affinities: placement.affinities.map(toService) },
        container: {
          ...container,
          mounts,
          labels: this.#toLabels(container.labels, []),
          secrets: container.secrets.map((each) => this.#toReference('secrets', each)),
          configs: container.configs.map((each) => this.#toReference('configs', each)),
        },
      },
    }
  }

  #toReference(table: 'secrets' | 'configs', reference: FileReference): FileReference {
    const name = this.toOwn(this.#view[table].get(reference.id)?.spec)?.annotations?.name
    return name === undefined ? reference : { ...reference, name, id: '' }
  }

  /** The leader renames the objects that lack the source's prefix, as it does for a Compose file. */
  #toName(name: string): string {
    return name.startsWith(`${this.#source}_`) ? this.#name + name.slice(this.#source.length) : name
  }

  #toLabels(labels: Labels, dropped: readonly string[] = DROPPED_LABELS): Labels {
    return new Map(
      [...labels]
        .filter(([key]) => !dropped.includes(key) && !isRememberedLabel(key))
        .map(([key, value]) => [key, key === STACK_LABEL ? this.#name : value]),
    )
  }
}
