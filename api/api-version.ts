/**
 * Parses Docker Engine API versions, and rejects unsupported ones with Docker's error messages.
 * Versions are represented as integers: 141 means 1.41.
 */
import { refusal } from '../lib/errors.ts'

export const API_VERSION_MIN = 124
export const API_VERSION_MAX = 155

/**
 * Converts a version such as `1.41` to 141. Throws SwarmError `invalid-argument` if the version is
 * unsupported or older than `min`.
 */
export function parseApiVersion(text: string, min: number = API_VERSION_MIN): number {
  const [major = '', minor = ''] = text.split('.')
  const version = Number(major) * 100 + Number(minor)
  if (Number(major) < 1 || (Number(major) === 1 && version < min))
    throw refusal(
      `client version ${text} is too old. Minimum supported API version is ${formatApiVersion(min)}, please upgrade your client to a newer version`,
    )
  if (Number(major) > 1 || version > API_VERSION_MAX)
    throw refusal(
      `client version ${text} is too new. Maximum supported API version is ${formatApiVersion(API_VERSION_MAX)}`,
    )
  return version
}

export function formatApiVersion(version: number): string {
  return `${Math.floor(version / 100)}.${version % 100}`
}
