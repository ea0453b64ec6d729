/**
 * The flags before the command (`tsswarm --host … COMMAND`), which select the daemon. `client.ts`
 * interprets their values. Help, completion and man pages list them.
 */

/** The flags that select the daemon, with their help text. Each one takes a value. */
export const HOST_OPTIONS = [
  [
    '-H, --host <ADDRESS>',
    'The daemon: unix:///PATH or tcp://HOST:PORT (env TSSWARM_HOST, DOCKER_HOST)',
  ],
  ['--tlscacert <FILE>', 'Certificates that the daemon of tcp:// is trusted by'],
  ['--tlscert <FILE>', 'Certificate to show to it'],
  ['--tlskey <FILE>', 'Key of that certificate'],
  ['--node <NODE>', 'Use this node of the swarm, through the daemon (env TSSWARM_NODE)'],
  [
    '--consistency <KIND>',
    'stale: show what the asked manager has, also without a leader; or linearizable (env TSSWARM_CONSISTENCY)',
  ],
] as const

/**
 * Returns whether the argument is a flag that selects the daemon and takes the next argument as its
 * value, such as `--host`. The form `--host=ADDRESS` does not count.
 */
export function isHostFlag(arg: string): boolean {
  return HOST_OPTIONS.some(([flags]) => flags.match(/-[\w-]+/g)?.includes(arg))
}
