/**
 * Converts a service's secret and config references to and from Docker's JSON: `{File: {Name, UID,
 * GID, Mode}, SecretID, SecretName}`. Each reference becomes a file in the service's containers.
 * For configs, the field names start with `Config` instead of `Secret`. User and group IDs are
 * numeric strings.
 */

import { OWNER_ID_MAX } from '../../lib/docker/limits.ts'
import { refusal } from '../../lib/errors.ts'
import { emptyFileReference, type FileReference } from '../../proto/gen/specs.ts'
import { count32, fieldsOf, group, object, type Shape, text, unsupported } from './shape.ts'

const owner: Shape<number> = {
  read: (json, path) => {
    const written = text.read(json, path)
    const id = /^\d{1,10}$/.test(written) ? Number(written) : Number.NaN
    if (id <= OWNER_ID_MAX) return id
    if (written === '') return 0
    throw refusal(`${path}: "${written}" is not a numeric user or group ID`)
  },
  write: String,
  isEmpty: () => false,
}

const { always } = fieldsOf<FileReference>()
const file = group<FileReference>(
  {
    Name: always('target', text),
    UID: always('uid', owner),
    GID: always('gid', owner),
    Mode: always('mode', count32),
  },
  { isAlways: true },
)

export const secretReference: Shape<FileReference> = object(emptyFileReference, {
  File: file,
  SecretID: always('id', text),
  SecretName: always('name', text),
})

export const configReference: Shape<FileReference> = object(emptyFileReference, {
  File: file,
  // In a config reference, Docker uses `Runtime` only to pass credentials to Windows containers.
  // tsswarm does not support Windows containers, so it refuses the field.
  Runtime: unsupported(),
  ConfigID: always('id', text),
  ConfigName: always('name', text),
})
