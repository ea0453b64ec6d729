/**
 * The table of claims says who owns a host name, a path, a port, a name, an image, a secret of backups or a
 * stored input (docs/access.md). It is derived from the stored objects, so it cannot fall behind
 * them. Most parts read the store's indexes (`store/claim-keys.ts`). Hosts and uses are built when a
 * check first reads them, and again after a change. The other files of this folder derive the parts.
 *
 * The guards and the previews read it, and so do those who use these things: routers get only its
 * routes, mirrors only its ports, backups only its secrets, and deployments only its variables. A
 * feature without a claim does not work.
 */
import type { ImageReference } from '../../../lib/docker/image-reference.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { RouteLogin } from '../../../proto/gen/routes.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { type Claim, listRouteClaims } from '../routes/claims.ts'
import { type CookieClaim, listCookieClaims } from './cookie-domains.ts'
import { type HostClaims, newFormerHostClaims, newHostClaims } from './hosts.ts'
import { type ImageClaim, listImageClaims } from './images.ts'
import { type InputClaim, listInputClaims, readVariables, type Variables } from './inputs.ts'
import { listLoginClaims } from './logins.ts'
import { listMirrorPorts, newPortClaims, type PortClaim } from './ports.ts'
import { newPrefixClaims, type PrefixClaim } from './prefixes.ts'
import { findSecretClaim, type SecretClaim } from './secrets.ts'
import { newUseClaims, type UseClaims } from './uses.ts'
import { newVolumeClaims, type VolumeClaim } from './volumes.ts'

/** A function that a part returns is for one check. It does not follow later changes. */
export const CLAIMS: {
  readonly routes: (view: View, services?: Iterable<Service>) => readonly Claim[]
  readonly hosts: (view: View) => HostClaims
  readonly formerHosts: (view: View) => HostClaims
  readonly logins: (view: View) => readonly RouteLogin[]
  readonly cookieDomains: (view: View) => readonly CookieClaim[]
  readonly images: (view: View, reference: ImageReference) => readonly ImageClaim[]
  readonly ports: (view: View) => (port: PortConfig) => readonly PortClaim[]
  readonly mirrorPorts: (view: View) => readonly number[]
  readonly prefixes: (view: View) => (name: string, longerThan?: number) => readonly PrefixClaim[]
  readonly volumes: (view: View) => (name: string) => readonly VolumeClaim[]
  readonly uses: (view: View) => UseClaims
  readonly secrets: (view: View, name: string) => SecretClaim | undefined
  readonly variables: (view: View, stack: string) => Variables
  readonly inputs: (view: View, request: StackDeploy) => readonly InputClaim[]
} = {
  routes: listRouteClaims,
  hosts: newDerived(['services', 'routings', 'certificates', 'stackSettings'], newHostClaims),
  formerHosts: newDerived(['services', 'routings', 'stacks'], newFormerHostClaims),
  logins: newDerived(['services', 'routings', 'stacks', 'stackSettings'], listLoginClaims),
  cookieDomains: newDerived(['services', 'routings', 'tokens'], listCookieClaims),
  images: listImageClaims,
  ports: newPortClaims,
  mirrorPorts: listMirrorPorts,
  prefixes: newPrefixClaims,
  volumes: newVolumeClaims,
  uses: newDerived(['services', 'networks'], newUseClaims),
  secrets: findSecretClaim,
  variables: readVariables,
  inputs: listInputClaims,
}
