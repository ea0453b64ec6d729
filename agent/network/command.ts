/**
 * Describes invocations of network tools such as `ip` as plain data. The keeper, a privileged
 * helper process, runs them. Several changes for the same tool are batched (`ip -batch`), because
 * starting a process takes longer than making one change.
 */
import { taskLinkName } from './names.ts'

const FIRST_INDEX = 100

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

/**
 * Returns the `ip link` arguments that set the name and index of a task's interface. `place` is the
 * N in `ethN`. Programs sort interfaces by index, so the indexes must follow the same order.
 * Indexes start at `FIRST_INDEX`, because some kernels use the lowest ones for tunnel devices in
 * every namespace.
 */
export function formatTaskEnd(place: number, name: string = taskLinkName(place)): string {
  return `name ${name} index ${FIRST_INDEX + place}`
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
