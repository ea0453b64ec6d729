/**
 * Lists the spec fields and enum values that exist in cluster version 2. Every supported release of
 * tsswarm can read them. Newer fields are listed in `manager/model/spec-versions.ts`.
 */

/**
 * Maps each protobuf message type to its TypeScript field names, separated by spaces. Members of a
 * oneof are listed as fields of the enclosing message.
 */
export const RELEASED_FIELDS: Readonly<Record<string, string>> = {
  Annotations: 'name labels',
  NodeSpec: 'annotations role availability drainDeadlineMs',
  ServiceSpec: [
    'annotations task replicated global replicatedJob globalJob update endpoint rollback',
    'disruptionBudget',
  ].join(' '),
  DisruptionBudget: 'maxUnavailable',
  ReplicatedService: 'replicas',
  GlobalService: '',
  ReplicatedJob: 'maxConcurrent totalCompletions',
  GlobalJob: '',
  UpdateConfig: 'parallelism delayMs failureAction monitorMs maxFailureRatio order',
  EndpointSpec: 'mode ports',
  PortConfig: 'name protocol targetPort publishedPort publishMode preserveSource address interface',
  TaskSpec: 'container resources restart placement networks forceUpdate disconnect logDriver',
  LogDriver: 'name options',
  ExternalCa: 'url rootPem',
  Disconnect: 'lostAfterMs stopAfterMs keep',
  NetworkAttachment: 'target aliases addresses driverOptions',
  ContainerSpec: [
    'image labels command args hostname env dir user readOnly mounts stopSignal stopGraceMs',
    'capabilityAdd capabilityDrop registryAuth healthcheck secrets configs hosts dns groups',
    'sysctls ulimits oomScoreAdj noNewPrivileges seccompUnconfined apparmorDisabled init',
    'seccompProfile privileged devices shmSizeBytes pidHost ipcHost rootSizeBytes tty openStdin',
  ].join(' '),
  Device: 'pathOnHost pathInContainer cgroupPermissions',
  DnsConfig: 'nameservers search options',
  Ulimit: 'name soft hard',
  FileReference: 'id name target uid gid mode',
  Healthcheck: 'test intervalMs timeoutMs retries startPeriodMs startIntervalMs',
  Mount: [
    'type source target readOnly propagation volumeNoCopy tmpfsSizeBytes tmpfsMode',
    'bindNonRecursive bindCreateSource readOnlyNonRecursive readOnlyForceRecursive',
    'volumeSubpath volumeLabels volumeOptions tmpfsExec',
  ].join(' '),
  ResourceRequirements: 'limits pidsLimit reservations swapBytes memorySwappiness cpusetCpus',
  Resources: 'nanoCpus memoryBytes generic',
  GenericResource: 'kind name count',
  RestartPolicy: 'condition delayMs maxAttempts windowMs maxDelayMs',
  Placement: 'constraints maxReplicas platforms preferences strategy affinities',
  Platform: 'architecture os',
  SpreadPreference: 'label',
  ServiceAffinity: 'service isAnti',
  ClusterSpec: [
    'annotations taskHistoryLimit snapshotIntervalEntries logEntriesForSlowFollowers',
    'heartbeatPeriodMs nodeCertExpiryMs keepOldSnapshots logDriver autolockManagers forceRotate',
    'externalCas',
  ].join(' '),
}

export const RELEASED_VALUES: Readonly<Record<string, string>> = {
  NodeRole: 'worker manager',
  Availability: 'active pause drain',
  FailureAction: 'pause continue rollback',
  UpdateOrder: 'stop-first start-first',
  EndpointMode: 'vip dnsrr',
  PortProtocol: 'tcp udp sctp',
  PublishMode: 'ingress host',
  MountType: 'bind volume tmpfs',
  MountPropagation: 'rprivate private rshared shared rslave slave',
  RestartCondition: 'any on-failure none',
  PlacementStrategy: 'spread binpack',
  Keep: 'replacement original',
}
