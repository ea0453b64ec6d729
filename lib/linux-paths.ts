/** Names the standard Linux paths that tsswarm uses, both on hosts and in containers. */

export const RESOLV_CONF = '/etc/resolv.conf'
export const CGROUP_ROOT = '/sys/fs/cgroup'
