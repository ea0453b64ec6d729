/**
 * Computes a container's Linux capabilities: Docker's defaults, plus those that the service adds,
 * minus those that it drops. The name ALL is treated as in Docker. The prefix `CAP_` is optional in
 * a service's spec.
 */
import { SwarmError } from '../../../lib/errors.ts'
import { CAPABILITIES, findCapability } from '../../../rules/capability.ts'
import type { OciCapabilities } from './oci.ts'

const DEFAULTS: readonly string[] = (
  'CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP ' +
  'NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE'
)
  .split(' ')
  .map((name) => `CAP_${name}`)

export type CapabilityChoice = {
  readonly add: readonly string[]
  readonly drop: readonly string[]
  /** The highest capability number that the kernel supports (/proc/sys/kernel/cap_last_cap). */
  readonly lastKnown: number
  /**
   * The capabilities that are available to processes on the host. A service that adds the
   * capability `ALL` gets this set.
   */
  readonly held: readonly string[]
}

/**
 * Returns the container's capabilities, ordered by number. Throws SwarmError `invalid-argument` for
 * an unknown name.
 */
export function listCapabilities(choice: CapabilityChoice): readonly string[] {
  const add = new Set(choice.add.map(parseCapability))
  const drop = new Set(choice.drop.map(parseCapability))
  const known = CAPABILITIES.slice(0, choice.lastKnown + 1)
  if (drop.has('ALL')) return known.filter((name) => add.has(name))
  const base = add.has('ALL') ? choice.held : [...DEFAULTS, ...add]
  return known.filter((name) => base.includes(name) && !drop.has(name))
}

/**
 * Returns the capabilities that a process and its children can have (the bounding set). `status` is
 * the contents of /proc/PID/status.
 */
export function listHeldCapabilities(status: string): readonly string[] {
  const held = BigInt(`0x${/^CapBnd:\s*([0-9a-f]+)$/m.exec(status)?.[1] ?? '0'}`)
  return CAPABILITIES.filter((_, number) => (held >> BigInt(number)) & 1n)
}

/**
 * Returns the five capability sets for a container's main process. A non-root process starts
 * without capabilities, and can gain them only by executing a program that grants them.
 */
export function newCapabilitySets(names: readonly string[], uid: number): OciCapabilities {
  const held = uid === 0 ? names : []
  return { bounding: names, effective: held, permitted: held, inheritable: [], ambient: [] }
}

function parseCapability(text: string): string {
  const name = findCapability(text)
  if (name !== undefined) return name
  throw new SwarmError('invalid-argument', `unknown capability "${text}"`, {
    facts: { capability: text },
  })
}
