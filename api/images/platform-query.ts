/** Reads the `platform` parameters of the image routes. */
import { formatPlatform, type ImagePlatform, parsePlatform } from '../../lib/docker/platform.ts'
import { refusal } from '../../lib/errors.ts'
import { parseJson, textAt } from '../../lib/json/json.ts'
import type { ApiRequest } from '../request.ts'
import type { Api } from '../route.ts'

/** The API version that gave each request the parameter. As in Docker, it is ignored before. */
const SINCE = { create: 132, push: 146, history: 148, archive: 148, inspect: 149 } as const
/** The first API version in which an archive can be saved or loaded for several platforms. */
const SEVERAL_API_VERSION = 152

/** Returns the platforms that a request asks for. Each is `OS/ARCH[/VARIANT]` or an OCI object. */
export function listPlatforms(
  { backend }: Api,
  { query, version }: ApiRequest,
  request: keyof typeof SINCE,
): readonly ImagePlatform[] {
  if (version < SINCE[request]) return []
  const values = query.getAll('platform').filter((value) => value !== '')
  if (values.length > 1 && (request !== 'archive' || version < SEVERAL_API_VERSION))
    throw refusal('platform: only save and load take several platforms, since API version 1.52')
  return values.map((value) =>
    parsePlatform(value.startsWith('{') ? formatObject(value) : value, backend.local().platform),
  )
}

function formatObject(value: string): string {
  const object = parseJson(value)
  const os = textAt(object, 'os')
  const architecture = textAt(object, 'architecture')
  if (os === '' || architecture === '')
    throw refusal(`platform: ${value} must be a JSON object with "os" and "architecture"`)
  return formatPlatform({ os, architecture, variant: textAt(object, 'variant') })
}
