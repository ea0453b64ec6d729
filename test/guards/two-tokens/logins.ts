/** Finds out from the routers' own table whom they ask for logins, and judges that. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { RouteBook } from '../../../manager/dispatcher/route-book.ts'
import type { View } from '../../../manager/store/view.ts'
import { OFFERED_PATH } from './commands.ts'
import { ownerOf } from './owners.ts'
import type { Step } from './world.ts'

export function judgeLogins({ command: { actor }, before, after }: Step): readonly string[] {
  const found: string[] = []
  const previewLogin = [...after.routings.list()][0]?.spec?.previewLogin ?? ''
  const table = new RouteBook(after).find(after, 'node1')
  for (const { id, spec } of after.services.list()) {
    const name = spec?.annotations?.name
    const stack = findStack(after, id)
    const isGuarded = previewLogin !== '' && isPreview(after, stack)
    if (isGuarded && spec?.endpoint?.ports.length) found.push(`opens: ${name} publishes a port`)
    if (actor !== 'admin' && previewLogin.startsWith(`${name}:`) && !before.services.get(id))
      found.push(`answers: ${name} takes the login of previews`)
    for (const { host, scheme, logins } of table?.services.get(id)?.routes ?? []) {
      if (isGuarded && (logins[0]?.path !== OFFERED_PATH || scheme === 'tls'))
        found.push(`opens: ${host} of ${name} lacks the login of previews`)
      for (const { service, serviceId, path } of logins)
        if (
          serviceId &&
          path !== OFFERED_PATH &&
          ownerOf(findStack(after, serviceId)) !== ownerOf(stack)
        )
          found.push(`uses: ${name} has the login ${service}`)
    }
  }
  return found
}

function findStack(view: View, serviceId: string): string | undefined {
  return view.services.get(serviceId)?.spec?.annotations?.labels.get(STACK_LABEL)
}

function isPreview(view: View, stack: string | undefined): boolean {
  return [...view.stackSettings.list()].some((each) => each.stack === stack && each.preview)
}
