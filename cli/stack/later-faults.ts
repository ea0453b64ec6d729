/**
 * Adds the faults that the later stages of a deployment would find to the error of an earlier one:
 * those of builds, of mounted files, and the managers' refusals. Nothing is built or changed.
 */

import type { RestOptions } from '../../lib/compose/faults/all-faults.ts'
import { Refusals } from '../../lib/compose/faults/refusal-list.ts'
import type { Project } from '../../lib/compose/project.ts'
import { SwarmError } from '../../lib/errors.ts'
import { compact, type Json, listAt, objectAt, setAt, textAt } from '../../lib/json/json.ts'
import type { DeploymentBody, RouteEdit } from '../../rules/api/stacks.ts'
import { locateError, type Origin } from '../../rules/stack/locate-error.ts'
import { listBuilds } from '../../rules/stack/map-build.ts'
import { findServiceKey, type StackContext } from '../../rules/stack/mapping.ts'
import { listOpenFaults } from '../../rules/stack/plan-faults.ts'
import {
  findValidRest,
  isOpenList,
  listTrueRefusals,
  type ValidRest,
} from '../../rules/stack/valid-rest.ts'
import { changeWorld, type Invocation } from '../command.ts'
import { DaemonRefusal } from '../daemon-refusal.ts'
import { buildImages } from './build-images.ts'
import { withProjectFiles } from './folders/bind-mounts.ts'
import { MOUNTS } from './folders/binds.ts'
import { isPreviewOf } from './preview-images.ts'
import { readExpiry } from './previews.ts'
import { prepareRoutes } from './route-edit.ts'
import { findForeignInput, openBuilder } from './stack-builder.ts'
import type { StoredSettings } from './stored-settings.ts'

type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>

export type Files = Pick<StackContext, 'stack' | 'repository' | 'read'> & {
  readonly isPlan: boolean
  readonly stored: StoredSettings
  /** The client for builds, if those have other rights than the deployment. */
  readonly buildClient?: Invocation['client'] | undefined
  /** Loads the project again. */
  readonly reload: (options: RestOptions<Project>) => unknown
}

/** With other statuses, the plan has failed and says nothing about the stack. */
const REFUSED: readonly unknown[] = [400, 403, 409, 501]

/** Runs a stage. If it refuses the files, the error also lists the faults of the other stages. */
export async function withLaterFaults<T>(
  given: CommandContext,
  files: Files,
  stage: () => T | Promise<T>,
): Promise<T> {
  try {
    return await stage()
  } catch (error) {
    if (!isOpenList(error)) throw error
    return throwAllFaults(given, files, [error])
  }
}

/** Throws the faults that were `found`, with those of the other stages. */
export async function throwAllFaults(
  given: CommandContext,
  files: Files,
  found: readonly SwarmError[],
): Promise<never> {
  const refusals = new Refusals()
  for (const error of found) refusals.add(error)
  await checkRest(withoutNotes(given), files, refusals)
  throw refusals.toError()
}

/** Throws the refusals that a plan foresees. The deployment itself is checked again. */
export async function checkAhead(
  { client, flags }: CommandContext,
  deployment: DeploymentBody,
  origin: Origin & { readonly isPlan: boolean; readonly listsSwaps?: boolean },
): Promise<void> {
  const confirmed = [...flags.list('leave-volume'), ...client.acceptedLosses]
  const body = compact({ ...deployment, LeaveVolumes: confirmed[0] ? confirmed : undefined })
  const plan = await client
    .ask('POST /stacks/:name', { name: origin.stack, plan: true, body })
    .catch((error: unknown) => {
      if (!(error instanceof SwarmError)) throw error
      if (error instanceof DaemonRefusal && REFUSED.includes(error.facts['status']))
        throw locateError(error, error.refusal, origin)
      return { Refusal: undefined, Swaps: undefined }
    })
  // If nothing else is wrong, a terminal asks about the swaps later.
  if (!origin.listsSwaps && (plan.Refusal === undefined || origin.isPlan)) return
  const message = listOpenFaults(plan, origin.isPlan).join('\n')
  if (message !== '')
    throw locateError(new SwarmError('permission-denied', message), { message }, origin)
}

/** Returns a context for a trial, whose notes the real run prints. */
export function withoutNotes(given: CommandContext): CommandContext {
  return { ...given, world: changeWorld(given.world, { warn: () => undefined }) }
}

async function checkRest(given: CommandContext, files: Files, refusals: Refusals): Promise<void> {
  const { flags, client } = given
  const { stack, repository, read, stored, isPlan } = files
  const rest = findValidRest(files.reload, files)
  if (rest === undefined) return
  const { project } = rest
  const context = { project, stack, repository, read, notes: new Map() }
  const keep = (error: unknown): undefined => {
    if (!(error instanceof SwarmError)) throw error
    if (isOpenList(error)) refusals.add(error)
  }
  const routes = refusals.attempt(() => prepareRoutes(flags, { project, stack, stored }))
  for (const fault of routes?.faults ?? []) refusals.add(fault)
  const builds = flags.has('no-build') ? [] : (refusals.attempt(() => listBuilds(context)) ?? [])
  const builder = await openBuilder(
    given,
    { ...files, foreignInput: findForeignInput(project) },
    builds.length > 0,
  )
  const isPreview = isPreviewOf(flags, stored)
  const options = { stack, repository, isPlan: true, ownImages: new Map(), builder, extended: [] }
  await buildImages(given, builds, { ...options, isPreview }).catch(keep)
  const sent = await withProjectFiles(rest.objects, context, { client, isPreview, isPlan }).catch(
    keep,
  )
  const services = sent?.objects.Services ?? rest.objects.Services.map(withoutBinds)
  const body = compact({
    ...(sent?.objects ?? rest.objects),
    Services: services.map((spec) => ({ Spec: objectAt(spec) })),
    Prune: flags.has('prune') || undefined,
    RouteEdit: routes?.edit && withoutLostRoutes(routes.edit, rest, stack),
    ...readExpiry(flags),
    EnvRevision: stored.envRevision,
  })
  const origin = { project, stack, services, isPlan, listsSwaps: true }
  await checkAhead(given, body, origin).catch((error: unknown) => {
    for (const fault of listTrueRefusals(error, rest.hasAllMounts && sent !== undefined))
      refusals.add(fault)
  })
}

/** The managers would blame a route for a service that only the rest lacks. */
function withoutLostRoutes(
  edit: RouteEdit,
  { project, objects }: ValidRest,
  stack: string,
): RouteEdit {
  const keys = objects.Services.map((spec) => findServiceKey(project, stack, textAt(spec, 'Name')))
  return { ...edit, Add: (edit.Add ?? []).filter(({ Service }) => keys.includes(Service)) }
}

/** A folder of the project is no path of a host, and needs no grant. */
function withoutBinds(spec: Json): Json {
  const mounts = listAt(spec, ...MOUNTS).filter((mount) => textAt(mount, 'Type') !== 'bind')
  return setAt(spec, MOUNTS, mounts)
}
