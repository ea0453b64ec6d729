/** Converts the secrets and configs of a Compose service to files in its containers. */

import { DEFAULT_FILE_MODE } from '../../lib/docker/defaults.ts'
import { compact, type Json, type JsonObject, listAt, textAt } from '../../lib/json/json.ts'
import { nameOfObject, type Rule, type ServiceContext } from './mapping.ts'

const KINDS = { secrets: 'Secret', configs: 'Config' } as const

/**
 * Returns the function that converts a service's `secrets` or `configs`. The converted spec refers
 * to secrets and configs by name only. They might not have IDs yet, because the same deployment
 * request can create them. The manager fills in the IDs.
 */
export function mapReferences(section: 'secrets' | 'configs'): Rule {
  const kind = KINDS[section]
  return (value, context) => [
    [
      ['TaskTemplate', 'ContainerSpec', `${kind}s`],
      listAt(value).map((reference) => toReference(reference, section, context)),
    ],
  ]
}

function toReference(
  reference: Json,
  section: 'secrets' | 'configs',
  context: ServiceContext,
): JsonObject {
  const source = textAt(reference, 'source')
  const mode = textAt(reference, 'mode')
  return compact({
    File: {
      Name: textAt(reference, 'target') || source,
      UID: textAt(reference, 'uid') || '0',
      GID: textAt(reference, 'gid') || '0',
      Mode: mode === '' ? DEFAULT_FILE_MODE : Number.parseInt(mode, 8),
    },
    [`${KINDS[section]}Name`]: nameOfObject(context, section, source),
  })
}
