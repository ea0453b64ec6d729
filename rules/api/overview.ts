/**
 * Defines the rows that `GET /tsswarm/v1/overview` streams to the dashboard. They may change between
 * releases, so they have no schemas. A time that is a number is in wall-clock milliseconds.
 */
import type { ProblemJson } from './problems.ts'
import type { VolumeStatus } from './volume-status.ts'

/**
 * The rows of an overview table that have changed, by object ID. `null` means that the object was
 * removed.
 */
export type RowChanges<T> = Readonly<Record<string, T | null>>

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
  /** Whether the node answers for routes, if the swarm has any. */
  readonly IsRouter?: boolean | undefined
  readonly HoldsFloating?: boolean | undefined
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
  /** What the tasks may reach although it is closed by default. */
  readonly Reach: readonly string[]
  readonly Ports: readonly PortRow[]
  /** The first TCP port that the image of a running task exposes. */
  readonly ExposedPort?: number | undefined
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
  /** Whether the message only repeats the state. */
  readonly IsPlain: boolean
  readonly Started: number
  /** When the rollout completed, or 0 while it is in progress. */
  readonly Completed: number
  /** The number of running tasks that use the current spec. */
  readonly UpToDate: number
  /** The revision of the service that is rolled out, as its history numbers it. */
  readonly Revision: number
  /** The commit of a followed branch that has made this revision. */
  readonly Commit?: string | undefined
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
  /** Present if the port is closed to the internet. `OpenOn` names the nodes that are too old for that. */
  readonly Private?: { readonly OpenOn: readonly string[] } | undefined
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
export type VolumeRow = Omit<VolumeStatus, 'Group' | 'Nodes'> & {
  /** The settings that are in force, as pairs of a name and a value. */
  readonly SettingTexts: readonly (readonly [string, string])[]
}

export type ProblemRow = Omit<ProblemJson, 'Since'> & { readonly Since: number }

/** The backups of the swarm itself. The only row exists while they have a destination. */
export type BackupRow = {
  readonly Repository: string
  /** The time of the last successful backup, or 0. */
  readonly BackedUp: number
  readonly IsRunning: boolean
}
