/**
 * Converts node, secret, config and swarm specs to and from Docker's JSON. Also parses requests to
 * create or join a swarm.
 *
 * Some Docker settings are not configurable in tsswarm. Replies show them with the fixed values
 * that Docker clients expect. Clients send these settings back in every update, so they are
 * accepted in requests as long as the values are unchanged.
 */

import { CLUSTER_NAME, defaultClusterSpec } from '../../manager/ca/ca.ts'
import {
  type ClusterSpec,
  type ConfigSpec,
  type ExternalCa,
  emptyAnnotations,
  emptyClusterSpec,
  emptyConfigSpec,
  emptyExternalCa,
  emptyNodeSpec,
  emptySecretSpec,
  type NodeSpec,
  type SecretSpec,
} from '../../proto/gen/specs.ts'
import type { Availability } from '../../proto/gen/types.ts'
import type { InitRequest, JoinRequest } from '../backend.ts'
import { logDriver } from './log-driver.ts'
import { annotationFields } from './service-spec.ts'
import {
  bytes,
  choice,
  count,
  count32,
  count64,
  counter,
  durationMs,
  either,
  type Field,
  type Fields,
  fieldsOf,
  findMember,
  fixed,
  flag,
  group,
  ignored,
  integer,
  list,
  maybe,
  OWN,
  object,
  type Shape,
  since,
  text,
  unlessBlank,
  unsupported,
} from './shape.ts'

const AVAILABILITIES = ['active', 'pause', 'drain'] as const

const ofNode = fieldsOf<NodeSpec>()
export const nodeSpec: Shape<NodeSpec> = object<NodeSpec>(
  { ...emptyNodeSpec, annotations: emptyAnnotations },
  {
    ...annotationFields<NodeSpec>(),
    Role: ofNode.always('role', choice(['worker', 'manager'])),
    Availability: ofNode.always('availability', choice(AVAILABILITIES)),
    // `DrainDeadline` is a tsswarm extension that Docker clients do not send.
    DrainDeadline: since(OWN, ofNode.some('drainDeadlineMs', maybe(durationMs))),
  },
  { required: ['Role', 'Availability'] },
)

/**
 * Describes the field `Templating` of secrets and configs. The value `{Name: "golang"}` means that
 * the data contains placeholders, which each node fills in. Docker has no other kind of template.
 */
function templating<T extends { readonly template: boolean }>(): Field<T> {
  const { some } = fieldsOf<T>()
  return unlessBlank(
    group({ Name: some('template', either('', 'golang', [])), Options: unsupported() }),
  )
}

const ofSecret = fieldsOf<SecretSpec>()
/** The spec of a secret. Clients can send the data of a secret, but no reply ever contains it. */
export const secretSpec: Shape<SecretSpec> = object<SecretSpec>(
  { ...emptySecretSpec, annotations: emptyAnnotations },
  {
    ...annotationFields<SecretSpec>(),
    Data: { read: ofSecret.some('data', bytes).read, write: () => undefined },
    Driver: unsupported(),
    Templating: templating<SecretSpec>(),
  },
)

const ofConfig = fieldsOf<ConfigSpec>()
export const configSpec: Shape<ConfigSpec> = object<ConfigSpec>(
  { ...emptyConfigSpec, annotations: emptyAnnotations },
  {
    ...annotationFields<ConfigSpec>(),
    Data: ofConfig.some('data', bytes),
    Templating: templating<ConfigSpec>(),
  },
)

const ofExternalCa = fieldsOf<ExternalCa>()
const externalCa: Shape<ExternalCa> = object<ExternalCa>(
  emptyExternalCa,
  {
    Protocol: fixed('cfssl'),
    URL: ofExternalCa.always('url', text),
    Options: unsupported(),
    CACert: ofExternalCa.some('rootPem', text),
  },
  { required: ['URL'] },
)

const ofCluster = fieldsOf<ClusterSpec>()
const clusterFields = {
  ...annotationFields<ClusterSpec>(),
  Orchestration: group<ClusterSpec>(
    { TaskHistoryRetentionLimit: ofCluster.always('taskHistoryLimit', integer) },
    { isAlways: true },
  ),
  Raft: group<ClusterSpec>(
    {
      SnapshotInterval: unlessBlank(ofCluster.some('snapshotIntervalEntries', count64)),
      KeepOldSnapshots: ofCluster.always('keepOldSnapshots', count),
      LogEntriesForSlowFollowers: unlessBlank(
        ofCluster.some('logEntriesForSlowFollowers', count64),
      ),
      // Raft's timeouts are not configurable. Replies always report Docker's values.
      ElectionTick: fixed(10),
      HeartbeatTick: fixed(1),
    },
    { isAlways: true },
  ),
  Dispatcher: group<ClusterSpec>(
    { HeartbeatPeriod: unlessBlank(ofCluster.always('heartbeatPeriodMs', durationMs)) },
    { isAlways: true },
  ),
  CAConfig: group<ClusterSpec>(
    {
      NodeCertExpiry: unlessBlank(ofCluster.always('nodeCertExpiryMs', durationMs)),
      ExternalCAs: ofCluster.some('externalCas', list(externalCa)),
      // `SigningCACert` and `SigningCAKey` contain a new root certificate and its key. They must
      // not become part of the swarm's spec, which all clients can read. They are therefore skipped
      // here, and `readSigningRoot` reads them separately.
      SigningCACert: ignored(),
      SigningCAKey: ignored(),
      ForceRotate: ofCluster.some('forceRotate', counter),
    },
    { isAlways: true },
  ),
  TaskDefaults: group<ClusterSpec>(
    { LogDriver: ofCluster.some('logDriver', maybe(logDriver)) },
    { isAlways: true },
  ),
  EncryptionConfig: group<ClusterSpec>(
    { AutoLockManagers: ofCluster.always('autolockManagers', flag) },
    { isAlways: true },
  ),
  WaitForVolumes: since(OWN, ofCluster.some('waitsForVolumes', maybe(flag))),
  EncryptNetworks: since(OWN, ofCluster.some('encryptsNetworks', maybe(flag))),
}

