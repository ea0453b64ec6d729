/**
 * The OCI runtime spec (1.0.2) types that tsswarm uses to describe a container to runc. The field
 * names match the specification, because runc reads them as JSON. `spec.ts` builds the spec.
 */

import type { SeccompAction, SeccompOperator } from '../../../rules/seccomp-profile.ts'

export type OciSpec = {
  readonly ociVersion: '1.0.2'
  readonly process: OciProcess
  readonly root: { readonly path: string; readonly readonly: boolean }
  readonly hostname: string
  readonly mounts: readonly OciMount[]
  readonly hooks?: OciHooks
  readonly annotations?: Readonly<Record<string, string>>
  readonly linux: OciLinux
}

/**
 * The OCI hooks: host programs that runc runs at certain stages of a container's lifecycle. Keyed
 * by stage name, such as `createContainer`.
 */
export type OciHooks = Readonly<Record<string, readonly OciHook[]>>

export type OciHook = {
  readonly path: string
  readonly args: readonly string[]
  readonly env: readonly string[]
  /** The time limit for the hook's program, in seconds. */
  readonly timeout?: number
}

export type OciProcess = {
  readonly terminal: boolean
  readonly consoleSize?: { readonly width: number; readonly height: number }
  readonly user: OciUser
  readonly args: readonly string[]
  readonly env: readonly string[]
  readonly cwd: string
  readonly capabilities: OciCapabilities
  readonly rlimits: readonly OciRlimit[]
  readonly noNewPrivileges: boolean
  readonly apparmorProfile?: string
  readonly oomScoreAdj: number
}

export type OciUser = {
  readonly uid: number
  readonly gid: number
  readonly additionalGids: readonly number[]
  readonly umask: number
}

export type OciCapabilities = {
  readonly bounding: readonly string[]
  readonly effective: readonly string[]
  readonly permitted: readonly string[]
  readonly inheritable: readonly string[]
  readonly ambient: readonly string[]
}

/**
 * A process resource limit (rlimit). `Infinity` means unlimited, and `encodeSpec` converts it to
 * RLIM_INFINITY.
 */
export type OciRlimit = { readonly type: string; readonly soft: number; readonly hard: number }

export type OciMount = {
  readonly destination: string
  readonly type: string
  readonly source: string
  readonly options: readonly string[]
}

export type OciLinux = {
  readonly namespaces: readonly { readonly type: string; readonly path?: string }[]
  readonly cgroupsPath: string
  readonly devices?: readonly OciDevice[]
  readonly resources: OciResources
  readonly sysctl: Readonly<Record<string, string>>
  readonly maskedPaths: readonly string[]
  readonly readonlyPaths: readonly string[]
  readonly rootfsPropagation: string
  readonly seccomp?: OciSeccomp
}

export type OciDevice = {
  readonly path: string
  readonly type: 'b' | 'c'
  readonly major: number
  readonly minor: number
  readonly fileMode: number
  readonly uid: number
  readonly gid: number
}

export type OciResources = {
  readonly devices: readonly OciDeviceRule[]
  readonly memory?: {
    readonly limit?: number
    readonly reservation?: number
    /** The combined memory and swap limit, in bytes. Absent if there is no limit. */
    readonly swap?: number
    readonly swappiness?: number
    readonly disableOOMKiller?: boolean
  }
  readonly cpu?: {
    readonly quota?: number
    readonly period?: number
    /** The CPUs that the container may use, in the kernel's list format, such as `0-3,8`. */
    readonly cpus?: string
    readonly mems?: string
    readonly shares?: number
  }
  readonly pids?: { readonly limit: number }
  readonly blockIO?: OciBlockIo
}

export type OciBlockIo = {
  readonly weight?: number
  readonly weightDevice?: readonly (OciBlockDevice & { readonly weight: number })[]
  readonly throttleReadBpsDevice?: readonly OciThrottle[]
  readonly throttleWriteBpsDevice?: readonly OciThrottle[]
  readonly throttleReadIOPSDevice?: readonly OciThrottle[]
  readonly throttleWriteIOPSDevice?: readonly OciThrottle[]
}

export type OciBlockDevice = { readonly major: number; readonly minor: number }

/** An I/O limit for one block device, in bytes or operations per second. */
export type OciThrottle = OciBlockDevice & { readonly rate: number }

export type OciDeviceRule = {
  readonly allow: boolean
  readonly type?: 'a' | 'b' | 'c'
  /** The device's major number. If absent, the rule matches any major number. */
  readonly major?: number
  readonly minor?: number
  readonly access: string
}

export type OciSeccomp = {
  readonly defaultAction: SeccompAction
  readonly defaultErrnoRet?: number
  readonly architectures: readonly string[]
  readonly flags?: readonly string[]
  readonly syscalls: readonly OciSyscall[]
}

export type OciSyscall = {
  readonly names: readonly string[]
  readonly action: SeccompAction
  readonly errnoRet?: number
  readonly args?: readonly OciSyscallArg[]
}

export type OciSyscallArg = {
  readonly index: number
  readonly value: number
  readonly valueTwo?: number
  readonly op: SeccompOperator
}

export function decodeSpec(spec: Uint8Array): OciSpec {
  return JSON.parse(new TextDecoder().decode(spec), (key, value) =>
    (key === 'soft' || key === 'hard') && typeof value === 'number' && value >= LIMIT_INFINITY
      ? Infinity
      : value,
  )
}

/**
 * RLIM_INFINITY, the kernel's value for "no limit". It is 2^64-1, which JavaScript rounds to 2^64.
 */
const LIMIT_INFINITY = 2 ** 64

/** Encodes a running container's updated resource limits as JSON. */
export function encodeLimits(limits: Omit<OciResources, 'devices'>): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(limits))
}

/** Encodes the spec of a container or of a process as JSON for runc. */
export function encodeSpec(value: OciSpec | OciProcess): Uint8Array {
  // An unlimited rlimit is Infinity here, which `JSON.stringify` writes as null. runc needs
  // RLIM_INFINITY (2^64-1), which a JavaScript number cannot represent, so patch that value into
  // the JSON text. The pattern cannot match inside a string value, because quotes are escaped
  // there.
  const text = JSON.stringify(value).replace(/"(soft|hard)":null/g, '"$1":18446744073709551615')
  return new TextEncoder().encode(text)
}
