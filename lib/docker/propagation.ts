/** Lists the modes in which mounts can propagate between a bind mount and its source. */

export const PROPAGATIONS = ['rprivate', 'private', 'rshared', 'shared', 'rslave', 'slave'] as const
