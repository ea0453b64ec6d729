/** Decides how much of a node's list of volumes and copies the managers store. */
import { STACK_NAME } from '../../lib/docker/names.ts'
import { encodeNodeCopy, type NodeCopy, type VolumeSupport } from '../../proto/gen/objects.ts'
import { VOLUME_NAME } from '../../rules/volume-options.ts'

/** A node must fit into one log entry, also with the most volumes and the longest names. */
const COPIES_BYTES_MAX = 300_000
const FILLING_MAX = 50
const LATE_MAX = 200
const SOURCES_MAX = 200
const SOURCES_LENGTH_MAX = 500

/** A copy that cannot be stored makes the list partial. A refusal would lock its node out. */
export function toStoredSupport(support: VolumeSupport): VolumeSupport {
  const volumes = support.volumes.map((volume) =>
    /^[ -~]{0,64}$/.test(volume.database) ? volume : { ...volume, database: '' },
  )
  const names = new Set(volumes.map(({ name }) => name))
  const filling = new Map(
    [...support.filling].filter(([name]) => names.has(name)).slice(0, FILLING_MAX),
  )
  const copies = takeFitting(support.copies.filter(isPrintable))
  const isPartial = support.isPartial || copies.length < support.copies.length
  const lateSyncs = new Map(
    [...support.lateSyncs].filter(([name]) => VOLUME_NAME.test(name)).slice(0, LATE_MAX),
  )
  const copySources = new Map(
    [...support.copySources]
      .filter(
        ([name, sources]) =>
          VOLUME_NAME.test(name) &&
          sources.length <= SOURCES_LENGTH_MAX &&
          sources.split(',').every((each) => STACK_NAME.test(each)),
      )
      .slice(0, SOURCES_MAX),
  )
  return { ...support, volumes, copies, isPartial, filling, lateSyncs, copySources }
}

function isPrintable({ name, volumeId, key, code }: NodeCopy): boolean {
  return (name === '' || VOLUME_NAME.test(name)) && /^\P{Cc}{0,512}$/u.test(volumeId + key + code)
}

/** Live copies come first, because they decide which data is the newest. */
function takeFitting(copies: readonly NodeCopy[]): readonly NodeCopy[] {
  let bytes = 0
  return copies
    .toSorted((a, b) => Number(b.kind === 'live') - Number(a.kind === 'live'))
    .filter((copy) => {
      // Each entry of a list also takes a tag and a length.
      bytes += encodeNodeCopy(copy).length + 3
      return bytes <= COPIES_BYTES_MAX
    })
}
