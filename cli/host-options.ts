/**
 * The flags before the command (`tsswarm --host … COMMAND`), which select the daemon. `client.ts`
 * interprets their values. Help, completion and man pages list them.
 */

/** The flags that select the daemon, with their help text. Each one takes a value. */
export const HOST_OPTIONS = [
  [
    '-H, --host <ADDRESS>',
    'Daemon to connect to: unix:///PATH or tcp://HOST:PORT (env TSSWARM_HOST, DOCKER_HOST)',
  ],
  ['--tlscacert <FILE>', 'CA certificates for verifying a tcp:// daemon'],
  ['--tlscert <FILE>', 'TLS client certificate'],
  ['--tlskey <FILE>', 'Private key for the TLS client certificate'],
  ['--node <NODE>', 'Swarm node to act on, reached through the daemon (env TSSWARM_NODE)'],
  [
    '--consistency <KIND>',
    "Read consistency: linearizable, or stale to read the manager's own state even without a leader (env TSSWARM_CONSISTENCY)",
  ],
] as const

/**
 * Returns whether the argument is a flag that selects the daemon and takes the next argument as its
 * value, such as `--host`. The form `--host=ADDRESS` does not count.
 */
export function isHostFlag(arg: string): boolean {
  return HOST_OPTIONS.some(([flags]) => flags.match(/-[\w-]+/g)?.includes(arg))
}
