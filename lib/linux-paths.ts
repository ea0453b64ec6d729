/** Names the standard Linux paths that tsswarm uses, and the limit on the length of a path. */

export const RESOLV_CONF = '/etc/resolv.conf'
export const CGROUP_ROOT = '/sys/fs/cgroup'
/** Linux refuses longer paths. */
export const PATH_LENGTH_MAX = 4_096
