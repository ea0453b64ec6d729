/** Returns a stack or a volume to an earlier point. It says what will be lost, and asks first. */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import { at, listAt, textAt } from '../../lib/json/json.ts'
import type { RewindOutcomeJson, RewindPlan } from '../../rules/api/timeline.ts'
import { encodeFilters } from '../client.ts'
import { type Invocation, readFlag } from '../command.ts'
import { askToContinue } from '../confirm.ts'
import { awaitRestoreVerdicts } from '../service/verdict.ts'
import { waitForStack } from '../stack/wait-for-stack.ts'
import { escapeLine } from '../text/control-characters.ts'
import { parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { formatMoment, parseMoment } from '../volume/moment.ts'
import type { SubjectKind } from './follow.ts'
import { followTimeline } from './follow.ts'

type Subject = { readonly kind: SubjectKind; readonly name: string }

/** Waits if the wanted point is still being saved. */
export async function planRewind(
  given: Invocation,
  subject: Subject,
  Revision?: number,
): Promise<RewindPlan> {
  const { flags, world, client } = given
  const { kind, name } = subject
  const Point = readFlag(flags, 'at', (text, flag) =>
    formatMoment(parseMoment(text, flag, world.nowMs())),
  )
  if (Point !== undefined && Revision !== undefined)
    throw usageError('--at cannot be combined with --revision')
  const plan = (): Promise<RewindPlan> =>
    client.ask(`POST /${kind}s/:name/rewind/plan`, { name, body: { Point, Revision } })
  return plan().catch(async (error: unknown) => {
    // This is the status 409, which a plan has for no other reason.
    if (!isCode(error, 'already-exists')) throw error
    world.warn(messageOf(error))
    await followTimeline(given, subject, ({ Volumes }) => !Volumes.some(({ IsSaving }) => IsSaving))
    return plan()
  })
}

export async function goBack(
  given: Invocation,
  subject: Subject,
  revision?: number,
): Promise<void> {
  const { flags, world, client } = given
  const { kind, name } = subject
  const timeoutNs = kind === 'stack' ? readFlag(flags, 'timeout', parseDuration) : undefined
  const plan = await planRewind(given, subject, revision)
  await confirmPlan(given, kind, plan)
  const { ID } = await client.ask(`POST /${kind}s/:name/rewind`, { name, body: plan.Request })
  const endMs = world.nowMs() + (timeoutNs ?? Number.POSITIVE_INFINITY) / 1e6
  const advice = `'tsswarm ${kind} timeline ${name}' shows its progress`
  const timeline = flags.has('detach')
    ? undefined
    : await followTimeline(given, subject, ({ Rewinds, Volumes }) => {
        if (
          Rewinds.some((each) => each.ID === ID) &&
          !Volumes.some(({ RewindID }) => RewindID === ID)
        )
          return true
        if (world.nowMs() > endMs)
          throw refusal(
            `the time is over, but ${kind} ${name} goes on going back: ${advice}`,
            'deadline-exceeded',
          )
        return false
      })
  const outcome = timeline?.Rewinds.find((each) => each.ID === ID)
  if (flags.has('json'))
    world.print(
      JSON.stringify({
        Name: name,
        ID,
        ...plan.Request,
        Revision: plan.Revision,
        ...outcome,
        Uncovered: plan.Uncovered,
      }),
    )
  if (outcome?.Error !== undefined)
    throw refusal(describeFailure(subject, outcome), 'failed-precondition')
  if (!flags.has('json'))
    world.print(
      outcome
        ? describeSuccess(subject, plan, outcome)
        : `The ${kind} goes back in the background: ${advice}, and 'tsswarm volume cancel ${plan.Request.Sources[0]?.Volume}' ends it.`,
    )
  if (outcome === undefined) return
  const options = {
    isQuiet: flags.has('json') || flags.has('quiet'),
    timeoutMs: endMs - world.nowMs(),
    isRollback: true,
  }
  const services = await listServices(given, subject)
  const watched = services.map(({ Name }) => ({ kind: 'service', name: Name }) as const)
  const wait = async (): Promise<void> => {
    const { isInterrupted } = await waitForStack(given, services, options)
    const subjects = kind === 'stack' ? [...watched, { kind, name }] : watched
    if (!isInterrupted) await awaitRestoreVerdicts(given, subjects, options)
  }
  await wait().catch((error: unknown) => {
    throw refusal(
      `the data has gone back, but the services do not run: ${messageOf(error)}`,
      'failed-precondition',
    )
  })
}

async function confirmPlan(
  { flags, world }: Invocation,
  kind: SubjectKind,
  plan: RewindPlan,
): Promise<void> {
  const command = kind === 'stack' ? 'stack rollback --with-data' : 'volume restore --at'
  for (const effect of flags.has('yes') && flags.has('quiet') ? [] : plan.Effects)
    world.warn(effect)
  for (const warning of plan.Warnings) world.warn(`WARNING: ${warning}`)
  if (flags.has('yes')) return
  if (!world.isStdinTty)
    throw new Error(
      `${command} asks before it replaces data, and standard input is not a terminal: add --yes`,
    )
  await askToContinue(world, { command, warning: 'This replaces the present data.' })
}

function describeSuccess(
  subject: Subject,
  { Revision, Request, Uncovered = [], IsMixed, LeftJobs = [] }: RewindPlan,
  { Undo }: RewindOutcomeJson,
): string {
  const { kind, name } = subject
  const volumes = Request.Sources.map(({ Volume }) => Volume).join(', ')
  const data =
    IsMixed || Uncovered.length > 0
      ? `again, and earlier data in ${volumes}${IsMixed ? ', which is not from one instant' : ''}`
      : 'and its data again'
  const what = [
    kind === 'stack'
      ? `Stack ${name} has revision ${Revision} ${data}.`
      : `Volume ${name} has its earlier data again.`,
    ...Uncovered.map((place) => `This did not go back: ${escapeLine(place)}.`),
    ...LeftJobs.map((job) => `Job ${job} has not come back.`),
  ].join('\n')
  return Undo === undefined ? what : `${what}\nTo undo this, run: ${formatUndo(subject, Undo)}`
}

function describeFailure(
  subject: Subject,
  { Error: error, HasBegun, Undo }: RewindOutcomeJson,
): string {
  const { kind, name } = subject
  if (!HasBegun) return `${kind} ${name} did not go back, and is as it was: ${error}`
  const undo =
    Undo === undefined
      ? ''
      : `, or return to the data from before it with: ${formatUndo(subject, Undo)}`
  return `${kind} ${name} may have gone back only in part: ${error}\nrepeat the command${undo}`
}

function formatUndo({ kind, name }: Subject, point: string): string {
  return kind === 'stack'
    ? `tsswarm stack rollback --with-data --at ${point} ${name}`
    : `tsswarm volume restore ${name} --at ${point} --replace`
}

async function listServices(
  { client }: Invocation,
  { kind, name }: Subject,
): Promise<Parameters<typeof waitForStack>[1]> {
  const filters =
    kind === 'stack'
      ? { label: [`${STACK_LABEL}=${name}`] }
      : {
          id: (await client.ask('GET /volumes/:name', { name })).Users.map(
            ({ ServiceID }) => ServiceID,
          ),
        }
  if (filters.id?.length === 0) return []
  return listAt(await client.get('/services', { filters: encodeFilters(filters) }))
    .filter((service) => at(service, 'JobStatus') === undefined)
    .map((service) => ({
      ID: textAt(service, 'ID'),
      Name: textAt(service, 'Spec', 'Name'),
      Action: 'none',
    }))
}
