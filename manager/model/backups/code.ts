/**
 * Names the code of a stack by a digest of its services, so that a backup can say which code wrote its
 * data. Revisions that run the same programs have the same digest, whatever their numbers of replicas.
 */
import { sha256 } from '../../../lib/crypto.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { emptyStackMarks, type StackMarks } from '../../../proto/gen/backups.ts'
import { emptyContainerSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { listRevisions, listStackServices } from '../stacks.ts'

/** Stored revisions never change, and each backup asks for all of them. */
const DIGESTS = new WeakMap<readonly ServiceSpec[], string>()

/** The orders of a node ask for the code of each of its volumes. */
const getKnownCodes = newDerived(['services'], () => new Map<string, string>())

/** Backups outlive releases, so the fields of the digest must stay as they are. */
export function digestCode(services: readonly ServiceSpec[]): string {
  return DIGESTS.getOrInsertComputed(services, () => {
    const lines = services.map((spec) => {
      const { image, command, args, env, secrets, configs } =
        spec.task?.container ?? emptyContainerSpec
      const files = [...secrets, ...configs].map(({ id }) => id).sort()
      return JSON.stringify([nameOfSpec(spec), image, command, args, env.toSorted(), files])
    })
    return sha256(new TextEncoder().encode(lines.sort().join('\n')))
      .subarray(0, 8)
      .toHex()
  })
}

/** Returns the digest of the services that the stack has now. */
export function getCode(view: View, stack: string): string {
  return digestCode(listStackServices(view, stack).flatMap(({ spec }) => spec ?? []))
}

export function findVolumeStack({ labels }: SwarmVolume): string | undefined {
  return labels.get(STACK_LABEL)
}

/** Returns the code of the volume's stack, or '' if it has no stack with services. */
export function getVolumeCode(view: View, volume: SwarmVolume): string {
  const stack = findVolumeStack(volume)
  if (stack === undefined) return ''
  return getKnownCodes(view).getOrInsertComputed(stack, () =>
    listStackServices(view, stack).length > 0 ? getCode(view, stack) : '',
  )
}

/** Returns the code that the home has noted in the current copy, or ''. */
export function getNotedCode(view: View, { id, nodeId, epoch }: SwarmVolume): string {
  const copies = view.nodes.get(nodeId)?.description?.volumeSupport?.copies
  const current = copies?.find(
    (copy) => copy.volumeId === id && copy.epoch === epoch && copy.kind !== 'standby',
  )
  return current?.code ?? ''
}

/** Returns the code that the volume's data belongs to. After a restore of the swarm, the home knows best. */
export function getDataCode(view: View, volume: SwarmVolume): string {
  const { restoredCode, backups } = volume
  const deployed = backups?.deployedCode ?? ''
  return (restoredCode && deployed === restoredCode && getNotedCode(view, volume)) || deployed
}

/** Returns the stored revision that fits the data of a backup. It may have been stored after the backup. */
export function findRevisionOf(
  view: View,
  stack: string,
  { code, revision }: Pick<StackMarks, 'code' | 'revision'> = emptyStackMarks,
): number | undefined {
  const fitting = listRevisions(view, stack).filter(({ services }) => digestCode(services) === code)
  return (fitting.find((each) => each.revision === revision) ?? fitting[0])?.revision
}

/** Returns the marks for a backup of the data that the volume has now. */
export function getPresentMarks(view: View, volume: SwarmVolume): StackMarks {
  const code = getDataCode(view, volume)
  const revision = findRevisionOf(view, findVolumeStack(volume) ?? '', { code, revision: 0 }) ?? 0
  return { ...emptyStackMarks, code, revision }
}
