/** Holds the limits of Docker that several parts of tsswarm check. */

/** The data of a secret or config must be smaller than this. */
export const SECRET_BYTES_MAX = 512_000
export const CONFIG_BYTES_MAX = 1_024_000

/** The upper limit for a health check's `Retries`: the largest unsigned 32-bit integer. */
export const HEALTH_RETRIES_MAX: number = 2 ** 32 - 1

/** The highest user or group ID that Linux allows. */
export const OWNER_ID_MAX: number = 2 ** 32 - 2
