/** The words with which a node says what runs in an older version than is installed. */
export const OUTDATED = {
  /** The system's packages ask for a reboot, or a newer kernel is installed. */
  system: 'system',
  containerd: 'containerd',
  /** A router reloads HAProxy by itself, so this means that it could not. */
  haproxy: 'HAProxy',
  keepalived: 'keepalived',
} as const

/** Debian's and Ubuntu's packages create this file if they need a reboot. */
export const REBOOT_REQUIRED_FILE = '/run/reboot-required'

/**
 * `tsswarm machine reboot` keeps its progress in this label of each node (`cli/reboot/marks.ts`).
 */
export const REBOOT_LABEL = 'tsswarm.reboot'
