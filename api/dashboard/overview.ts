/**
 * Defines the JSON lines that `GET /tsswarm/v1/overview` streams, which summarize the cluster
 * state. Both the manager and the browser dashboard (`ui/`) use this file, so it contains only
 * types and imports nothing. All times are wall-clock times in milliseconds.
 */

/**
 * The rows of an overview table that have changed, by object ID. `null` means that the object was
 * removed.
 */
export type RowChanges<T> = Readonly<Record<string, T | null>>

export type OverviewLine = {
  /** If true, this message is a full snapshot, and the client must discard its existing rows. */
  readonly IsComplete: boolean
  readonly Time: number
  /** The ID of the manager that sends the overview. */
  readonly Manager: string
  readonly Nodes: RowChanges<NodeRow>
  readonly Services: RowChanges<ServiceRow>
  readonly Tasks: RowChanges<TaskRow>
  readonly Networks: RowChanges<NetworkRow>
  readonly Secrets: RowChanges<FileRow>
  readonly Configs: RowChanges<FileRow>
  readonly Volumes: RowChanges<VolumeRow>
  readonly Routes: RowChanges<RouteRow>
  /** The manager's list of problems, by their keys. */
  readonly Problems: RowChanges<ProblemRow>
  /** The backups of the swarm itself. The only row exists while they have a destination. */
  readonly Backups: RowChanges<BackupRow>
}

type Labels = Readonly<Record<string, string>>

export type NodeRow = {
  readonly Name: string
  readonly Role: string
  readonly Availability: string
  readonly State: string
  readonly Updated: number
  readonly Message: string
  /** A manager's status in the Raft group. Empty for a worker. */
  readonly Raft: 'leader' | 'reachable' | 'unreachable' | ''
  readonly Address: string
  readonly Version: string
  readonly Platform: string
  readonly Runtime: string
  readonly Cpus: number
  readonly Memory: number
  readonly Labels: Labels
  readonly IsDiskFull: boolean
  readonly Warnings: readonly string[]
}

export type ServiceRow = {
  readonly Name: string
  readonly Labels: Labels
  readonly Image: string
  readonly Mode: 'replicated' | 'global' | 'replicated job' | 'global job'
  readonly Updated: number
  readonly Running: number
  /**
   * The service's desired number of tasks. For a job, it is the number of tasks that must complete.
   */
  readonly Desired: number
  readonly Completed: number
  /** The number of tasks that have not ended and are not being stopped. */
  readonly Active: number
  /**
   * The reason why one of the service's tasks is not running yet. If no task reports such a reason,
   * the field holds the error of the task that failed most recently.
   */
  readonly Err: { readonly Text: string; readonly Since: number } | undefined
  readonly Rollout: Rollout | undefined
  /** During a canary, `Running` and `Desired` above count only the stable tasks. */
  readonly Canary: CanaryRow | undefined
  readonly Autoscaling: AutoscalingJson | undefined
  readonly Tag?: TagRow | undefined
  readonly Schedule?: ScheduleRow | undefined
  /** The image of the previous spec. Empty if the service cannot be rolled back. */
  readonly PreviousImage: string
  readonly Ports: readonly PortRow[]
  /** The published ports that a node could not open, each with that node's ID and warning. */
  readonly ClosedPorts: readonly { readonly Node: string; readonly Warning: string }[]
  /** The IDs of the networks that the service uses. */
  readonly Networks: readonly string[]
  readonly Secrets: readonly string[]
  readonly Configs: readonly string[]
  readonly Volumes: readonly string[]
}

export type Rollout = {
  readonly State: string
  readonly Message: string
  readonly Started: number
  /** When the rollout completed, or 0 while it is in progress. */
  readonly Completed: number
  /** The number of running tasks that use the current spec. */
  readonly UpToDate: number
}

/** The tag or the range of versions that a service follows. */
export type TagRow = {
  readonly Source: string
  readonly IntervalMs: number
  readonly Owner: string
  readonly State: 'following' | 'deploying' | 'paused' | 'failing' | 'denied'
  readonly Message: string
  readonly IsChecking: boolean
  /** The images that are not tried again. `ID` is the image. */
  readonly Failed: readonly {
    readonly ID: string
    readonly Reason: string
    readonly Time: number
  }[]
}

export type ScheduleRow = {
  readonly Cron: string
  readonly Timezone: string
  readonly Overlap: string
  /** These three are 0 if there is none. */
  readonly DeadlineMs: number
  readonly TimeoutMs: number
  readonly NextRun: number
  readonly IsPaused: boolean
  readonly IsRunning: boolean
  /** Whether the last run that has a result has failed. */
  readonly HasFailed: boolean
}

export type CanaryRow = {
  /** The share of the requests that the canary gets now. */
  readonly Percent: number
  readonly Running: number
  readonly Desired: number
  /** Whether the canary can be promoted. */
  readonly IsReady: boolean
}

/** `GET /services` has the same form. */
export type AutoscalingJson = {
  readonly Min: number
  readonly Max: number
  /** Such as `50 requests/s per task`. */
  readonly Targets: string
  /** In nanoseconds. */
  readonly ShrinkAfter: number
  readonly Trouble: 'maximum' | 'figures' | undefined
  /** Why the number of tasks does not follow the load now. Empty if it does. */
  readonly Message: string
  /** Newest first. */
  readonly Decisions: readonly {
    readonly At: string
    readonly From: number
    readonly To: number
    readonly Message: string
  }[]
}

export type PortRow = {
  readonly Published: number
  readonly Target: number
  readonly Protocol: string
  readonly Mode: string
}

