/**
 * While `tsswarm upgrade` tries a new version on a host, this file holds the cluster version of the
 * previous one. The daemon reports no higher version until the file is gone. The cluster version
 * therefore cannot rise, and even the last manager can be taken back.
 */
export const HELD_VERSION_FILE = '/run/tsswarm-upgrade/held-version'
/** The command creates this file to take the host's router out of use for the trial. */
export const LEAVING_FILE = '/run/tsswarm-upgrade/leaving'
/** The daemon creates this file once new clients go to other routers. */
export const LEFT_FILE = '/run/tsswarm-upgrade/left'