/**
 * The JSON codec for the swarm spec in an update request. Settings can be omitted, because Docker's
 * Python SDK sends only those that the user specified. As in Docker Swarm, an omitted setting
 * becomes zero. If zero is not valid for that setting, the default is used instead.
 */
export const clusterSpec: Shape<ClusterSpec> = object<ClusterSpec>(
  {
    ...emptyClusterSpec,
    annotations: { ...emptyAnnotations, name: CLUSTER_NAME },
    heartbeatPeriodMs: defaultClusterSpec.heartbeatPeriodMs,
    nodeCertExpiryMs: defaultClusterSpec.nodeCertExpiryMs,
  },
  clusterFields,
)

/** The spec of a new swarm. Settings that are missing or zero get their default value. */
const newClusterSpec: Shape<ClusterSpec> = object(defaultClusterSpec, {
  ...clusterFields,
  Name: unlessBlank(clusterFields.Name),
})

const availability: Shape<Availability> = choice(AVAILABILITIES, { fallback: 'active' })

type Addresses = Pick<JoinRequest, 'listenAddr' | 'advertiseAddr' | 'dataPathAddr'>

function addressFields<T extends Addresses>(): Fields<T> {
  const { some } = fieldsOf<T>()
  return {
    ListenAddr: some('listenAddr', text),
    AdvertiseAddr: some('advertiseAddr', text),
    DataPathAddr: some('dataPathAddr', text),
  }
}

/**
 * The body of a request that creates a swarm. Clients can send the autolock setting either inside
 * or outside the spec.
 */
type InitBody = InitRequest & { readonly autolockManagers: boolean }

const ofInit = fieldsOf<InitBody>()
export const initBody: Shape<InitBody> = object<InitBody>(
  {
    listenAddr: '',
    advertiseAddr: '',
    dataPathAddr: '',
    availability: 'active',
    spec: defaultClusterSpec,
    addressPools: [],
    subnetSize: 0,
    dataPathPort: 0,
    forceNewCluster: false,
    autolockManagers: false,
  },
  {
    ...addressFields<InitBody>(),
    DataPathPort: ofInit.some('dataPathPort', count32),
    DefaultAddrPool: ofInit.some('addressPools', list(text)),
    SubnetSize: ofInit.some('subnetSize', count32),
    ForceNewCluster: ofInit.some('forceNewCluster', flag),
    Availability: ofInit.some('availability', availability),
    Spec: ofInit.some('spec', newClusterSpec),
    AutoLockManagers: ofInit.some('autolockManagers', flag),
  },
)

export function readInitRequest(json: unknown): InitRequest {
  const { autolockManagers, ...request } = initBody.read(json, '')
  if (!autolockManagers) return request
  return { ...request, spec: { ...request.spec, autolockManagers } }
}

const ofJoin = fieldsOf<JoinRequest>()
export const joinRequest: Shape<JoinRequest> = object<JoinRequest>(
  {
    listenAddr: '',
    advertiseAddr: '',
    dataPathAddr: '',
    remoteAddrs: [],
    joinToken: '',
    availability: 'active',
  },
  {
    ...addressFields<JoinRequest>(),
    RemoteAddrs: ofJoin.some('remoteAddrs', list(text)),
    JoinToken: ofJoin.some('joinToken', text),
    Availability: ofJoin.some('availability', availability),
  },
)

type UnlockRequest = { readonly unlockKey: string }
export const unlockRequest: Shape<UnlockRequest> = object<UnlockRequest>(
  { unlockKey: '' },
  { UnlockKey: fieldsOf<UnlockRequest>().some('unlockKey', text) },
)

type SigningRoot = { readonly certificatePem: string; readonly keyPem: string }

/**
 * Reads `CAConfig.SigningCACert` and `CAConfig.SigningCAKey` from a swarm update. These fields hold
 * a new root certificate and its key. A missing field is returned as an empty string.
 */
export function readSigningRoot(json: unknown): SigningRoot {
  const config = findMember(json, 'CAConfig')
  const read = (name: string): string =>
    text.read(findMember(config, name) ?? '', `CAConfig.${name}`)
  return { certificatePem: read('SigningCACert'), keyPem: read('SigningCAKey') }
}
