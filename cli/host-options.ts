/**
 * The flags before the command (`tsswarm --host … COMMAND`), which select the daemon.
 * `client-endpoint.ts` interprets their values. Help, completion and man pages list them.
 */

/** The flags that select the daemon, with their help text. Each one takes a value. */
export const HOST_OPTIONS = [
  [
    '-H, --host <ADDRESS>',
    'Daemon to connect to: ssh://USER@HOST, https://HOST, tcp://HOST:PORT or unix:///PATH (env TSSWARM_HOST, DOCKER_HOST)',
  ],
  ['-c, --context <NAME>', 'Saved context to connect to (env TSSWARM_CONTEXT)'],
  ['--tlscacert <FILE>', 'CA certificates for verifying a tcp:// daemon'],
  ['--tlscert <FILE>', 'TLS client certificate'],
  ['--tlskey <FILE>', 'Private key for the TLS client certificate'],
  ['--node <NODE>', 'Swarm node to act on, reached through the daemon (env TSSWARM_NODE)'],
  [
    '--consistency <KIND>',
    "Read consistency: linearizable, or stale to read the manager's own state even without a leader (env TSSWARM_CONSISTENCY)",
  ],
] as const

/** The values of the flags that say where the daemon is, and how to connect to it. */
export type HostFlags = {
  readonly host: string | undefined
  readonly context: string | undefined
  readonly tlscacert: string | undefined
  readonly tlscert: string | undefined
  readonly tlskey: string | undefined
}

/** Collects the flags' values. `find` returns the value of a flag by its long name. */
export function collectHostFlags(find: (name: string) => string | undefined): HostFlags {
  return {
    host: find('host'),
    context: find('context'),
    tlscacert: find('tlscacert'),
    tlscert: find('tlscert'),
    tlskey: find('tlskey'),
  }
}

/** Returns the long name of a flag that selects the daemon, such as `host` for `-H`. */
export function findHostFlagName(arg: string): string | undefined {
  const spellings = HOST_OPTIONS.map(([flags]): readonly string[] => flags.match(/-[\w-]+/g) ?? [])
  return spellings
    .find((names) => names.includes(arg))
    ?.at(-1)
    ?.slice('--'.length)
}

/**
 * Returns whether the argument is a flag that selects the daemon and takes the next argument as its
 * value, such as `--host`. The form `--host=ADDRESS` does not count.
 */
export function isHostFlag(arg: string): boolean {
  return findHostFlagName(arg) !== undefined
}
