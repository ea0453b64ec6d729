/**
 * The Clock interface and time constants. Only a thread's main loop reads the clock. The loop reads
 * the time once per iteration and passes it down as an argument.
 *
 * Code that changes the replicated store does not use this clock. Such code uses cluster time, a
 * timestamp that the leader writes into each log entry (docs/contributing/design.md).
 */

export interface Clock {
  /** Milliseconds since an arbitrary start. The value never decreases. */
  monotonicMs(): number
  /**
   * Milliseconds since 1970-01-01 UTC. The value may jump, so it is only for certificates, cron
   * schedules and display.
   */
  wallMs(): number
}

export const SECOND_MS: number = 1_000
export const MINUTE_MS: number = 60 * SECOND_MS
export const HOUR_MS: number = 60 * MINUTE_MS
export const DAY_MS: number = 24 * HOUR_MS

export const MILLISECOND_NS: number = 1_000_000
export const SECOND_NS: number = SECOND_MS * MILLISECOND_NS

/** The longest delay of a Node.js timer, about 24 days. A longer timer fires immediately. */
export const TIMER_MS_MAX: number = 2 ** 31 - 1

/**
 * Says how to correct a host's clock. A minimal server has no NTP service, and every supported system
 * has a package `chrony`.
 */
export const NTP_FIX =
  'timedatectl set-ntp true (if NTP is not supported, install the package chrony and restart systemd-timedated first)'
