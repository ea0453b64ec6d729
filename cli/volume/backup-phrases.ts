/** Says what a backup holds, for the result of a backup or a restore. */
import type { BackupFactsJson } from '../../rules/api/volume-status.ts'

const METHODS: Readonly<Record<string, string>> = {
  snapshot: 'from a snapshot',
  stopped: 'while no task ran',
  live: 'from files that could change, on which a database may be corrupt',
}
const ORIGINS: Readonly<Record<string, string>> = {
  'replaced-data': 'before or after a replacement of the data',
  'other-volume': 'of another volume of this name',
  'other-swarm': 'by another swarm',
}

/** Returns the words that follow the id of a restored backup. */
export function describeRestored(facts: BackupFactsJson | undefined, time: string): string {
  if (facts === undefined) return ''
  const parts = [`made ${time}`, METHODS[facts.Method], ORIGINS[facts.Origin]]
  const misfit = facts.Misfit ? `, but may not fit its services, because ${facts.Misfit}` : ''
  return ` (${parts.filter(Boolean).join(', ')})${describeEmptiness(facts)}${misfit}`
}

/** Returns the words that follow the id of a new backup. */
export function describeMade(facts: BackupFactsJson | undefined): string {
  return `${describeEmptiness(facts)}${facts ? describeSet(facts) : ''}`
}

function describeSet({ Set: set, OneInstant, Missing }: BackupFactsJson): string {
  if (Missing !== undefined)
    return `, but ${Missing.join(', ')} got no backup with it, so a restore of the swarm takes an earlier one`
  if (set === undefined) return ''
  return `, together with the other volumes of its stack${OneInstant ? ' at one instant' : ', but not at one instant'}`
}

function describeEmptiness(facts: BackupFactsJson | undefined): string {
  return facts?.Empty ? ', which holds no data' : ''
}
