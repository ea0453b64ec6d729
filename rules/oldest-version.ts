/** Says from which release a running swarm can be upgraded. `deploy/install.sh` says so too. */

/** A running swarm upgrades host by host from this release, and from nothing older. */
export const OLDEST_RELEASE = { name: '1.0.0', clusterVersion: 7 } as const
