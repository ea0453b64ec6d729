/** Authorises changes to the settings of a stack. `restricted-write.ts` calls these checks. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { newRememberedLabels } from '../../../lib/docker/route-labels.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { StackRoute, StackSettingsChange } from '../../../proto/gen/stack-settings.ts'
import { type ApiCaller, checkMay } from '../../model/access/access.ts'
import { checkGrants } from '../../model/access/grants.ts'
import { checkMayKeep } from '../../model/access/previews-only.ts'
import { getCopies, toGrants } from '../../model/stack-settings/copy-marks.ts'
import { checkNamesStack } from '../../model/stack-settings/settings.ts'
import { listStackServices } from '../../model/stacks.ts'
import type { View } from '../../store/view.ts'
import { checkMentions, type Write } from '../claimed-names.ts'

export function checkSettingsRequest(
  view: View,
  caller: ApiCaller,
  { stack, body }: StackSettingsChange,
): void {
  if (body?.kind === 'envRemove') checkMay(caller, 'stack:delete')
  if (body?.kind === 'keep') checkMayKeep(view, caller, stack)
  if (body?.kind === 'expire') checkMayExpire(caller, stack)
  else if (body?.kind === 'keep') checkNamesStack(caller, stack, 'end the expiry')
  else if (body?.kind === 'password') checkNamesStack(caller, stack, 'change the password')
  else if (body?.kind !== 'routes') checkNamesStack(caller, stack, 'change the variables')
  else if (listStackServices(view, stack).length === 0)
    checkNamesStack(caller, stack, 'change the routes')
  if (body?.kind === 'keep' || body?.kind === 'password')
    checkGrants(
      caller,
      toGrants(getCopies(view).ofStack(stack)),
      `change the copies of stack ${stack}`,
    )
}

/** The leader removes a preview without a caller, so whoever asks for that needs the rights now. */
export function checkMayExpire(caller: ApiCaller, stack: string): void {
  checkNamesStack(caller, stack, 'set the expiry')
  for (const kind of ['stack', 'service', 'secret', 'config', 'network', 'data'] as const)
    checkMay(caller, `${kind}:delete`)
}

/** An administrator may make the first deployment, so a route is checked when it is stored. */
export function checkRememberedRoutes(write: Write, id: string): void {
  const [was, is] = [write.before.stackSettings.get(id), write.after.stackSettings.get(id)]
  if (is === undefined) return
  checkMentions(write, toRoutedSpec(is.stack, was?.routes ?? []), toRoutedSpec(is.stack, is.routes))
}

export function toRoutedSpec(stack: string, routes: readonly StackRoute[]): ServiceSpec {
  const texts = routes.map(({ text }) => text)
  const labels = new Map([[STACK_LABEL, stack], ...newRememberedLabels(texts)])
  return { ...emptyServiceSpec, annotations: { name: '', labels } }
}
