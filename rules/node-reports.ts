/** Holds what agents and managers must agree on about the reports that a node sends. */

/** The period of heartbeats, unless the swarm sets another. */
export const HEARTBEAT_PERIOD_MS = 2_000
/** A node reports at most this many published ports that it could not open. */
export const CLOSED_PORTS_MAX = 64
/** A node reports at most this many imported images (`docker load`). */
export const LOADED_IMAGES_MAX = 64
/** A node reports at most this many built or loaded images that it has without a tag. */
export const IMAGE_COPIES_MAX = 256
/** A node reads and reports at most this many platforms of one image. */
export const IMAGE_VARIANTS_MAX = 32
/** The maximum number of named volumes that a node reports. */
export const NODE_VOLUMES_MAX = 1_000
/** A node asks about at most this many images, and as many volumes, in one call before a clean-up. */
export const CLEAN_UP_CANDIDATES_MAX = 1_000
/** The most exposed ports that a node reports for a task. */
export const EXPOSED_PORTS_MAX = 16
/** The most ports that a node reports a task to listen on. The lowest ones count. */
export const LISTENING_PORTS_MAX = 16
/** The most addresses that a node names for a task whose published ports do not answer. */
export const LISTENERS_MAX = 5

/** A node reports its health at least this often. The other managers must miss a manager sooner. */
export const HEALTH_REPORT_MS = { worker: 10_000, manager: 4_000 } as const
/** A report of a node's health names at most this many nodes that its packets do not reach. */
export const LOST_PATHS_MAX = 64
/** A clone of a host tells the managers this often that it exists. */
export const CLONE_REPORT_MS = 10_000
/** The status message of a node starts with this while the agents of two hosts claim it. */
export const CLONED = 'cloned identity'

/** The words with which a node says what runs in an older version than is installed. */
export const OUTDATED = {
  /** The system's packages ask for a reboot, or a newer kernel is installed. */
  system: 'system',
  /** A node restarts containerd by itself, except after a downgrade or for a new library. */
  containerd: 'containerd',
  /** A router reloads HAProxy by itself, so this means that it could not. */
  haproxy: 'HAProxy',
  keepalived: 'keepalived',
  qemu: 'QEMU',
} as const

/** Debian's and Ubuntu's packages create this file if they need a reboot. */
export const REBOOT_REQUIRED_FILE = '/run/reboot-required'

/**
 * `tsswarm machine reboot` keeps its progress in this label of each node (`cli/reboot/marks.ts`).
 */
export const REBOOT_LABEL = 'tsswarm.reboot'
