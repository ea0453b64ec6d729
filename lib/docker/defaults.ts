/** Holds the values that Docker uses for the settings that a container or service leaves out. */

/** Programs are searched in these folders if the environment has no `PATH`. */
export const DEFAULT_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
/** This shell runs a command that is given as one string. */
export const DEFAULT_SHELL: readonly string[] = ['/bin/sh', '-c']
/** The default time between SIGTERM and SIGKILL when a container is stopped. */
export const STOP_GRACE_MS = 10_000
/** A task is restarted after this delay. */
export const RESTART_DELAY_MS = 5_000
/** An update watches each new task for this long. */
export const DEFAULT_MONITOR_MS = 5_000
/** The permissions of a secret's or config's file in a container. */
export const DEFAULT_FILE_MODE = 0o444
/** The paths where programs expect to find Docker's API socket. */
export const DOCKER_SOCKETS: readonly string[] = ['/var/run/docker.sock', '/run/docker.sock']
