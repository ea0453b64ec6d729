/**
 * The format in which `tsswarm` sends build secrets to `POST /build`. They are too large for a
 * header, and the archive is written to disk. So the body starts with one line of JSON, and the
 * archive follows. The parameter `remote` announces the line.
 */
import { SECRET_BYTES_MAX } from '../docker/limits.ts'
import { refusal } from '../errors.ts'
import { at, isObject, parseJson, textAt } from '../json/json.ts'

export type BuildInputs = {
  readonly secrets: ReadonlyMap<string, Uint8Array>
  /** The URL of the build context, or an empty string. */
  readonly remote: string
}

export const INPUTS_REMOTE = 'tsswarm-inputs'
const LINE_BYTES_MAX = 4 * 1024 * 1024

/** Returns the line, with its line end. Throws if the secrets are too large. */
export function formatBuildInputs({ secrets, remote }: BuildInputs): string {
  const entries = [...secrets].map(([id, data]) => [
    id,
    Buffer.from(checkSecret(id, data)).toString('base64'),
  ])
  const line = JSON.stringify({ Secrets: Object.fromEntries(entries), Remote: remote })
  checkInputsSize(line.length)
  return `${line}\n`
}

/** Parses the line. An error never quotes it. */
export function parseBuildInputs(line: string): BuildInputs {
  const json = parseJson(line)
  const given = at(json, 'Secrets')
  if (!isObject(given))
    throw refusal(
      `with remote=${INPUTS_REMOTE}, the body must start with a line of JSON that has Secrets`,
    )
  const secrets = Object.entries(given).map(([id, text]) => {
    if (typeof text !== 'string' || /[^\w+/=-]/.test(text))
      throw refusal(`secret ${id}: must be a string in base64`)
    return [id, checkSecret(id, Buffer.from(text, 'base64'))] as const
  })
  return { secrets: new Map(secrets), remote: textAt(json, 'Remote') }
}

/** Throws if the line is too long. */
export function checkInputsSize(sizeBytes: number): void {
  if (sizeBytes > LINE_BYTES_MAX)
    throw refusal(
      `the encoded secrets of the build are larger than ${LINE_BYTES_MAX} bytes: send fewer`,
    )
}

function checkSecret(id: string, data: Uint8Array): Uint8Array {
  if (data.length <= SECRET_BYTES_MAX) return data
  throw refusal(
    `secret ${id} is larger than ${SECRET_BYTES_MAX} bytes: use a bind mount for large files`,
  )
}
