/** Describes what a node's certificate says about the node. */
import type { NodeRole } from '../../proto/gen/types.ts'

/**
 * The contents of a node's certificate. As in Docker Swarm, the certificate's subject contains the
 * node id as CN, the role as OU and the cluster id as O.
 */
export type CertificateClaims = {
  readonly nodeId: string
  readonly role: NodeRole
  readonly clusterId: string
  /** The start of the certificate's validity period, in wall-clock milliseconds. */
  readonly notBeforeMs: number
  readonly notAfterMs: number
}
