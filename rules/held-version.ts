/**
 * While `tsswarm upgrade` tries a new version on a host, this file holds the cluster version of the
 * previous one. The daemon reports no higher version until the file is gone. The cluster version
 * therefore cannot rise, and even the last manager can be taken back.
 */
export const HELD_VERSION_FILE = '/run/tsswarm-upgrade/held-version'
