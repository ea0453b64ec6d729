/**
 * Handles requests to create the cluster, change its settings, or rotate its join tokens and unlock
 * key. Also checks that the settings are within their limits. The certificate rules are in
 * `manager/ca`.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { isSwarmName, SWARM_NAME_LABEL } from '../../lib/docker/swarm-name.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import type { ClusterCreate, ClusterUpdate } from '../../proto/gen/control.ts'
import {
  type Cluster,
  emptyCluster,
  emptyNetwork,
  emptyRootCa,
  type Node,
  type RootCa,
} from '../../proto/gen/objects.ts'
import {
  type ClusterSpec,
  emptyAnnotations,
  emptyNetworkSpec,
  encodeClusterSpec,
  type NetworkSpec,
} from '../../proto/gen/specs.ts'
import { parseLogDriver } from '../../rules/log-driver.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import { CLUSTER_NAME, getCluster, NODE_CERT_EXPIRY_MIN_MS, rotateTokens } from '../ca/ca.ts'
import { HEARTBEAT_MAX_MS } from '../model/heartbeat.ts'
import { listSigners, planRotation, signingRoot } from '../model/keys/root-ca.ts'
import { newUnlockKey } from '../model/keys/unlock-key.ts'
import { getDataPathAddr, hasNetworkDriver, lacksWireGuard, nameOfNode } from '../model/node.ts'
import { formatNames } from '../model/routes/status.ts'
import { requireVersion } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { ANNOTATIONS_BYTES_MAX, checkAnnotations, checkSize } from './validate.ts'
import { checkHeartbeatPeriod } from './validate-disconnect.ts'
import { checkPools } from './validate-pools.ts'

const HEARTBEAT_MIN_MS = SECOND_MS
/**
 * The maximum number of old Raft snapshots that users can choose to keep. Snapshots take up disk
 * space on the managers.
 */
const OLD_SNAPSHOTS_MAX = 100
/**
 * The maximum number of external CAs. They are tried one after another, and each may take up to
 * five seconds to answer.
 */
const EXTERNAL_CAS_MAX = 5

/**
 * The ingress network, which makes published ports reachable on all nodes. Every new swarm gets one
 * with Docker Swarm's settings. Users can remove it and create their own.
 */
const INGRESS: NetworkSpec = {
  ...emptyNetworkSpec,
  annotations: { ...emptyAnnotations, name: 'ingress' },
  driver: 'overlay',
  ingress: true,
}

/**
 * Creates the cluster, its first node and its ingress network. This is always the first entry in a
 * cluster's log.
 */
export const handleClusterCreate: Handle<ClusterCreate> = (view, { cluster, node }, { random }) => {
  if (view.clusters.size > 0)
    throw new SwarmError('already-exists', 'this node is already part of a swarm')
  if (cluster?.spec === undefined || node === undefined)
    throw new SwarmError('invalid-argument', 'a new cluster needs its spec and its first node')
  checkClusterSpec(cluster.spec)
  checkPools(cluster)
  if (cluster.spec.encryptsNetworks) requireWireGuard([node])
  const isExposed = isPublicAddress(getDataPathAddr(node)) && hasNetworkDriver(node, 'wireguard')
  const encryptsNetworks = cluster.spec.encryptsNetworks ?? (isExposed || undefined)
  const spec = { ...cluster.spec, encryptsNetworks }
  return {
    changes: [
      { kind: 'create', table: 'clusters', object: { ...cluster, spec } },
      { kind: 'create', table: 'nodes', object: node },
      {
        kind: 'create',
        table: 'networks',
        object: { ...emptyNetwork, id: newId(random), spec: INGRESS },
      },
    ],
    reply: { id: cluster.id },
  }
}

/**
 * Stores new cluster settings. If the request rotates the join tokens, the old ones become invalid
 * immediately.
 */
export const handleClusterUpdate: Handle<ClusterUpdate> = (view, request, { random }) => {
  const cluster = getCluster(view)
  requireVersion(cluster, request.version)
  if (request.spec === undefined)
    throw new SwarmError('invalid-argument', 'the spec of the swarm is missing')
  checkClusterSpec(request.spec)
  checkHeartbeatPeriod(view, Math.min(request.spec.heartbeatPeriodMs, HEARTBEAT_MAX_MS))
  const roles = { worker: request.rotateWorkerToken, manager: request.rotateManagerToken }
  const waitsForVolumes = request.spec.waitsForVolumes ?? cluster.spec?.waitsForVolumes
  const encryptsNetworks = nextEncryption(view, cluster, request.spec)
  const object: Cluster = {
    ...cluster,
    spec: { ...request.spec, waitsForVolumes, encryptsNetworks },
    rootCa: rotateTokens(planRotation(cluster, request), roles, random),
    unlockKey: nextUnlockKey(cluster, request, random),
  }
  checkHasSigner(request.spec, object.rootCa)
  return { changes: [{ kind: 'update', table: 'clusters', object }], reply: { id: cluster.id } }
}

