/** Reads the bodies of requests about a volume's data. Nodes are still named as the client did. */
import { refusal } from '../../../lib/errors.ts'
import { isObject } from '../../../lib/json/json.ts'
import {
  emptyVolumeAdopt,
  emptyVolumeBackup,
  emptyVolumeDiscard,
  emptyVolumeForget,
  emptyVolumeMove,
  emptyVolumePromote,
  emptyVolumeRestore,
  type VolumeAdopt,
  type VolumeBackup,
  type VolumeDiscard,
  type VolumeForget,
  type VolumeMove,
  type VolumePromote,
  type VolumeRestore,
} from '../../../proto/gen/volumes.ts'
import {
  count,
  fieldsOf,
  findMember,
  flag,
  maybe,
  type Outline,
  object,
  type Shape,
  text,
} from '../shape.ts'
import { backupDestination, backupSettings } from './volume-settings.ts'

export const moveRequest: Shape<VolumeMove> = object(
  emptyVolumeMove,
  { Node: fieldsOf<VolumeMove>().some('nodeId', text) },
  { required: ['Node'] },
)

const ofPromote = fieldsOf<VolumePromote>()
export const promoteRequest: Shape<VolumePromote> = object(emptyVolumePromote, {
  Node: ofPromote.some('nodeId', text),
  Force: ofPromote.some('force', flag),
})

const ofAdopt = fieldsOf<VolumeAdopt>()
export const adoptRequest: Shape<VolumeAdopt> = object(
  emptyVolumeAdopt,
  {
    Node: ofAdopt.some('nodeId', text),
    Empty: ofAdopt.some('empty', flag),
    Epoch: ofAdopt.some('epoch', count),
  },
  { required: ['Node'] },
)

export const backupRequest: Shape<VolumeBackup> = object(emptyVolumeBackup, {
  Settings: fieldsOf<VolumeBackup>().some('settings', maybe(backupSettings)),
})

const ofRestore = fieldsOf<VolumeRestore>()
export const restoreRequest: Shape<VolumeRestore> = object(emptyVolumeRestore, {
  Source: ofRestore.some('sourceName', text),
  Destination: ofRestore.some('destination', maybe(backupDestination)),
  Backup: ofRestore.some('snapshot', text),
  Node: ofRestore.some('nodeId', text),
  Replace: ofRestore.some('replace', flag),
  AllowInconsistent: ofRestore.some('allowInconsistent', flag),
})

export const cancelRequest: Shape<Record<string, never>> = object({}, {})

const ofDiscard = fieldsOf<VolumeDiscard>()
export const discardRequest: Shape<VolumeDiscard> = object(emptyVolumeDiscard, {
  Node: ofDiscard.some('nodeId', text),
  Epoch: ofDiscard.some('epoch', count),
})

export const forgetRequest: Shape<VolumeForget> = object(emptyVolumeForget, {
  Force: fieldsOf<VolumeForget>().some('force', flag),
})

/**
 * Reads a body, and refuses unknown fields. A misspelt `Node` would otherwise delete the copies on
 * all nodes, and a misspelt `Backup` would restore the newest one.
 */
export function readStrictly<T>(shape: Shape<T>, body: unknown): T {
  refuseUnknown(shape.fields, body, '')
  return shape.read(body ?? {}, '')
}

function refuseUnknown(fields: Outline | undefined, json: unknown, path: string): void {
  if (fields === undefined || !isObject(json)) return
  const known = Object.keys(fields).map((name) => name.toLowerCase())
  const unknown = Object.keys(json).find((name) => !known.includes(name.toLowerCase()))
  if (unknown !== undefined) throw refusal(`unknown field ${path}${unknown}`)
  for (const [name, field] of Object.entries(fields))
    refuseUnknown(field.fields, findMember(json, name), `${path}${name}.`)
}
