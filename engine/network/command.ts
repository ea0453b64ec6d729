/**
 * Describes invocations of network tools such as `ip` as plain data. The keeper, a privileged
 * helper process, runs them. Several changes for the same tool are batched (`ip -batch`), because
 * starting a process takes longer than making one change.
 */

/** No host has an interface with such an index, because the kernel assigns indexes from 1 upwards. */
const FIRST_INDEX = 1_000_000_000

export type NetworkCommand =
  | RunCommand
  /**
   * An idempotent command: runs `check` first, and runs `argv` only if `check` fails, which means
   * that the change has not been made yet.
   */
  | { readonly kind: 'ensure'; readonly check: readonly string[]; readonly argv: readonly string[] }
  | { readonly kind: 'sysctl'; readonly path: string; readonly value: string }

export type RunCommand = {
  readonly kind: 'run'
  readonly argv: readonly string[]
  readonly input: string
  /**
   * Whether to ignore a failure, for example because the object that the command removes may
   * already be gone.
   */
  readonly mayFail: boolean
}

export function run(argv: readonly string[], input = ''): RunCommand {
  return { kind: 'run', argv, input, mayFail: false }
}

export function tryRun(argv: readonly string[], input = ''): RunCommand {
  return { kind: 'run', argv, input, mayFail: true }
}

/**
 * Returns a command that sets sysctls in a network namespace. The sysctls are given as paths below
 * /proc/sys/net.
 */
export function runSysctls(namespace: string, value: string, paths: readonly string[]): RunCommand {
  return run(
    [...inNamespace(namespace), 'tee', ...paths.map((path) => `/proc/sys/net/${path}`)],
    value,
  )
}

/**
 * Returns a command that runs a tool such as `ip` in batch mode, with one change per input line. If
 * a line fails, the tool continues with the next one.
 */
export function runBatch(argv: readonly string[], lines: readonly string[]): RunCommand {
  return run([...argv, '-force', '-batch', '-'], joinLines(lines))
}

/** Runs the lines with `ip` in a namespace, and stops at the first one that fails. */
export function runIn(namespace: string, lines: readonly string[]): RunCommand {
  return run(['ip', '-n', namespace, '-batch', '-'], joinLines(lines))
}

/**
 * Returns the start of an `ip` command that creates an interface in another namespace. `place` is
 * the interface's position there. Programs sort interfaces by index, so the indexes follow the
 * positions.
 *
 * Most kernels first search the caller's namespace for the new interface, and fail with "File
 * exists" if they find one. They search by index if the command has one, and otherwise by name. The
 * high index therefore keeps the host's own `eth0` from getting in the way. The peer of a veth pair
 * is not searched for, so it needs no index.
 */
export function formatLinkAdd(name: string, place: number, namespace: string): string {
  return `link add name ${name} index ${FIRST_INDEX + place} netns ${namespace}`
}

export function joinLines(lines: readonly string[]): string {
  return `${lines.join('\n')}\n`
}

/**
 * Returns the command prefix that runs a command in a named network namespace. An empty name means
 * the host's own namespace, which needs no prefix.
 */
export function inNamespace(namespace: string): readonly string[] {
  return namespace === '' ? [] : ['nsenter', `--net=/run/netns/${namespace}`, '--']
}

/** Programs read this setting to learn that a link has no IPv6. A kernel may lack it. */
export function disableIpv6(namespace: string, link: string): RunCommand {
  return { ...runSysctls(namespace, '1', [`ipv6/conf/${link}/disable_ipv6`]), mayFail: true }
}
