/**
 * The table of claims says who owns a host name, a port or a secret (docs/access.md). It is derived
 * from the stored objects, so it cannot fall behind them. Each part is built when a check first
 * reads it, and again after a change. `hosts.ts`, `ports.ts` and `secrets.ts` build the parts.
 */
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { type HostClaims, newHostClaims } from './hosts.ts'
import { newPortClaims, type PortClaims } from './ports.ts'
import { newSecretClaims, type SecretClaims } from './secrets.ts'

export const CLAIMS: {
  readonly hosts: (view: View) => HostClaims
  readonly ports: (view: View) => PortClaims
  readonly secrets: (view: View) => SecretClaims
} = {
  hosts: newDerived(['services', 'routings', 'certificates', 'stackSettings'], newHostClaims),
  ports: newDerived(['nodes', 'clusters'], newPortClaims),
  secrets: newDerived(['volumes', 'clusters'], newSecretClaims),
}
