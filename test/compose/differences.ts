/**
 * Compares the answers of Docker Compose and tsswarm to one story. A difference is only excused by a
 * row of the table in docs/compose-files.md#differences-from-docker-compose. Keep each excuse as
 * narrow as its row, so that it hides no loss of data.
 */
import { posix } from 'node:path'
import { flagAt, objectAt } from '../../lib/json/json.ts'
import { type Answers, STEPS, type Step } from './play.ts'
import { findLender } from './service-keys.ts'
import type { Mount, Service, Story } from './story.ts'

export type Comparison = {
  readonly story: Story
  readonly compose: Answers
  readonly swarm: Answers
}

/** One fact of a service that differs. A system that lacks the fact has the value undefined. */
type Difference = {
  readonly all: Comparison
  readonly step: Step
  readonly service: Service
  /** The first word of the fact's name, such as `owner`. */
  readonly kind: string
  /** The rest of the name, such as a path. */
  readonly subject: string
  /** The innermost mount that holds the subject. */
  readonly mount: Mount | undefined
  readonly compose: string | undefined
  readonly swarm: string | undefined
}

export type Verdict = {
  /** The rows that have excused a difference. */
  readonly rows: ReadonlySet<string>
  /** One line for each difference without an excuse. */
  readonly faults: readonly string[]
}

/** The excuses, by the first column of their row. */
export const EXCUSES: Readonly<Record<string, (difference: Difference) => boolean>> = {
  '`restart`': isRestartedAnyway,
  '`network_mode`': isOfSharedNetwork,
  '`depends_on`': ({ service, step, all, swarm }) =>
    service.isJob &&
    swarm === undefined &&
    all.swarm[step]?.[`${service.name} starts`] === undefined &&
    (step === 'change'
      ? !isChanged(service, all.story) && !mountsChange(service, all.story)
      : step === 'repeat' || step === 'revive'),
  'files outside volumes': ({ mount, kind, compose, swarm, step, all, service }) => {
    // Docker's tmpfs gets the mode of its mount point, which only a used container has.
    if (mount?.kind === 'tmpfs' && kind === 'mode' && swarm !== undefined)
      return isAfter(step, 'change') && step !== 'return'
    const isOutside = mount?.kind === 'none' || mount?.kind === 'tmpfs'
    const isGone = isOutside && compose !== undefined && swarm === undefined
    return isGone && hasStarted(all.swarm, service, 'write', step)
  },
  'host name': ({ kind, service, compose, swarm, all }) => {
    if (kind !== 'hostname' || ![compose, swarm].every((each) => /^(?:kept|new)/.test(each ?? '')))
      return false
    const hasData = service.mounts.some((mount) => !mount.isReadOnly && isKept(mount, all.story))
    return swarm === 'kept' || !hasData || 'scale' in service.keys
  },
  names: ({ kind, subject, compose, swarm, all, step }) => {
    if (kind === 'resolver') return swarm === `tsswarm.internal ${compose}`
    if (kind !== 'name') return false
    if (subject.startsWith(`${all.story.name}-`) || subject.includes('.test:'))
      return swarm === 'unknown'
    // A virtual IP stays while its service is down.
    const isDown = ({ name, port }: Service): boolean =>
      subject.endsWith(`:${port}`) && all.compose[step]?.[`${name} running`] === '0'
    if (compose === 'unknown' && swarm === 'no answer') return all.story.services.some(isDown)
    if (subject.startsWith('linked-') && compose === 'unknown') return true
    return compose === 'itself at its own address' && swarm === 'itself at another address'
  },
  updates: ({ kind, step, service, all }) =>
    kind === 'overlap' &&
    step === 'change' &&
    (!service.mounts.some((mount) => !mount.isReadOnly && isKept(mount, all.story)) ||
      'scale' in service.keys),
  'changed files': (difference) =>
    difference.step === 'change' &&
    ['starts', 'signal'].includes(difference.kind) &&
    difference.compose === undefined &&
    mountsChange(difference.service, difference.all.story),
  'folders with data': isOfDataFolder,
  'other files of the project': (difference) => {
    const { mount, all } = difference
    if (mount?.kind !== 'project' || isKept(mount, all.story)) return false
    return isOfReadOnlyCopy(difference)
  },
  '`secrets`, `configs`': (difference) =>
    (difference.mount?.kind === 'secret' || difference.mount?.kind === 'config') &&
    isOfReadOnlyCopy(difference),
  'anonymous volumes': ({ mount, step, swarm, subject, kind, service, all }) => {
    if (mount?.kind !== 'anonymous') return false
    // These begin again with the image's files, and the deployment warns of that.
    if (service.isJob || 'scale' in service.keys) {
      const isAsInImage = !posix.basename(subject).startsWith('by-') || swarm === undefined
      return kind !== 'write' && isAsInImage && hasStarted(all.swarm, service, 'write', step)
    }
    if (step !== 'return') return false
    return swarm === all.swarm.revive?.[`${service.name} ${kind} ${subject}`]
  },
}

export function compare(all: Comparison): Verdict {
  const rows = new Set<string>()
  const faults: string[] = []
  for (const step of STEPS) {
    const [compose = {}, swarm = {}] = [all.compose[step], all.swarm[step]]
    const failure = compose['failure'] ?? swarm['failure']
    if (failure !== undefined) {
      faults.push(`${step}: ${'failure' in compose ? 'Compose' : 'tsswarm'} failed: ${failure}`)
      break
    }
    for (const name of new Set([...Object.keys(compose), ...Object.keys(swarm)])) {
      if (compose[name] === swarm[name]) continue
      const difference = toDifference(all, step, name)
      const row = Object.keys(EXCUSES).find((each) => EXCUSES[each]?.(difference))
      if (row !== undefined) rows.add(row)
      else
        faults.push(`${step}: ${name} is ${compose[name]} under Compose, and ${swarm[name]} here`)
    }
  }
  return { rows, faults }
}

