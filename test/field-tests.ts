/**
 * Maps each field in docs/docker-api.md to the tests that cover it. `docker-api-doc.test.ts` checks
 * that no field is missing here and that the tests exist.
 */

type FieldTest = { readonly file: string; readonly test: string }

export const FIELD_TESTS: readonly (readonly [string, readonly FieldTest[]])[] = [
  [
    '`Name`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'refuses settings it does not have, by name',
      },
    ],
  ],
  [
    '`Labels`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
    ],
  ],
  [
    '`Orchestration.TaskHistoryRetentionLimit`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
      { file: 'manager/orchestrator/reaper.test.ts', test: 'a lower limit takes effect at once' },
      {
        file: 'manager/orchestrator/reaper.test.ts',
        test: 'with %i dead tasks, a history limit of %i keeps %j',
      },
      {
        file: 'manager/orchestrator/reaper.test.ts',
        test: 'the history limit is raised so that restart attempts can be counted',
      },
    ],
  ],
  [
    '`Raft.SnapshotInterval`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
      {
        file: 'manager/consensus/compaction.test.ts',
        test: 'a snapshot is requested once after the configured number of entries',
      },
    ],
  ],
  [
    '`Raft.KeepOldSnapshots`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
      {
        file: 'manager/wal/wal.test.ts',
        test: 'compact() keeps the requested number of old snapshots, and at least one',
      },
    ],
  ],
  [
    '`Raft.LogEntriesForSlowFollowers`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
      {
        file: 'manager/consensus/compaction.test.ts',
        test: 'truncation leaves entries for slow followers',
      },
    ],
  ],
  [
    '`Raft.ElectionTick`, `HeartbeatTick`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'refuses settings it does not have, by name',
      },
    ],
  ],
  [
    '`Dispatcher.HeartbeatPeriod`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
      {
        file: 'manager/dispatcher/node-status.test.ts',
        test: 'a node is down after five missed periods, and remains so until it registers',
      },
    ],
  ],
  [
    '`CAConfig.NodeCertExpiry`',
    [
      { file: 'manager/requests/swarm.test.ts', test: 'stores the spec and leaves the tokens' },
      { file: 'manager/requests/swarm.test.ts', test: 'refuses %s' },
      { file: 'manager/ca/certificate-life.test.ts', test: 'Offers' },
    ],
  ],
  [
    '`CAConfig.ForceRotate`, `SigningCACert`, `SigningCAKey`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'rotates its root CA for a new ForceRotate value or a user-supplied root',
      },
      {
        file: 'test/e2e/root-rotation.test.ts',
        test: 'all nodes get certificates of a new root, and tokens change',
      },
    ],
  ],
  [
    '`CAConfig.ExternalCAs`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'refuses settings it does not have, by name',
      },
      {
        file: 'node/io/external-ca.test.ts',
        test: 'a certificate is requested in CFSSL’s request format',
      },
      {
        file: 'test/e2e/root-rotation.test.ts',
        test: 'an external CA signs for a root whose key no manager has',
      },
    ],
  ],
  [
    '`EncryptionConfig.AutoLockManagers`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'has an unlock key while its managers are locked, and another one after a rotation',
      },
      {
        file: 'test/e2e/autolock.test.ts',
        test: 'a manager with autolock needs the key after a start',
      },
    ],
  ],
  [
    '`TaskDefaults.LogDriver`',
    [
      { file: 'cli/commands.test.ts', test: 'swarm update changes only the given settings' },
      {
        file: 'manager/model/task.test.ts',
        test: 'newTask() uses the log driver of the swarm if its service has none',
      },
      { file: 'test/e2e/containerd.test.ts', test: 'a log is limited by the options of its %s' },
    ],
  ],
  [
    '`JoinTokens`',
    [
      { file: 'api/routes.test.ts', test: 'is shown with its tokens, and updated' },
      { file: 'manager/requests/swarm.test.ts', test: 'rotates only the requested tokens' },
    ],
  ],
  [
    '`TLSInfo`, `RootRotationInProgress`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'shows the root that is trusted in the same three forms for cluster and node',
      },
    ],
  ],
  [
    '`DefaultAddrPool`, `SubnetSize`, `DataPathPort` (of init)',
    [
      {
        file: 'api/routes.test.ts',
        test: 'is initialized, joined and left by this node',
      },
      {
        file: 'api/routes.test.ts',
        test: 'refuses init and join requests with invalid settings',
      },
    ],
  ],
  [
    '`AutoLockManagers` (of init)',
    [
      {
        file: 'api/routes.test.ts',
        test: 'is initialized, joined and left by this node',
      },
    ],
  ],
  [
    '`ListenAddr`, `AdvertiseAddr`, `DataPathAddr`, `RemoteAddrs`, `JoinToken`, `Availability` (of init and join)',
    [
      {
        file: 'api/routes.test.ts',
        test: 'is initialized, joined and left by this node',
      },
      {
        file: 'api/routes.test.ts',
        test: 'refuses init and join requests with invalid settings',
      },
    ],
  ],
  [
    '`ForceNewCluster` (of init)',
    [
      {
        file: 'api/routes.test.ts',
        test: 'is reinitialized by a manager with ForceNewCluster',
      },
    ],
  ],
  [
    '`Spec.Name`, `Labels`',
    [
      { file: 'manager/requests/nodes.test.ts', test: 'stores the spec' },
      { file: 'manager/model/constraint.test.ts', test: 'the node matches %j: %s' },
    ],
  ],
  [
    '`Spec.Role`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed with their manager status, found, changed and removed',
      },
      { file: 'manager/requests/nodes.test.ts', test: 'demotes the first of %s: %s' },
    ],
  ],
  [
    '`Spec.Availability`',
    [
      {
        file: 'manager/orchestrator/drain.test.ts',
        test: 'by default, the replacement runs before the old task ends',
      },
      {
        file: 'manager/orchestrator/global.test.ts',
        test: 'a global service keeps its task on a paused node, but starts no new one',
      },
    ],
  ],
  [
    '`Spec.DrainDeadline`',
    [
      { file: 'manager/requests/nodes.test.ts', test: 'a drain %s' },
      {
        file: 'manager/orchestrator/drain.test.ts',
        test: '%s: remaining tasks stop at the drain deadline',
      },
    ],
  ],
  [
    '`Description.Hostname`, `Platform`, `Engine`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed with their manager status, found, changed and removed',
      },
      {
        file: 'manager/dispatcher/handlers.test.ts',
        test: 'a registration marks the node ready and stores its description, once',
      },
    ],
  ],
  [
    '`Description.Resources`',
    [
      {
        file: 'node/runtime.test.ts',
        test: 'resources reserved for the system are not offered to tasks',
      },
      {
        file: 'manager/model/generic-resources.test.ts',
        test: 'a number is a count, and any other value is a resource name',
      },
    ],
  ],
  [
    '`Description.TLSInfo`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'shows the root that is trusted in the same three forms for cluster and node',
      },
    ],
  ],
  [
    '`Description.CSIInfo`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed with their manager status, found, changed and removed',
      },
    ],
  ],
  [
    '`Status.State`, `Message`, `Addr`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed with their manager status, found, changed and removed',
      },
      {
        file: 'manager/dispatcher/node-status.test.ts',
        test: 'a new leader gives every node one extra heartbeat period after the election',
      },
    ],
  ],
  [
    '`ManagerStatus`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed with their manager status, found, changed and removed',
      },
    ],
  ],
  [
    '`Name`, `Labels`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'manager/requests/services.test.ts', test: 'makes up a name that is free' },
      { file: 'manager/requests/services.test.ts', test: 'refuses %s' },
    ],
  ],
  [
    '`Mode.Replicated`, `Mode.Global`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'fills in Swarm’s defaults for omitted fields',
      },
      {
        file: 'manager/orchestrator/replicated.test.ts',
        test: 'scaling up fills the lowest free slot numbers',
      },
      {
        file: 'manager/orchestrator/global.test.ts',
        test: 'a global service has one task per node, including nodes that join',
      },
    ],
  ],
  [
    '`Mode.ReplicatedJob`',
    [
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'a job with %j is stored as %j',
      },
      {
        file: 'manager/orchestrator/jobs.test.ts',
        test: 'runs up to maxConcurrent tasks at once, until totalCompletions is reached',
      },
    ],
  ],
  [
    '`Mode.GlobalJob`',
    [
      {
        file: 'manager/orchestrator/jobs.test.ts',
        test: 'runs once on each node, including one that joins later',
      },
      { file: 'manager/orchestrator/jobs.test.ts', test: 'attempts are counted for each node' },
    ],
  ],
  [
    '`JobStatus`',
    [
      {
        file: 'manager/orchestrator/jobs.test.ts',
        test: 'an update reruns it, after removing the tasks of the previous iteration',
      },
    ],
  ],
  [
    '`PreviousSpec`, `UpdateStatus`',
    [
      {
        file: 'manager/requests/services.test.ts',
        test: 'keeps the previous spec, bumps the spec version and clears the update status',
      },
      {
        file: 'manager/requests/services.test.ts',
        test: 'a rollback swaps the two specs and sets the status, and a second one swaps them back',
      },
    ],
  ],
  [
    '`ServiceStatus`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed with the state of their tasks for clients that know it',
      },
    ],
  ],
  [
    '`WaitsFor`',
    [{ file: 'cli/stack/deploy.test.ts', test: 'deploy and ps say what a service waits for' }],
  ],
  [
    '`ClosedPorts`',
    [
      {
        file: 'api/swarm/closed-ports.test.ts',
        test: 'a port that is not open on a node shows as an error on running tasks and is listed on the service',
      },
    ],
  ],
  ['`Endpoint`', [{ file: 'api/routes.test.ts', test: 'are created, found, changed and removed' }]],
  [
    '`UpdateConfig.Parallelism`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'parallelism %i starts updating %i of six slots',
      },
      {
        file: 'test/e2e/rolling-update.test.ts',
        test: 'a %s update finishes whoever leads, within its parallelism',
      },
    ],
  ],
  [
    '`UpdateConfig.Delay`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'each update worker waits for the delay independently',
      },
    ],
  ],
  [
    '`UpdateConfig.FailureAction`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'a new task that is %s pauses the update',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'failure action continue completes despite failures',
      },
      {
        file: 'manager/orchestrator/rollback.test.ts',
        test: 'a failed update rolls all slots back to the previous spec',
      },
    ],
  ],
  [
    '`UpdateConfig.Monitor`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'a new task that ends after the monitor time does not count',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'the update is complete when the last slot was watched for the monitor time',
      },
    ],
  ],
  [
    '`UpdateConfig.MaxFailureRatio`',
    [
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'failures up to the ratio are tolerated, and each task counts once',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'a ratio of a quarter leaves three quarters of the old tasks running',
      },
    ],
  ],
  [
    '`UpdateConfig.Order`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'stop-first ends the old task before it lets the new one run',
      },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'start-first lets the old task run until the new one does',
      },
    ],
  ],
  [
    '`RollbackConfig`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/orchestrator/rollback.test.ts',
        test: 'a rollback uses the rollback config',
      },
      {
        file: 'manager/orchestrator/rollback.test.ts',
        test: 'a rollback that fails is paused, and never rolled back itself',
      },
    ],
  ],
  [
    '`EndpointSpec.Mode`',
    [
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/allocator/allocator.test.ts',
        test: 'a service has one virtual address on each network, and keeps it',
      },
    ],
  ],
  [
    '`EndpointSpec.Ports`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/published-ports.test.ts',
        test: 'sctp works in both directions and in both modes',
      },
      {
        file: 'manager/requests/networks.test.ts',
        test: 'a port is published once in the swarm: %s',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler places one task per node if a port is published in host mode',
      },
    ],
  ],
  [
    '`EndpointSpec.Ports.PreserveSource`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/published-ports.test.ts',
        test: 'tasks see the caller’s address: each node forwards to its own serving tasks only',
      },
    ],
  ],
  [
    '`EndpointSpec.Ports.Address`, `Interface`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/published-ports.test.ts',
        test: 'a port for an address or interface is open only there, and follows changes',
      },
    ],
  ],
  [
    '`Networks` (of the service)',
    [{ file: 'api/shape/service-spec.test.ts', test: 'has networks %s' }],
  ],
  [
    '`Dependencies`',
    [
      {
        file: 'manager/orchestrator/start-order.test.ts',
        test: 'starts all tasks of a chain in order, and then never waits again',
      },
      {
        file: 'manager/requests/stacks.test.ts',
        test: 'restarts services after a change of a dependency that is marked with restart',
      },
    ],
  ],
  [
    '`DisruptionBudget`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/orchestrator/update.test.ts',
        test: 'a budget of two takes two slots down, %s',
      },
      {
        file: 'manager/orchestrator/drain.test.ts',
        test: 'a disruption budget stops tasks one at a time, as their successors start',
      },
      {
        file: 'manager/orchestrator/enforcer.test.ts',
        test: 'evictions stay within the disruption budget, with restart condition %s',
      },
    ],
  ],
  [
    '`TaskTemplate.Runtime`',
    [
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'accepts %s where it changes nothing',
      },
    ],
  ],
  [
    '`TaskTemplate.ForceUpdate`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/model/outdated-task.test.ts',
        test: 'changed credentials and image make a running task dirty',
      },
    ],
  ],
  [
    '`TaskTemplate.Networks`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      {
        file: 'manager/requests/networks.test.ts',
        test: 'networks are stored by their ids, however they were named',
      },
      { file: 'manager/requests/networks.test.ts', test: 'a service is refused: %s' },
    ],
  ],
  [
    '`TaskTemplate.PluginSpec`, `NetworkAttachmentSpec`',
    [{ file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' }],
  ],
  [
    '`TaskTemplate.LogDriver`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'rules/log-driver.test.ts', test: '%j has log limits %j' },
      { file: 'rules/log-driver.test.ts', test: '%j is refused' },
      { file: 'test/e2e/containerd.test.ts', test: 'a log is limited by the options of its %s' },
    ],
  ],
  [
    '`TaskTemplate.Resources.Limits`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'engine/containerd/spec/spec.test.ts', test: 'limits apply to the cgroup' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'limits of memory, processes and CPU are enforced, and an OOM kill is reported',
      },
    ],
  ],
  [
    '`TaskTemplate.Resources.Reservations`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/scheduler/oracle.test.ts',
        test: 'scheduler gives the same placements and messages as a naive implementation',
      },
    ],
  ],
  [
    '`TaskTemplate.Resources.Reservations.GenericResources`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'engine/runtime/task-container.test.ts',
        test: 'generic resources are set as variables with capital letters, after the service’s own',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler assigns free generic resources, including named ones, and releases them',
      },
    ],
  ],
  [
    '`TaskTemplate.Resources.SwapBytes`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'engine/containerd/spec/spec.test.ts',
        test: 'the swap limit includes the memory limit',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'swap is limited, and swappiness is set if the host supports it',
      },
    ],
  ],
  [
    '`TaskTemplate.Resources.MemorySwappiness`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'accepts %s where it changes nothing',
      },
      {
        file: 'engine/containerd/spec/spec.test.ts',
        test: 'swap settings that the host does not support are left out',
      },
    ],
  ],
  [
    '`TaskTemplate.Resources.CpusetCpus`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'engine/containers/host/cgroup.test.ts', test: 'findCpus with %j' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a container can share the PID and IPC namespaces of its node, and is pinned to its CPUs',
      },
    ],
  ],
  [
    '`TaskTemplate.RestartPolicy.Condition`, `MaxAttempts`, `Window`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/restart-policy.test.ts',
        test: 'decides whether to restart after %s',
      },
      {
        file: 'manager/orchestrator/restart.test.ts',
        test: 'attempts are counted for each spec version',
      },
    ],
  ],
  [
    '`TaskTemplate.RestartPolicy.Delay`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/orchestrator/restart.test.ts',
        test: 'a failed task is marked for shutdown at once, and its successor waits for the delay',
      },
    ],
  ],
  [
    '`TaskTemplate.RestartPolicy.MaxDelay`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/model/restart-delay.test.ts',
        test: 'after %i restarts in a row the delay is %i ms, fully grown: %s',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler avoids a node on which the restart delay reached its maximum',
      },
    ],
  ],
  [
    '`TaskTemplate.Disconnect`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/orchestrator/lost-tasks.test.ts',
        test: 'a running task counts as running until it is lost, even across a leader change',
      },
      {
        file: 'manager/orchestrator/lost-tasks.test.ts',
        test: 'the successor of a fenced task waits until its agent has surely stopped it',
      },
      {
        file: 'manager/orchestrator/returning-tasks.test.ts',
        test: 'the original regains its slot 5 s after its node returns, even across a leader change',
      },
    ],
  ],
  [
    '`TaskTemplate.Placement.Constraints`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/model/constraint.test.ts', test: 'parseConstraint() reads %j' },
      { file: 'manager/model/constraint.test.ts', test: 'the node matches %j: %s' },
    ],
  ],
  [
    '`TaskTemplate.Placement.Preferences`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler spreads over labels, level by level, then over nodes',
      },
    ],
  ],
  [
    '`TaskTemplate.Placement.MaxReplicas`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler respects max replicas per node',
      },
    ],
  ],
  [
    '`TaskTemplate.Placement.Platforms`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler treats x86_64 and amd64 as one platform',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler treats all 32-bit ARM variants as one platform, and an empty field as a wildcard',
      },
    ],
  ],
  [
    '`TaskTemplate.Placement.Strategy`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler with strategy binpack fills the node with the most reservations',
      },
    ],
  ],
  [
    '`TaskTemplate.Placement.Affinities`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'only on nodes that run the service named in the affinity',
      },
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'never beside an anti-affine service, whichever of the two declares the rule',
      },
    ],
  ],
  [
    '`TaskTemplate.Placement.Rebalance`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'manager/orchestrator/rebalance.test.ts',
        test: 'tasks move back one at a time, and each starts before the old one ends',
      },
    ],
  ],
  [
    '`ContainerSpec.Image`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
    ],
  ],
  [
    '`ContainerSpec.Command`, `Args`, `Env`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'rules/task-template.test.ts', test: '%s' },
      { file: 'engine/containerd/spec/spec.test.ts', test: 'the arguments of %j' },
      {
        file: 'engine/containerd/spec/spec.test.ts',
        test: 'variables come from Docker’s defaults, the image and the service, and can be removed',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'templates are expanded with values of the task and its node',
      },
    ],
  ],
  [
    '`ContainerSpec.Dir`, `Hostname`, `Labels`, `ReadOnly`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'rules/task-template.test.ts', test: 'the host name and mounts have templates too' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'additional groups are found in the image, and a missing working directory is created',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'ctr lists the task’s own id in namespace tsswarm, with Swarm’s labels',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'capabilities are added and dropped, and a read-only root cannot be changed',
      },
    ],
  ],
  [
    '`ContainerSpec.User`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'engine/containerd/spec/user.test.ts', test: 'resolveUser of "%s"' },
      { file: 'test/e2e/containerd.test.ts', test: 'user %s' },
    ],
  ],
  [
    '`ContainerSpec.StopSignal`, `StopGracePeriod`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'rules/signal.test.ts', test: 'findSignal of "%s"' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'stop sends the image’s signal, and SIGKILL after the grace period',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a service’s stop signal takes precedence over the image’s',
      },
    ],
  ],
  [
    '`ContainerSpec.CapabilityAdd`, `CapabilityDrop`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'engine/containerd/spec/capabilities.test.ts',
        test: 'listCapabilities of %j',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'capabilities are added and dropped, and a read-only root cannot be changed',
      },
    ],
  ],
  [
    '`ContainerSpec.Mounts`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'engine/containerd/spec/mounts.test.ts', test: 'newOciMount of %j' },
      { file: 'test/e2e/volumes.test.ts', test: 'a task is rejected if its bind has no source' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'binds and tmpfs are mounted with their options',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a new named volume is a copy of the image’s folder, and outlives its containers',
      },
    ],
  ],
  [
    '`ContainerSpec.Mounts`: `Propagation`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'engine/volumes/mount-table.test.ts',
        test: 'findMountOf %s is line %i',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a bind propagates later mounts as requested, if the host supports it',
      },
    ],
  ],
  [
    '`ContainerSpec.Mounts`: `NonRecursive`, `CreateMountpoint`, `ReadOnlyNonRecursive`, `ReadOnlyForceRecursive`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a bind includes submounts, can make them read-only, and can create its source',
      },
    ],
  ],
  [
    '`ContainerSpec.Mounts`: `Subpath`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'engine/volumes/open-within.test.ts', test: '%s is refused as %s' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a subpath of a volume is mounted alone, and links do not lead out of the volume',
      },
    ],
  ],
  [
    '`ContainerSpec.Mounts`: `Labels`, `DriverConfig`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'rules/volume-options.test.ts', test: 'options %j are refused' },
      { file: 'rules/task-template.test.ts', test: 'the host name and mounts have templates too' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a volume’s device stays mounted until its last container exits',
      },
    ],
  ],
  [
    '`ContainerSpec.Mounts`: `Options` (of tmpfs)',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
    ],
  ],
  [
    '`ContainerSpec.Mounts`: types `npipe`, `cluster`, `image`; `ImageOptions`, `ClusterOptions`',
    [{ file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' }],
  ],
  [
    '`ContainerSpec.Healthcheck`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate.test.ts', test: 'accepts %s' },
      { file: 'manager/requests/validate.test.ts', test: 'refuses %s' },
      { file: 'engine/runtime/health.test.ts', test: 'health status when %s' },
      {
        file: 'agent/task.test.ts',
        test: 'a task with a health check is starting until its first success',
      },
      {
        file: 'test/e2e/health.test.ts',
        test: 'a task that becomes unhealthy is stopped, failed and replaced',
      },
    ],
  ],
  [
    '`ContainerSpec.Init`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'accepts %s where it changes nothing',
      },
      {
        file: 'engine/containers/host/init-program.test.ts',
        test: 'finds the first statically linked program',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'an init forwards signals and reaps orphans',
      },
    ],
  ],
  [
    '`ContainerSpec.Isolation`',
    [
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'accepts %s where it changes nothing',
      },
    ],
  ],
  [
    '`ContainerSpec.Secrets`, `Configs`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate-references.test.ts', test: 'refuses %s' },
      {
        file: 'manager/requests/validate-references.test.ts',
        test: 'a service may refer to existing objects by id and name',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'secrets and configs are files in memory until the container ends',
      },
    ],
  ],
  [
    '`ContainerSpec.Hosts`, `DNSConfig`, `Groups`, `OomScoreAdj`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate-container.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a container gets the hosts, DNS, groups, sysctls, limits and OOM score of its service',
      },
    ],
  ],
  [
    '`ContainerSpec.Sysctls`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate-container.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a container gets the hosts, DNS, groups, sysctls, limits and OOM score of its service',
      },
    ],
  ],
  [
    '`ContainerSpec.Ulimits`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate-container.test.ts', test: 'refuses %s' },
      {
        file: 'engine/containerd/spec/rlimits.test.ts',
        test: 'a service gets its limits, or an error that names the host’s maximum',
      },
    ],
  ],
  [
    '`ContainerSpec.Privileges`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      {
        file: 'engine/containerd/spec/spec.test.ts',
        test: 'a service’s privileges, limits, sysctls and OOM score are applied',
      },
      {
        file: 'engine/containers/host/apparmor.test.ts',
        test: 'loadAppArmor passes the profile to the parser',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'containers are confined by AppArmor if the node has it, unless the service disables it',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a container gets the hosts, DNS, groups, sysctls, limits and OOM score of its service',
      },
    ],
  ],
  [
    '`ContainerSpec.Privileges.Seccomp.Profile`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'rules/seccomp-profile.test.ts', test: '%j is refused' },
      {
        file: 'engine/containerd/spec/seccomp.test.ts',
        test: 'the rule %j in a custom profile applies: %s',
      },
      { file: 'test/e2e/containerd.test.ts', test: 'a service’s own seccomp profile is enforced' },
    ],
  ],
  [
    '`ContainerSpec.Privileged`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'manager/requests/validate-host-access.test.ts', test: 'refuses %s' },
      {
        file: 'engine/containerd/spec/spec.test.ts',
        test: 'a privileged container gets all privileges',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a privileged container has all capabilities and devices of its node',
      },
    ],
  ],
  [
    '`ContainerSpec.Devices`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate-host-access.test.ts', test: 'refuses %s' },
      { file: 'engine/containers/host/cdi.test.ts', test: 'a device that needs %j is refused' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'devices are added by path and by CDI name with their edits',
      },
    ],
  ],
  [
    '`ContainerSpec.ShmSize`, `PidMode`, `IpcMode`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate-host-access.test.ts', test: 'refuses %s' },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a container can share the PID and IPC namespaces of its node, and is pinned to its CPUs',
      },
    ],
  ],
  [
    '`ContainerSpec.StorageOpt`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/shape/service-spec.test.ts', test: 'refuses as %s: %j' },
      { file: 'manager/requests/validate-host-access.test.ts', test: 'refuses %s' },
      {
        file: 'engine/containerd/size-limited-roots.test.ts',
        test: 'a host %s refuses a size-limited root filesystem, and cleans up',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'the root filesystem size limit is enforced, and its backing file is removed',
      },
    ],
  ],
  [
    '`ContainerSpec.TTY`, `OpenStdin`',
    [
      {
        file: 'api/shape/service-spec.test.ts',
        test: 'reads back what it wrote, through the stored bytes too',
      },
      { file: 'api/streams.test.ts', test: 'of terminals are sent unframed' },
      {
        file: 'engine/containerd/spec/spec.test.ts',
        test: 'a terminal is created, and TERM is set',
      },
      {
        file: 'test/e2e/exec.test.ts',
        test: 'attach connects to the first process, which continues after a detach',
      },
    ],
  ],
  [
    '`ID`, `Name`, `Labels`, `Spec`, `ServiceID`, `Slot`, `NodeID`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed, and found by ID, ID prefix or full name',
      },
      {
        file: 'manager/model/task.test.ts',
        test: 'newTask() copies the service’s current spec',
      },
    ],
  ],
  [
    '`Status`: `State`, `Message`, `Err`, `Timestamp`, `ContainerStatus`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed, and found by ID, ID prefix or full name',
      },
      {
        file: 'agent/task.test.ts',
        test: 'a task goes from accepted to complete with Swarm’s status messages',
      },
      {
        file: 'manager/model/task.test.ts',
        test: 'withStatus() stores the times of the first run and the end, and refuses to go back',
      },
    ],
  ],
  [
    '`Status.PortStatus`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed, and found by ID, ID prefix or full name',
      },
      {
        file: 'manager/dispatcher/handlers.test.ts',
        test: 'a delayed status with the same state does not remove the container’s data',
      },
    ],
  ],
  [
    '`DesiredState`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed, and found by ID, ID prefix or full name',
      },
      {
        file: 'manager/model/task.test.ts',
        test: 'withDesired() stores the time of the change and refuses to go back',
      },
    ],
  ],
  [
    '`GenericResources`',
    [
      {
        file: 'manager/scheduler/scheduler.test.ts',
        test: 'scheduler assigns free generic resources, including named ones, and releases them',
      },
    ],
  ],
  [
    '`JobIteration`',
    [
      {
        file: 'manager/orchestrator/jobs.test.ts',
        test: 'an update reruns it, after removing the tasks of the previous iteration',
      },
    ],
  ],
  [
    '`NetworksAttachments`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'has networks of the swarm, which are made, shown, used and removed',
      },
    ],
  ],
  [
    '`Volumes`',
    [
      {
        file: 'api/routes.test.ts',
        test: 'are listed, and found by ID, ID prefix or full name',
      },
    ],
  ],
  [
    '`Name`, `Labels`',
    [
      { file: 'manager/requests/secrets.test.ts', test: 'is not made with the name %j' },
      { file: 'manager/requests/secrets.test.ts', test: 'refuses updates of other fields' },
      {
        file: 'api/routes.test.ts',
        test: '%s: created, found, relabelled and removed',
      },
    ],
  ],
  [
    '`Data`',
    [
      {
        file: 'manager/requests/secrets.test.ts',
        test: 'holds at least a byte and less than its limit',
      },
      {
        file: 'api/routes.test.ts',
        test: '%s: created, found, relabelled and removed',
      },
    ],
  ],
  [
    '`Templating`',
    [
      {
        file: 'manager/requests/secrets.test.ts',
        test: 'may be a template, which is tried when it is made',
      },
      {
        file: 'api/routes.test.ts',
        test: 'refuse unsupported options and invalid base64',
      },
    ],
  ],
  [
    '`Driver` (of a secret)',
    [
      {
        file: 'api/routes.test.ts',
        test: 'refuse unsupported options and invalid base64',
      },
    ],
  ],
  [
    '`Name`, `Labels`, `CreatedAt`, `Mountpoint`, `Scope`',
    [
      {
        file: 'api/routes/volumes.test.ts',
        test: 'are made, shown and removed on a worker too',
      },
      {
        file: 'api/routes/volumes.test.ts',
        test: 'get a generated name if none is given',
      },
      {
        file: 'test/e2e/volumes.test.ts',
        test: 'creates volumes for a service, which outlive it, and prunes unused ones',
      },
    ],
  ],
  [
    '`Driver`, `DriverOpts`, `Options`',
    [
      { file: 'api/routes/volumes.test.ts', test: 'cannot be created with %j' },
      { file: 'rules/volume-options.test.ts', test: 'options %j are refused' },
      {
        file: 'engine/volumes/device-mount.test.ts',
        test: 'fstab line for "%s" on %j with "%s"',
      },
      {
        file: 'test/e2e/containerd.test.ts',
        test: 'a volume on a host folder is filled from the image, and the folder outlives it',
      },
    ],
  ],
  [
    '`ClusterVolumeSpec`, `ClusterVolume`',
    [{ file: 'api/routes/volumes.test.ts', test: 'cannot be created with %j' }],
  ],
  [
    '`Status`, `UsageData`',
    [
      {
        file: 'api/routes/volumes.test.ts',
        test: 'are made, shown and removed on a worker too',
      },
    ],
  ],
]
