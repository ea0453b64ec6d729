/** Judges the volumes' data after a restore of the swarm: whether it fits the code, and the other data. */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import type { CopyJson, VolumeStatus } from '../../rules/api/volume-status.ts'
import { FIT_LOSS_MS } from '../../rules/data/backup-sets.ts'
import { formatMinute } from '../volume/phrases.ts'

/** `notes` say what the user must still do. `failures` make the command fail. */
export type Ending = { readonly notes: readonly string[]; readonly failures: readonly string[] }

type Outcome = Pick<VolumeStatus['Outcomes'][number], 'Kind' | 'Cause' | 'Error' | 'BackupFacts'>
type Volume = Pick<VolumeStatus, 'Name' | 'Labels' | 'OtherCode'> & {
  readonly Outcomes: readonly Outcome[]
  readonly Copies?: readonly Pick<CopyJson, 'Epoch' | 'Node' | 'IsFound'>[]
}

/** Returns whether the managers are still choosing a copy that has survived, or putting it in place. */
export function isUnsettled({ State, Users, Standbys }: VolumeStatus): boolean {
  if (Users.length === 0) return false
  if (State === 'home-down' || State === 'home-removed') return Standbys.length > 0
  return ['searching', 'adopting', 'promoting', 'setting-up'].includes(State)
}

export function judgeRestoredData(volumes: readonly Volume[]): Ending {
  const restored = volumes.flatMap(({ Name, Labels, Outcomes }) => {
    const last = Outcomes.findLast(({ Kind, Error: error }) => Kind === 'restore' && !error)
    const facts = last?.Cause === 'lost-home' ? last.BackupFacts : undefined
    return facts ? { ...facts, name: Name, stack: Labels[STACK_LABEL] ?? '' } : []
  })
  const notes = volumes.flatMap(nameKeptCopies)
  const failures = volumes.flatMap(({ OtherCode }) => OtherCode ?? [])
  for (const { name, Misfit, NewerAt, CreatedAt } of restored) {
    if (Misfit)
      failures.push(
        `volume ${name} may not fit its services, because ${Misfit}: deploy the Compose file of ${formatMinute(CreatedAt)}, or choose other data with 'tsswarm volume backups ${name}'`,
      )
    if (NewerAt === undefined) continue
    const text = `volume ${name} has a newer backup of ${formatMinute(NewerAt)}, which does not fit the rest of its stack: see 'tsswarm volume backups ${name}', and restore it with --backup ID if you need it`
    if (Date.parse(NewerAt) - Date.parse(CreatedAt) > FIT_LOSS_MS) failures.push(text)
    else notes.push(`WARNING: ${text}`)
  }
  for (const [stack, all] of Map.groupBy(restored, (each) => each.stack)) {
    const revision = all.find((each) => each.ReturnedRevision)?.ReturnedRevision
    if (revision)
      notes.push(
        `WARNING: stack ${stack} went back to revision ${revision}, because its last deployment has no backup of the data: deploy it again`,
      )
    const isOneInstant = all.every((each) => each.OneInstant && each.Set === all[0]?.Set)
    if (stack !== '' && all.length > 1 && !isOneInstant)
      notes.push(
        `WARNING: volumes ${all.map(({ name }) => name).join(', ')} are not from one instant, so one may name data that another one lacks`,
      )
  }
  return { notes, failures }
}

function nameKeptCopies({ Name, Outcomes, Copies = [] }: Volume): readonly string[] {
  if (!Outcomes.some(({ Kind, Error: error }) => Kind === 'promote' && !error)) return []
  return Copies.filter(({ IsFound }) => IsFound).map(
    ({ Epoch, Node }) =>
      `WARNING: volume ${Name} keeps copy ${Epoch} on ${Node}, which may have writes that its standby lacked: see 'tsswarm volume status ${Name}'`,
  )
}
