/**
 * Keeps visitors from the copies of production's data (docs/rehearse.md). It gives copies their
 * password or makes them public, and refuses each write that opens a way around the password.
 */
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import type { Random } from '../../../lib/random.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { hashPassword } from '../../../rules/routes/password-hash.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { getCaller } from '../../model/access/access.ts'
import { checkGrants } from '../../model/access/grants.ts'
import { isHeldBack } from '../../model/cluster-version.ts'
import { findLoginBypass } from '../../model/routes/login-bypass.ts'
import { hasOwnLogin } from '../../model/routes/logins.ts'
import { getRoutingSpec, listRoutes } from '../../model/routes/routes.ts'
import {
  getCopies,
  isPrivate,
  LOCKED,
  type Mark,
  toGrants,
} from '../../model/stack-settings/copy-marks.ts'
import { findPreview } from '../../model/stack-settings/previews.ts'
import { putSettings, readSettings } from '../../model/stack-settings/settings.ts'
import { findStackName } from '../../model/stacks.ts'
import { findVolume } from '../../model/volumes/homes.ts'
import type { Change } from '../../store/change.ts'
import type { Handled, HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'

type Access = Pick<Mark, 'passwordHash' | 'isPublic'>

export const PUBLIC: Access = { passwordHash: '', isPublic: true }

/** Returns a new password with its hash. The swarm's login of previews makes one needless. */
export function newAccess(view: View, random: Random): { access: Access; password: string } {
  if (isHeldBack(view, 'private-copies'))
    throw refusal(
      'a password for copied data needs all managers to be upgraded: finish "tsswarm upgrade" first',
      'failed-precondition',
    )
  if (getRoutingSpec(view).previewLogin !== '')
    return { access: { passwordHash: LOCKED, isPublic: false }, password: '' }
  const password = newId(random)
  const passwordHash = hashPassword(password, newId(random).slice(0, 16))
  return { access: { passwordHash, isPublic: false }, password }
}

/** Gives the copies of a stack a new password, also those that were public. */
export function renewPassword(view: View, stack: string, { random }: HandlerContext): Handled {
  if (getCopies(view).ofStack(stack).length === 0)
    throw refusal(`stack ${stack} has no copy of another stack's data`, 'not-found')
  const { access, password } = newAccess(view, random)
  return { changes: putAccess(view, stack, access, random), reply: { id: stack, password } }
}

/** Returns the changes for `--public`. `view` has the services of the deployment. */
export function makePublic(
  view: View,
  { name, isPublic }: StackDeploy,
  { identity, wallMs, random }: HandlerContext,
): readonly Change[] {
  if (!isPublic) return []
  const marks = getCopies(view).ofStack(name)
  if (marks.length === 0)
    throw refusal(`stack ${name} has no copy of another stack's data: leave out --public`)
  if (findPreview(view, name) !== undefined && getRoutingSpec(view).previewLogin !== '')
    throw refusal("the swarm's login of previews applies to all of them: leave out --public")
  if (identity !== undefined)
    checkGrants(getCaller(view, identity, wallMs), toGrants(marks), `make stack ${name} public`)
  return marks.every((mark) => mark.isPublic) ? [] : putAccess(view, name, PUBLIC, random)
}

function putAccess(view: View, stack: string, access: Access, random: Random): readonly Change[] {
  const copies = getCopies(view)
  const volumes = copies.listNames(stack).flatMap((name): readonly Change[] => {
    const volume = findVolume(view, name)
    if (volume?.previewCopy === undefined) return []
    const object = { ...volume, previewCopy: { ...volume.previewCopy, ...access } }
    return [{ kind: 'update', table: 'volumes', object }]
  })
  const settings = readSettings(view, stack)
  const { preview } = settings
  if (preview?.data === undefined) return volumes
  const data = { ...preview.data, ...access }
  return [...volumes, ...putSettings(view, { ...settings, preview: { ...preview, data } }, random)]
}

/** Throws if a write to these stacks lets visitors reach a private copy, or locks them out of a site. */
export function checkPrivateCopies(before: View, after: View, stacks: ReadonlySet<string>): void {
  const copies = getCopies(after)
  if (copies.isEmpty) return
  for (const service of after.services.list()) {
    const mark = copies.ofService(service).find(isPrivate)
    if (mark === undefined) continue
    const was = before.services.get(service.id)
    const former = was ? getCopies(before).ofService(was) : []
    if (was?.spec === service.spec && former.some(isPrivate)) continue
    const bypass = findLoginBypass(after, service)
    if (bypass === undefined && !(was && former.length === 0 && staysOpen(after, was, service)))
      continue
    // The caller may not be allowed to see a service of another stack.
    const isNamed = was?.spec !== service.spec || stacks.has(findStackName(service) ?? '')
    const subject = isNamed
      ? `service ${nameOf(service)}`
      : 'a service that shares its networks or volumes'
    const fault = bypass
      ? `${isNamed ? bypass : 'has a port or a stream route'}, where no password can be asked for: remove that, and use a route for HTTP or "tsswarm service forward"`
      : 'has a route that is open to everybody: first give that route a login'
    throw refusal(
      `${subject} would reach a copy of the data of stack ${mark.source}, but it ${fault}. If anybody may see that data, deploy the stack of the copy with --public`,
      'failed-precondition',
    )
  }
}

/** A site that runs must not get a password as the side effect of a mount or a network. */
function staysOpen(view: View, was: Service, is: Service): boolean {
  const listOpen = ({ spec }: Service): readonly string[] =>
    listRoutes(view, spec)
      .filter((route) => !hasOwnLogin(route))
      .map(getRouteKey)
  const former = new Set(listOpen(was))
  return listOpen(is).some((key) => former.has(key))
}
