/**
 * Declares the fields that tsswarm adds to Docker's objects, and gives readers these types. The
 * writers in `api` use the same types, and `api/shape/extensions.test.ts` ties those of specs to
 * their shapes. Docker's own fields are read with `lib/json/json.ts`.
 *
 * Each extension is optional, because Docker does not send it. Like a reply of
 * `/tsswarm/v1`, an extension that is present is trusted to have its type.
 */
import { type Json, objectAt } from '../../lib/json/json.ts'
import type { LoginJson } from '../api/logins.ts'
import type { AutoscalingJson, TagRow } from '../api/overview.ts'
import type { RunJson } from '../api/services.ts'
import type {
  BackupSettingsJson,
  RetentionJson,
  VolumeSettingsJson,
} from '../api/volume-settings.ts'

type Some<T> = { readonly [K in keyof T]?: T[K] | undefined }

export type ServiceExtensions = Some<{
  WaitsFor: readonly { readonly Service: string; readonly Condition: string }[]
  Spared: boolean
  Canary: CanaryJson
  Following: FollowingJson
  ScheduleStatus: ScheduleStatusJson
  Autoscaling: AutoscalingJson
  ClosedPorts: readonly ClosedPortJson[]
  /** The names of the nodes whose release leaves the service's private ports open. */
  PrivatePortsOpenOn: readonly string[]
  RegistryLogin: LoginJson
  UpdateStatus: Some<{ Canary: CanaryEndJson }>
  Spec: SpecExtensions
}>

/** Durations are in nanoseconds, as in Docker's fields. */
export type CanaryJson = {
  readonly Percent: number
  readonly ServingPercent: number
  readonly Promote: 'auto' | 'manual'
  readonly Observe?: number | undefined
  readonly Requests?: number | undefined
  readonly Tasks: number
  readonly Ready: boolean
  readonly Message: string
}

export type CanaryEndJson = {
  readonly Result: 'promoted' | 'failed-requests' | 'failed-task'
  readonly Cause: string
}

export type FollowingJson = {
  readonly Source: string
  readonly Interval: number
  readonly Rollback: boolean
  readonly Owner: string
  readonly State: TagRow['State']
  readonly Message: string
  readonly HeldBy: 'update' | 'failure' | 'nothing'
  readonly Checking: boolean
  readonly Deployed: string
  readonly Failed: readonly {
    readonly Version: string
    readonly Reason: string
    readonly Time: string
  }[]
}

export type ScheduleStatusJson = {
  readonly NextRun?: string | undefined
  readonly Paused?: string | undefined
  readonly Running: readonly number[]
  readonly LastRun?: Omit<RunJson, 'Tasks'> | undefined
}

export type ClosedPortJson = {
  readonly Protocol: string
  readonly PublishedPort: number
  readonly NodeID: string
  readonly NodeName: string
  readonly Reason: string
}

export type SpecExtensions = Some<{
  Schedule: Some<{
    Cron: string
    Timezone: string
    Overlap: string
    Deadline: number
    Timeout: number
  }>
  DisruptionBudget: Some<{ MaxUnavailable: number }>
  Dependencies: readonly DependencyJson[]
  Volumes: readonly DeclarationJson[]
  TaskTemplate: TemplateExtensions
  EndpointSpec: Some<{ Ports: readonly PortExtensions[] }>
}>

type DependencyJson = { readonly Service: string; readonly Condition: string } & Some<{
  Restart: boolean
  Optional: boolean
}>

/** The declaration of a volume in a service. */
export type DeclarationJson = Some<{
  Source: string
  External: boolean
  Settings: DeclaredSettings
}>

/** A declaration turns `Backup` or `Keep` off with false. */
export type DeclaredSettings = Omit<VolumeSettingsJson, 'Backup'> &
  Some<{ Backup: DeclaredBackup | false }>
export type DeclaredBackup = Partial<Omit<BackupSettingsJson, 'Keep'>> &
  Some<{ Keep: RetentionJson | false }>

