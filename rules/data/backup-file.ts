/** Defines the rules by which clients and daemons exchange a backup file of the swarm. */
import { refusal } from '../../lib/errors.ts'

/** The request header with the password in base64. No log records it. */
export const BACKUP_PASSWORD_HEADER = 'Tsswarm-Backup-Password'
/** The reply header with the images that a new backup lacks, as JSON in base64. */
export const MISSING_IMAGES_HEADER = 'Tsswarm-Missing-Images'

const PASSWORD_BYTES_MIN = 8
const PASSWORD_BYTES_MAX = 1_024

/** Throws unless the password is fit for a new backup. */
export function checkNewPassword({ length }: Uint8Array): void {
  if (length < PASSWORD_BYTES_MIN || length > PASSWORD_BYTES_MAX)
    throw refusal(
      `the password of a backup protects every secret of the swarm, and must have between ${PASSWORD_BYTES_MIN} and ${PASSWORD_BYTES_MAX} characters`,
    )
}
