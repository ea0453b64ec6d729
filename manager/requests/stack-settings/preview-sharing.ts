/**
 * Refuses a preview that would use a volume, network or secret from outside of it, unless one of its
 * deployments has allowed that (docs/previews.md). This holds for the writes of every client.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isLinkless } from '../../../lib/docker/network-options.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Random } from '../../../lib/random.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { listReferences } from '../../model/references.ts'
import { findPreview, hasPreview, listServiceMounts } from '../../model/stack-settings/previews.ts'
import { putSettings, readSettings } from '../../model/stack-settings/settings.ts'
import { listStackServices } from '../../model/stacks.ts'
import { findDeclaration } from '../../model/volumes/homes.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'

/** Returns the changes for `--allow-shared`. `view` has the services of the deployment. */
export function allowShared(
  view: View,
  { name, allowsShared }: StackDeploy,
  random: Random,
): readonly Change[] {
  if (!allowsShared) return []
  const settings = readSettings(view, name)
  if (!hasPreview(settings)) throw refusal('--allow-shared needs --expires')
  const shared = [...new Set([...settings.preview.shared, ...listUsed(view, name)])].sort()
  return putSettings(view, { ...settings, preview: { ...settings.preview, shared } }, random)
}

/** Throws if the preview uses something that it has neither had nor been allowed. */
export function checkShared(before: View, after: View, stack: string): void {
  const preview = findPreview(after, stack)
  if (preview === undefined) return
  const asked = listUsed(after, stack).filter((each) => !preview.shared.includes(each))
  if (asked.length === 0) return
  // A preview of the previous release has no list, and keeps what it has. A stack that becomes a
  // preview keeps its own volumes, whatever their names.
  const had = listStackServices(before, stack)
    .flatMap(({ spec, previousSpec }) => [spec, previousSpec])
    .flatMap((spec) => listShared(before, stack, spec))
    .filter((each) => findPreview(before, stack) !== undefined || each.startsWith('volume '))
  const added = asked.filter((each) => !had.includes(each))
  if (added.length === 0) return
  const names = [added.slice(0, -1).join(', '), added.at(-1)].filter(Boolean).join(' and ')
  throw refusal(
    `preview ${stack} would share ${names} with the rest of the swarm, and so reach what production keeps there: give the preview its own, or run "tsswarm stack deploy" with --allow-shared`,
    'failed-precondition',
  )
}

function listUsed(view: View, stack: string): readonly string[] {
  const all = listStackServices(view, stack).flatMap(({ spec }) => listShared(view, stack, spec))
  return [...new Set(all)].sort()
}

function listShared(view: View, stack: string, spec: ServiceSpec | undefined): readonly string[] {
  const service: Pick<Service, 'id' | 'spec'> = { id: 'service', spec }
  const volumes = listServiceMounts(service).flatMap((mount) => {
    if (findDeclaration(service, mount)?.external) return `external volume ${mount.source}`
    return mount.name.startsWith(`${stack}_`) ? [] : `volume ${mount.source}`
  })
  const networks = (spec?.task?.networks ?? []).flatMap(({ target }) => {
    const { name = target, labels } = view.networks.get(target)?.spec?.annotations ?? {}
    return isLinkless(target) || labels?.get(STACK_LABEL) === stack ? [] : `network ${name}`
  })
  const secrets = listReferences(spec, 'secret').flatMap(({ id, name }) =>
    view.secrets.get(id)?.spec?.annotations?.labels.get(STACK_LABEL) === stack
      ? []
      : `secret ${name}`,
  )
  return [...volumes, ...networks, ...secrets]
}
