/** A Finding is one fact about a service. `survival.ts` joins them into a row of the table. */
import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import type { ServiceProtectionJson, WeaknessJson } from '../../../rules/api/protection.ts'
import { parseConstraint } from '../constraint.ts'
import { findStackName } from '../stacks.ts'

export type Survival = {
  readonly level: ServiceProtectionJson['Survives']
  readonly text: string
  /** Whether the service runs again all the same, so that those which need it do too. */
  readonly isRunning?: boolean
}

export type Weakness = Omit<WeaknessJson, 'Services' | 'IsSerious'> & {
  readonly IsSerious?: boolean
}

export type Finding = {
  readonly survival?: Survival | undefined
  /** Limits a survival that is otherwise certain. */
  readonly caveat?: string
  readonly loss?: {
    readonly level: ServiceProtectionJson['Loses']
    readonly text: string
    readonly ms?: number
  }
  /** `ms` is how far they go back, and negative if there is none. `everyMs` is their period. */
  readonly backups?: {
    readonly ms: number
    readonly text: string
    readonly everyMs?: number | undefined
  }
  readonly open?: string
  readonly weakness?: Weakness | undefined
  readonly pending?: string | undefined
  readonly note?: string
}

export const ADD_HOST = 'tsswarm machine add HOST'

export function fails(reason: string): Survival {
  return { level: 'no', text: `no: ${reason}` }
}

export function isUnsure(reason: string): Survival {
  return { level: 'unknown', text: `unknown: ${reason}` }
}

export const BEING_SET_UP: Survival = { level: 'pending', text: 'being set up' }

/** Returns the service's key in its Compose file. */
export function keyOf(service: Service): string {
  const prefix = `${findStackName(service)}_`
  const name = nameOf(service)
  return name.startsWith(prefix) ? name.slice(prefix.length) : name
}

/** Returns a `service update`, and the change without which the next deployment would undo it. */
export function toUpdate(
  service: Service,
  flags: readonly string[],
  change: string,
): Pick<Weakness, 'Command' | 'Compose'> {
  return {
    Command: ['tsswarm service update', ...flags.map(quote), nameOf(service)].join(' '),
    Compose: findStackName(service) && `services.${keyOf(service)}: ${change}`,
  }
}

/** Returns the constraints that name one node, which a new host could never meet. */
export function listPins({ spec }: Service): readonly string[] {
  return (spec?.task?.placement?.constraints ?? []).filter((text) => {
    const { key, operator } = parseConstraint(text)
    return operator === '==' && /^node\.(?:id|hostname)$/i.test(key)
  })
}

export function toConstraintRemoval(
  service: Service,
  constraints: readonly string[],
): Pick<Weakness, 'Command' | 'Compose'> {
  const flags = constraints.flatMap((text) => ['--constraint-rm', text])
  const change = `remove ${constraints.join(' and ')} from deploy.placement.constraints`
  return toUpdate(service, flags, change)
}

export function quote(word: string): string {
  return /^[\w.,:/=@-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`
}