function toDifference(all: Comparison, step: Step, name: string): Difference {
  const [owner, kind = '', subject = ''] = name.split(' ')
  const service = all.story.services.find((each) => each.name === owner)
  if (service === undefined) throw new Error(`the fact "${name}" belongs to no service`)
  const [mount] = service.mounts
    .filter(({ target }) => `${subject}/`.startsWith(`${target}/`))
    .toSorted((a, b) => b.target.length - a.target.length)
  const [compose, swarm] = [all.compose[step]?.[name], all.swarm[step]?.[name]]
  return { all, step, service, kind, subject, mount, compose, swarm }
}

function isAfter(step: Step, other: Step): boolean {
  return STEPS.indexOf(step) > STEPS.indexOf(other)
}

/** Returns whether the service has started after the first step, and up to the last one. */
function hasStarted(answers: Answers, { name }: Service, first: Step, last: Step): boolean {
  return STEPS.some(
    (step) => isAfter(step, first) && !isAfter(step, last) && answers[step]?.[`${name} starts`],
  )
}

/** Compose leaves a service without `restart` down until the next deployment. */
function isRestartedAnyway({ all, step, service, kind, subject }: Difference): boolean {
  const isOnlyUpHere = ({ name, keys }: Service, when: Step): boolean =>
    !('restart' in keys) &&
    all.compose[when]?.[`${name} running`] === '0' &&
    all.swarm[when]?.[`${name} running`] !== '0'
  if (step === 'revive') return kind === 'starts' && isOnlyUpHere(service, 'reboot')
  if (step !== 'crash' && step !== 'reboot') return false
  const isNamed = ({ port }: Service): boolean => kind === 'name' && subject.endsWith(`:${port}`)
  return all.story.services.some(
    (each) => (each === service || isNamed(each)) && isOnlyUpHere(each, step),
  )
}

/** Under Compose, a service loses its network with its lender, and may start too early after a reboot. */
function isOfSharedNetwork({ all, step, service, kind, subject }: Difference): boolean {
  return all.story.services.some((each) => {
    const lender = findLender(each.keys)
    const isNamed = kind === 'name' && subject.endsWith(`:${each.port}`)
    if (lender === undefined || (each !== service && !isNamed)) return false
    const isDown =
      all.compose.reboot?.[`${each.name} running`] === '0' && each.keys['restart'] !== 'no'
    if (step === 'reboot') return isDown
    if (step === 'revive') return isDown && kind === 'starts'
    const kinds = ['name', 'addresses', 'hostname-address', 'signal', 'starts']
    return step === 'crash' && lender === all.story.victim && kinds.includes(kind)
  })
}

/** Returns whether tsswarm keeps the mount's files in a volume. */
function isKept({ kind, source }: Mount, { services }: Story): boolean {
  if (kind !== 'project') return kind === 'volume' || kind === 'anonymous'
  const sharers = services.filter(({ mounts }) => mounts.some((each) => each.source === source))
  const isWritten = sharers
    .flatMap(({ mounts }) => mounts)
    .some((each) => each.source === source && !each.isReadOnly && !each.target.includes('nginx'))
  if (!isWritten || posix.extname(source) !== '') return false
  return !['./conf', './site'].includes(source) || !sharers.some(({ keys }) => 'scale' in keys)
}

/** Returns whether the user changes a file that the service mounts, or that restarts it too. */
function mountsChange({ mounts, keys }: Service, story: Story): boolean {
  const sources: Readonly<Record<string, string>> = {
    'from-file': './app.conf',
    key: './private.key',
    inline: './app.env',
    token: './app.env',
  }
  const paths = [...Object.keys(story.changed), ...story.deleted].map((path) => `./${path}/`)
  const isTouched = ({ source }: Mount): boolean =>
    paths.some((path) => path.startsWith(`${sources[source] ?? source}/`))
  const follows = (other: Service): boolean =>
    (flagAt(objectAt(keys, 'depends_on'), other.name, 'restart') ||
      findLender(keys) === other.name) &&
    mountsChange(other, story)
  return mounts.some(isTouched) || story.services.some(follows)
}

/** Returns whether the service's definition changes. */
function isChanged({ keys }: Service, { changed }: Story): boolean {
  const variable = changed['.env']?.includes('TAG=2') ? '$TAG' : '$LEVEL'
  return '.env' in changed && JSON.stringify(keys).includes(variable)
}

function isOfDataFolder({ mount, all, kind, subject, swarm, compose, step }: Difference): boolean {
  if (mount?.kind !== 'project' || !isKept(mount, all.story)) return false
  if (subject.endsWith('/.tsswarm-upload')) return true
  const path = posix.join(mount.source, subject.slice(mount.target.length))
  if (all.story.deleted.includes(path)) return compose === undefined && isAfter(step, 'repeat')
  // Every user may write to the folders, and a new one belongs to the container's user.
  if (kind === 'write') return swarm === 'done'
  if (kind === 'mode' && swarm === 'drwxrwxrwx') return compose !== undefined
  if (kind === 'owner' && subject === mount.target)
    return ['./missing', './empty'].includes(mount.source)
  return posix.basename(subject).startsWith('by-') && compose === undefined
}

/** A copy has its own owner and mode, and refuses writes. Its text must be the user's. */
function isOfReadOnlyCopy({ kind, subject, compose, swarm }: Difference): boolean {
  if (kind === 'write') return swarm === 'refused'
  if (posix.basename(subject).startsWith('by-')) return swarm === undefined
  if (kind === 'text') return compose === 'written;' || compose === ''
  return compose !== undefined && swarm !== undefined
}
