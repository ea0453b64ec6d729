/**
 * Parses the names of Linux capabilities as users write them: `CAP_NET_ADMIN`, `net_admin`, `ALL`.
 * Managers use the parser to refuse unknown names. Agents use it to set a container's capabilities.
 */

/** All Linux capabilities, ordered by their numbers in linux/capability.h. */
export const CAPABILITIES: readonly string[] = (
  'CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE ' +
  'NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO ' +
  'SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME ' +
  'SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG ' +
  'WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE'
)
  .split(' ')
  .map((name) => `CAP_${name}`)

/**
 * Returns the capability in the form `CAP_…` or `ALL`. Returns undefined if the string is not a
 * capability.
 */
export function findCapability(text: string): string | undefined {
  const upper = text.trim().toUpperCase()
  if (upper === 'ALL' || upper === 'CAP_ALL') return 'ALL'
  const name = upper.startsWith('CAP_') ? upper : `CAP_${upper}`
  return CAPABILITIES.includes(name) ? name : undefined
}