/** One task in the overview. Empty fields are omitted, because there can be thousands of tasks. */
export type TaskRow = {
  readonly Service: string
  readonly Node: string
  readonly Slot: number
  readonly State: string
  readonly Since: number
  /** The task's desired state. Omitted if it is `running`. */
  readonly Desired?: string
  readonly Err?: string
  readonly Health?: string
  /** The CPU cores and memory (in bytes) that the task reserves on its node. */
  readonly Cpus?: number
  readonly Memory?: number
  /** Set if the task's spec is outdated, because its service now has a different spec. */
  readonly IsOld?: true
  readonly IsCanary?: true
  /**
   * Additional task details. Present only for tasks of the service named in the request's `history`
   * parameter.
   */
  readonly Details?: TaskDetails
}

/**
 * The details of one task, including its life cycle timestamps. Each timestamp is 0 until the task
 * reaches that stage.
 */
export type TaskDetails = {
  readonly Image: string
  readonly Created: number
  /** The time at which the container started. The container may have become healthy only later. */
  readonly Started: number
  readonly Running: number
  readonly Ended: number
  /** The ID of the task that must end before this one starts. */
  readonly Replaces: string
}

export type NetworkRow = {
  readonly Name: string
  readonly Labels: Labels
  readonly Created: number
  readonly Driver: string
  readonly Subnets: readonly string[]
  /** Keywords for the network's special properties, such as `ingress` and `encrypted`. */
  readonly Traits: readonly string[]
  readonly Err: string
}

/** The newest version of a secret or config, without its data. */
export type FileRow = {
  readonly Name: string
  readonly Labels: Labels
  readonly Updated: number
  readonly Version: number
}

/** A volume that has a home, will get one, or has settings. */
export type VolumeRow = {
  readonly Name: string
  readonly Labels: Labels
  /** The ID of the node. Empty if the volume has no home. */
  readonly Home: string
  readonly IsPerNode: boolean
  /** The IDs of the services that mount the volume. */
  readonly Users: readonly string[]
  /** The size in bytes. Undefined until the volume has been measured. */
  readonly Used: number | undefined
  /** The size of the volume's own file system, or 0 if it has none. */
  readonly Capacity: number
  readonly Outlook: VolumeOutlookRow
  readonly Standbys: readonly StandbyRow[]
  readonly Copies: readonly VolumeCopyRow[]
  /** The settings that are in force, as pairs of a name and a value. */
  readonly Settings: readonly (readonly [string, string])[]
  readonly HasBackupSettings: boolean
  readonly BackupStops: boolean
  /** The time of the last successful backup, or 0. */
  readonly BackedUp: number
  /** The time of the last successful trial restore, or 0. */
  readonly Checked: number
  readonly Operation: VolumeOperationRow | undefined
  readonly Outcomes: readonly VolumeOutcomeRow[]
  readonly Problems: readonly VolumeProblemRow[]
}

export type VolumeOutlookRow = {
  readonly Protection: string
  readonly AtRisk: string
  readonly IfHomeDies: string
  readonly GoingBack: string
}

type StandbyRow = {
  readonly Node: string
  /** The time of the standby's copy, or 0 if it has none yet. */
  readonly Taken: number
  /** While the home is down: the upper bound of what a promotion loses, if there is one. */
  readonly Loss: string
}

type VolumeCopyRow = {
  readonly Node: string
  readonly Epoch: number
  readonly Origin: string
  readonly Since: number
  readonly State: 'kept' | 'expiring' | 'discarded'
  readonly IsComplete: boolean
}

type OperationKind = 'move' | 'promote' | 'restore' | 'adopt' | 'backup'

export type VolumeOperationRow = {
  readonly Kind: OperationKind
  readonly Phase: 'preparing' | 'stopping' | 'finishing'
  readonly Node: string
  /** The progress of the present step. `Total` is 0 if it is unknown. */
  readonly Bytes: number
  readonly Total: number
}

export type VolumeOutcomeRow = {
  readonly ID: string
  readonly Kind: OperationKind
  readonly Cause: string
  /** The name of the node on which the operation worked. */
  readonly Node: string
  readonly Ended: number
  readonly Err: string
  /** Describes the loss of a promotion in words. */
  readonly Loss: string
}

export type VolumeProblemRow = {
  readonly IsWarning: boolean
  readonly StopsTasks: boolean
  readonly Message: string
  readonly Advice: string
}

export type RouteRow = {
  readonly Name: string
  readonly URL: string
  /** The ID of the service. */
  readonly Service: string
  /** The address to which the route redirects. Empty if its requests reach the service. */
  readonly Redirect: string
  readonly Healthy: number
  readonly Desired: number
  /** Why routers cannot reach the tasks. */
  readonly Err: string
  /** Undefined if the route needs no certificate from the swarm. */
  readonly Certificate: CertificateRow | undefined
}

export type CertificateRow = {
  readonly State: 'pending' | 'failed' | 'valid' | 'expiring' | 'expired'
  readonly Issuer: string
  /** 0 until the host has a certificate. */
  readonly Expires: number
  readonly Err: string
}

export type ProblemText = {
  readonly Key: string
  readonly Check: string
  readonly Severity: 'problem' | 'warning'
  readonly Subject: { readonly Kind: string; readonly ID: string; readonly Name: string }
  readonly Title: string
  readonly Cause: string
  readonly Fix: string
}

export type ProblemRow = ProblemText & {
  /** The position in the list, in which causes come first. */
  readonly Rank: number
  readonly Since: number
  readonly Consequences: readonly ProblemText[]
}

export type BackupRow = {
  readonly Repository: string
  /** The time of the last successful backup, or 0. */
  readonly BackedUp: number
  readonly IsRunning: boolean
}