/** The allocator then encrypts the networks. A node that cannot follow would be cut off. */
function nextEncryption(view: View, { spec }: Cluster, wanted: ClusterSpec): boolean | undefined {
  const before = spec?.encryptsNetworks
  if (wanted.encryptsNetworks === undefined || wanted.encryptsNetworks === before) return before
  if (!wanted.encryptsNetworks) return false
  const nodes = [...view.nodes.list()]
  const away = nodes.filter(({ status }) => status?.state !== 'ready')
  refuseEncryption(away, 'these nodes are not ready', 'start or remove them')
  requireWireGuard(nodes)
  return true
}

function requireWireGuard(nodes: readonly Node[]): void {
  refuseEncryption(
    nodes.filter(lacksWireGuard),
    'these nodes have no WireGuard',
    "install wireguard-tools there, and run 'tsswarm doctor'",
  )
}

function refuseEncryption(nodes: readonly Node[], cause: string, fix: string): void {
  if (nodes.length === 0) return
  const names = formatNames(nodes.map(nameOfNode).sort())
  throw refusal(
    `the networks cannot be encrypted, because ${cause}: ${names}; ${fix}`,
    'failed-precondition',
  )
}

function nextUnlockKey(
  { unlockKey }: Cluster,
  { spec, rotateUnlockKey }: ClusterUpdate,
  random: Random,
): Uint8Array {
  if (spec?.autolockManagers !== true) {
    // If the new settings turn autolock off, the unlock key is removed. As in Docker, empty
    // settings also turn autolock off.
    if (rotateUnlockKey && unlockKey.length === 0)
      throw refusal('cannot rotate because autolock is not turned on')
    return emptyCluster.unlockKey
  }
  return rotateUnlockKey || unlockKey.length === 0 ? newUnlockKey(random) : unlockKey
}

/**
 * Validates the cluster settings. Throws SwarmError `invalid-argument` with Docker's name for the
 * invalid setting.
 */
function checkClusterSpec(spec: ClusterSpec): void {
  if (spec.annotations?.name !== CLUSTER_NAME)
    throw refusal(`Name: modification of cluster name "${CLUSTER_NAME}" is not allowed`)
  checkAnnotations(spec.annotations)
  if (spec.waitsForVolumes === false)
    throw refusal(
      "WaitForVolumes cannot be false, because a task would start without its data: for a cache, run 'tsswarm volume update NAME --per-node'",
    )
  const name = spec.annotations.labels.get(SWARM_NAME_LABEL)
  if (name !== undefined && !isSwarmName(name))
    throw refusal(
      `invalid name of the swarm ${JSON.stringify(name.slice(0, 100))}: use letters, digits, ".", "-" and "_", up to 63`,
    )
  checkSize('spec of the swarm', encodeClusterSpec(spec), ANNOTATIONS_BYTES_MAX)
  parseLogDriver(spec.logDriver, 'TaskDefaults.LogDriver')
  checkExternalCas(spec)
  const { heartbeatPeriodMs, keepOldSnapshots, nodeCertExpiryMs } = spec
  if (keepOldSnapshots > OLD_SNAPSHOTS_MAX)
    throw refusal(
      `Raft.KeepOldSnapshots: ${keepOldSnapshots} snapshots exceed the limit of ${OLD_SNAPSHOTS_MAX}`,
    )
  if (heartbeatPeriodMs < HEARTBEAT_MIN_MS)
    throw refusal(
      `Dispatcher.HeartbeatPeriod: ${heartbeatPeriodMs} ms is less than ${HEARTBEAT_MIN_MS} ms`,
    )
  if (nodeCertExpiryMs < NODE_CERT_EXPIRY_MIN_MS)
    throw refusal('CAConfig.NodeCertExpiry: minimum certificate expiry time is: 1h0m0s')
}

function checkExternalCas({ externalCas }: ClusterSpec): void {
  if (externalCas.length > EXTERNAL_CAS_MAX)
    throw refusal(
      `CAConfig.ExternalCAs: ${externalCas.length} entries exceed the limit of ${EXTERNAL_CAS_MAX}`,
    )
  for (const { url } of externalCas)
    if (!/^https:\/\/[^/\s]+(?:\/\S*)?$/.test(url))
      throw refusal(`CAConfig.ExternalCAs: "${url}" is not a URL that begins with https://`)
}

/**
 * Throws if, with these settings, neither the managers nor an external CA could sign certificates.
 * Without a signer, no node could join or renew its certificate.
 */
function checkHasSigner(spec: ClusterSpec, rootCa: RootCa = emptyRootCa): void {
  const root = signingRoot(rootCa)
  if (root.certificatePem === '' || root.keyPem !== '' || listSigners(spec, root).length > 0) return
  throw refusal(
    'CAConfig.ExternalCAs: certificates could not be signed, because the managers do not have the key of the root: keep an authority that signs with it, or rotate the root first',
  )
}