export type TemplateExtensions = Some<{
  ContainerSpec: ContainerExtensions
  Resources: Some<{ CpusetCpus: string }>
  RestartPolicy: Some<{ MaxDelay: number; RestartsServers: boolean }>
  Placement: Some<{ Strategy: string; Rebalance: boolean; Affinities: readonly AffinityJson[] }>
  Disconnect: Some<{ LostAfter: number; StopAfter: number; Keep: string }>
}>

type AffinityJson = { readonly Service: string } & Some<{ Anti: boolean }>

type DeviceJson = { readonly PathOnHost: string } & Some<{
  PathInContainer: string
  CgroupPermissions: string
}>

type ContainerExtensions = Some<{
  Privileged: boolean
  Devices: readonly DeviceJson[]
  ShmSize: number
  PidMode: string
  IpcMode: string
  Reach: readonly string[]
  StorageOpt: Some<{ size: string }>
}>

type PortExtensions = Some<{
  PreserveSource: boolean
  Address: string
  Interface: string
  Private: boolean
}>

export type TaskExtensions = Some<{
  Canary: boolean
  /** `WaitsForVolume` says that an operation on a volume will end the wait of a pending task. */
  Status: Some<{ WaitsForVolume: boolean }>
  Spec: TemplateExtensions
}>

export type SwarmExtensions = Some<{
  Production: boolean
  Spec: Some<{ WaitForVolumes: boolean; EncryptNetworks: boolean }>
}>

/** Describes a network's entries on one node. The lists are absent if the node did not answer. */
export type NetworkHolderJson = { readonly ID: string; readonly Name: string } & HeldNetworkJson

export type HeldNetworkJson = { readonly State: 'equal' | 'different' | 'unknown' } & Some<{
  Error: string
  Endpoints: readonly (HeldEntry & { readonly MacAddress: string; readonly NodeAddr: string })[]
  VirtualIPs: readonly (HeldEntry & { readonly Backends: readonly string[] })[]
  Differences: readonly Readonly<Record<'Where' | 'Kind' | 'Entry' | 'Message', string>>[]
}>

export type HeldEntry = {
  readonly Address: string
  readonly Agent: boolean
  readonly Kernel: boolean
}

/** The extensions by the kind of Docker's object. */
export type Extensions = {
  readonly service: ServiceExtensions
  readonly spec: SpecExtensions
  readonly container: ContainerExtensions
  readonly port: PortExtensions
  readonly attachment: Some<{ Addresses: readonly string[] }>
  readonly declaration: DeclarationJson
  readonly affinity: Some<AffinityJson>
  readonly device: Some<DeviceJson>
  readonly task: TaskExtensions
  readonly node: Some<{ Description: Some<{ Outdated: readonly string[] }> }>
  readonly swarm: SwarmExtensions
  readonly network: Some<{ Warnings: readonly string[]; Nodes: readonly NetworkHolderJson[] }>
  readonly event: Some<{ EventID: string }>
  /** The replies to the removal of a volume, and to the pruning of volumes. */
  readonly removal: Some<{ IsKept: boolean; VolumesKept: readonly string[] }>
}

/** Returns the extensions of one of Docker's objects, as in `extensionsOf<'task'>(task).Canary`. */
export function extensionsOf<K extends keyof Extensions>(json: Json): Extensions[K]
export function extensionsOf(json: Json): unknown {
  return objectAt(json)
}

/** The paths to all members of `T`. A path ends at a list. */
type PathIn<T> = T extends string | number | boolean | undefined | readonly unknown[]
  ? never
  : { [K in keyof T]-?: readonly [K] | readonly [K, ...PathIn<T[K]>] }[keyof T]

/**
 * Returns the path of an extension in a service's spec, for code that edits specs by their paths.
 * The compiler refuses a path that is not declared.
 */
export function extensionPath(...path: PathIn<SpecExtensions>): readonly string[] {
  return path
}
