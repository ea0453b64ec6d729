/**
 * `tsswarm stack deploy` converts the Compose project to networks, secrets, configs and services,
 * builds its images, pins them to their digests, and sends everything in one request. Then it waits
 * for all services to converge.
 */

import { runOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { loadProject, readProjectName } from '../../lib/compose/project.ts'
import { FILES_LABEL, STACK_IMAGE_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { IMAGE, PLATFORMS } from '../../lib/docker/spec-paths.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  at,
  compact,
  type Json,
  labelsAt,
  listAt,
  objectAt,
  setAt,
  textAt,
} from '../../lib/json/json.ts'
import type { DeploymentBody, StackChanges, StackJson } from '../../rules/api/stacks.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import { locateError } from '../../rules/stack/locate-error.ts'
import { fullNameOf, listBuilds } from '../../rules/stack/map-build.ts'
import { mapFollowing } from '../../rules/stack/map-following.ts'
import { listLogins } from '../../rules/stack/map-logins.ts'
import { mapProject, type StackObjects } from '../../rules/stack/map-project.ts'
import {
  BUILD_LABEL,
  findServiceKey,
  formatNotes,
  type Notes,
  PLANNED_DIGEST,
} from '../../rules/stack/mapping.ts'
import { areStorable, listOriginalFiles, ORIGINAL_LIMIT } from '../../rules/stack/original-files.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { checkAtomic } from '../daemon-floor.ts'
import { DaemonRefusal } from '../daemon-refusal.ts'
import { readAllText } from '../read-all.ts'
import { storeStackLogins } from '../registry/requests.ts'
import { announceRoutes } from '../route/announce.ts'
import { pinImage } from '../service/image-digest.ts'
import { findRegistryAuth } from '../service/registry-auth.ts'
import { parseChoice, parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { announceProtection } from './announce-protection.ts'
import { type BuiltImages, buildImages } from './build-images.ts'
import { changeStack, readTimeoutMs } from './change-stack.ts'
import { DeploymentRequest } from './deployment-request.ts'
import { withProjectFiles } from './folders/bind-mounts.ts'
import { withFolderImage } from './folders/folder-images.ts'
import { type FolderMerge, mergeFolder, undoMerges } from './folders/folder-merges.ts'
import { type FolderUpload, uploadFolder } from './folders/folder-uploads.ts'
import { withdrawUploads } from './folders/withdrawal.ts'
import {
  checkAhead,
  type Files,
  throwAllFaults,
  withLaterFaults,
  withoutNotes,
} from './later-faults.ts'
import { checkOwnRegistries } from './own-registries.ts'
import { readDataFlags } from './preview-data.ts'
import { chooseOwnImages, isPreviewOf, type OwnImages, withOwnImages } from './preview-images.ts'
import { readExpiry } from './previews.ts'
import type { ShownPlan } from './print-plan.ts'
import { loadAndNote, type ReadProject, readProjectFlags } from './project-flags.ts'
import { prepareRoutes, readRouteFlags } from './route-edit.ts'
import { findForeignInput, openBuilder } from './stack-builder.ts'
import { fetchSettings } from './stored-settings.ts'
import { withTraefik } from './traefik-flag.ts'

type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>

type Source = ReadProject & Files & { readonly ownImages?: OwnImages }

type Prepared = {
  readonly objects: StackObjects
  readonly built: BuiltImages
  readonly send: () => Promise<StackChanges>
  /** The uploads that `send` has completed. */
  readonly sent: readonly FolderUpload[]
  /** Takes back the changed files that `send` has merged into volumes. */
  readonly undo: () => Promise<void>
}

/** The maximum size of a deployment in bytes. The daemon refuses larger requests. */
const BODY_BYTES_MAX = 4_000_000

/**
 * Deploys the stack. With `isPlan`, it changes nothing and only prints the changes that a
 * deployment would make.
 */
export async function deployStack(
  given: CommandContext & Pick<Invocation, 'args'>,
  { isPlan }: { readonly isPlan: boolean },
): Promise<void> {
  const { args, flags } = given
  // The project's own name is usually that of production.
  if (flags.isGiven('expires') && args[0] === undefined)
    throw usageError('--expires needs the name of the preview, such as shop-pr-42')
  if (!isPlan && flags.has('atomic'))
    await readAllText(given.client.stream('/_ping', { onBegin: checkAtomic }))
  const { request: asked, read } = await readProjectFlags(given, args[0])
  const request = { ...asked, isStack: args[0] !== undefined }
  const stack = args[0] ?? readProjectName(request, read)
  const stored = await fetchSettings(given, stack)
  const named = { ...request, name: stack, stored: stored.env, authors: stored.authors }
  const files: Files = {
    read,
    stack,
    isPlan,
    stored,
    reload: (options) => loadProject({ ...named, ...options }, read),
  }
  const { project } = await withLaterFaults(given, files, () =>
    loadAndNote(given.world, named, read),
  )
  const ownImages = await chooseOwnImages(given, project, { stack, stored })
  const source = { ...files, project: withOwnImages(project, stack, ownImages), ownImages }
  const { objects, built, send, sent, undo } = await prepareDeployment(given, source)
  const declared = mapFollowing(project.model)
  const isPreview = isPreviewOf(flags, stored)
  if (declared && isPreview)
    given.world.warn('note: a preview does not follow the branch in the file')
  const following = isPreview ? undefined : declared
  const follow = async (): Promise<void> =>
    following &&
    (await import('../git/declared.ts')).followDeclared(given, stack, following, isPlan)
  if (isPlan) {
    await follow()
    const { printPlan } = await import('./print-plan.ts')
    return printPlan(given, withBuilds(await send(), built))
  }
  try {
    await changeStack(given, send, { isAtomic: flags.has('atomic'), onRollback: undo })
  } catch (error) {
    if (flags.has('atomic')) await withdrawUploads(given, sent)
    throw error
  }
  await follow()
  const routed = objects.Services.filter((spec) => isRouted(labelsAt(spec, 'Labels')))
  const remembered = [...stored.Routes, ...(readRouteFlags(flags)?.Add ?? [])]
  await announceRoutes(given, [
    ...routed.map((spec) => textAt(spec, 'Name')),
    ...remembered.map(({ Service }) => formatServiceName(stack, Service)),
  ])
  await announceProtection(given, stack)
}

/** Builds and pins the project's images, and returns the function that sends the deployment. */
export async function prepareDeployment(given: CommandContext, whole: Source): Promise<Prepared> {
  const { flags, world, client } = given
  const { project, read, stack, repository, isPlan, stored, ownImages = new Map() } = whole
  const notes: Notes = new Map()
  const context = { project, read, stack, repository, notes }
  const [plain, builds, logins] = await withLaterFaults(given, whole, () =>
    runOrRefuse(
      () => mapProject(context),
      () => (flags.has('no-build') ? [] : listBuilds(context)),
      () => listLogins(context),
      () => flags.has('with-registry-auth') && checkOwnRegistries(project, world.env),
    ),
  )
  const mapped = flags.has('traefik')
    ? { ...plain, Services: await withTraefik(given, stack, plain.Services) }
    : plain
  if (flags.has('rebuild') && flags.has('no-build'))
    throw usageError('--rebuild and --no-build cannot be used together')
  const ExpectedRevision = expectedRevision(flags.text('expect'))
  const expiry = { ...readExpiry(flags), ...(await readDataFlags(given, stored)) }
  const { edit: RouteEdit, faults } = prepareRoutes(flags, { project, stack, stored })
  if (faults.length > 0) await throwAllFaults(given, whole, faults)
  const isPreview = isPreviewOf(flags, stored)
  if (isPreview) requireValues(project, stack)
  const files = await withLaterFaults(given, whole, () =>
    withProjectFiles(mapped, context, { client, isPreview, isPlan, dataFrom: expiry.DataFrom }),
  )
  const { objects, uploads, merges } = files
  for (const text of formatNotes(notes)) world.warn(`note: ${text}`)
  for (const line of files.messages) world.warn(line)
  const hasBuilds = builds.length + files.large.length > 0
  const withFolders = files.large.map(({ spec }) =>
    findServiceKey(project, stack, textAt(spec, 'Name')),
  )
  const foreignInput = findForeignInput(project, withFolders)
  const builder = await openBuilder(given, { ...whole, foreignInput }, hasBuilds)
  if (hasBuilds && foreignInput !== undefined)
    world.warn(`note: the builds are confined to the stack, because they use ${foreignInput}`)
  const extended = files.large.map(({ spec }) => textAt(spec, ...IMAGE))
  const assemble = async (stage: 'trial' | 'real') => {
    const isTrial = stage === 'trial'
    const acting = isTrial ? withoutNotes(given) : given
    const options = { isPlan: isPlan || isTrial, isPreview, deployed: files.deployed, builder }
    const build = (): Promise<BuiltImages> =>
      buildImages(acting, builds, { ...options, stack, repository, ownImages, extended })
    const built = await (options.isPlan ? withLaterFaults(given, whole, build) : build())
    const Services = []
    const lookup = { needsAnswer: repository !== undefined, isTrial }
    for (const each of await pinServices(objects, built.pins, acting, lookup)) {
      const large = files.large.filter(
        ({ spec }) => textAt(spec, 'Name') === textAt(each.Spec, 'Name'),
      )
      const Spec = await withFolderImage(acting, each.Spec, large, options)
      Services.push({ ...each, Spec: objectAt(Spec) })
    }
    const deployment = compact({
      ...objects,
      Services,
      Prune: flags.has('prune') || undefined,
      NoRollback: (!options.isPlan && flags.has('no-rollback')) || undefined,
      ...(!options.isPlan && readAtomic(flags)),
      ExpectedRevision,
      RouteEdit,
      ...expiry,
      EnvRevision: stored.envRevision,
    })
    return { built, deployment }
  }
  const origin = { project, stack, services: objects.Services }
  // A stack that is refused must not wait for its builds, or leave images and logins behind.
  if (!isPlan && builds.length + logins.length + files.large.length > 0)
    await checkAhead(given, (await assemble('trial')).deployment, { ...origin, isPlan })
  await storeStackLogins(given, logins, { stack, isPlan })
  const { built, deployment } = await assemble('real')
  const size = JSON.stringify(deployment).length
  if (size > BODY_BYTES_MAX)
    throw new SwarmError(
      'resource-exhausted',
      `the stack is ${size} bytes including its secrets, configs and mounted files, and the limit is ${BODY_BYTES_MAX}: create large configs with "tsswarm config create", and mark them as external`,
    )
  const Files = isPlan || flags.has('no-store-files') ? [] : listOriginalFiles(project, read)
  const fits = areStorable(Files) && size + JSON.stringify(Files).length <= BODY_BYTES_MAX
  if (!fits)
    world.warn(
      `note: the Compose files are too large to be stored with the revision: the limit is ${ORIGINAL_LIMIT}, or less in a very large stack`,
    )
  const body = fits && Files.length > 0 ? { ...deployment, Files } : deployment
  const request = new DeploymentRequest(given, stack, body)
  const locate = (error: unknown): never => {
    if (!(error instanceof DaemonRefusal)) throw error
    throw locateError(error, error.refusal, origin)
  }
  const sent: FolderUpload[] = []
  const merged: FolderMerge[] = []
  const undo = (): Promise<void> => undoMerges(given, merged.splice(0))
  const send = async (): Promise<StackChanges> => {
    if (!isPlan && uploads.length + merges.length > 0) {
      // A stack that is refused must not wait for its upload, or leave a copy that grows old.
      await request.check().catch(locate)
      for (const upload of uploads) {
        await uploadFolder(given, upload, objects.Services)
        sent.push(upload)
      }
    }
    try {
      for (const merge of isPlan ? [] : merges) {
        if (merge.reply.Changed.length > 0) merged.push(merge)
        await mergeFolder(given, merge)
      }
      return await request.send(isPlan).catch(locate)
    } catch (error) {
      await undo()
      throw error
    }
  }
  return { objects, built, send, sent, undo }
}

/**
 * Extends the result of a dry run (`stack plan`) with the list of images that a deployment would
 * build. These images have no real digest yet, so the output shows `(new build)` in place of the
 * digest.
 */
function withBuilds(plan: StackChanges, { changed }: BuiltImages): ShownPlan {
  const changes = plan.Changes.map((change) => {
    if (change.Fields === undefined) return change
    const fields = change.Fields.filter(
      (field) => ![BUILD_LABEL, FILES_LABEL].some((label) => field.Path === `Labels.${label}`),
    )
    const text = JSON.stringify(fields).replaceAll(`@${PLANNED_DIGEST}`, ' (new build)')
    return { ...change, Fields: JSON.parse(text) }
  })
  const builds = changed.map(({ image, folder, pushed }) => ({
    Image: image,
    Context: folder,
    Push: pushed,
  }))
  return { ...plan, Changes: changes, Builds: builds }
}

/** A preview does not get the variables that production stores, and must not run with an empty password. */
function requireValues({ unset }: Source['project'], stack: string): void {
  if (unset.size === 0) return
  throw new SwarmError(
    'failed-precondition',
    `preview ${stack} has no value for ${[...unset].join(', ')}: set each variable in the shell or with --env-file. If it is meant to be empty, set it to an empty text`,
  )
}

function expectedRevision(text: string | undefined): number | undefined {
  return text === undefined ? undefined : parseCount(text, 'expect')
}

/** Adds image digests to the service specs. Each image is looked up only once. */
export async function pinServices(
  { Services }: Pick<StackObjects, 'Services'>,
  built: BuiltImages['pins'],
  { flags, world, client }: CommandContext,
  { needsAnswer, isTrial }: { readonly needsAnswer: boolean; readonly isTrial: boolean },
): Promise<StackJson['Services']> {
  const choice = parseChoice(flags.text('resolve-image') ?? 'always', 'resolve-image', [
    'always',
    'changed',
    'never',
  ])
  const deployed = choice === 'changed' ? await listImages(client) : new Map<string, string>()
  const Labels = { [STACK_LABEL]: textAt(Services[0], 'Labels', STACK_LABEL) }
  const pins = new Map<string, Promise<Json>>()
  const pin = (image: string, auth: string): Promise<Json> => {
    const known = pins.get(image)
    if (known !== undefined) return known
    const headers: Record<string, string> = auth === '' ? {} : { 'X-Registry-Auth': auth }
    const pinned = pinImage({ client, world }, setAt({ Labels }, IMAGE, image), headers, {
      needsAnswer,
    })
    pins.set(image, pinned)
    return pinned
  }
  return Promise.all(
    Services.map(async (spec) => {
      const image = textAt(spec, ...IMAGE)
      const auth = flags.has('with-registry-auth') ? findRegistryAuth(image, world.env) : ''
      // A trial asks no registry, because the stack's logins are not stored yet.
      const isKept = isTrial || choice === 'never' || deployed.get(textAt(spec, 'Name')) === image
      const own = built.size === 0 ? undefined : built.get(fullNameOf(image))
      const pinned = own ?? (isKept ? undefined : await pin(image, auth))
      return compact({
        Spec: pinned === undefined ? spec : withPin(spec, pinned),
        RegistryAuth: auth === '' ? undefined : auth,
      })
    }),
  )
}

/**
 * Returns `spec`, changed to run a built image. `pinned` is a partial spec that holds the image's
 * digest, platforms and build label. If the Compose file specifies a platform, that platform is
 * kept.
 */
function withPin(spec: Json, pinned: Json): Json {
  const labels = { ...objectAt(spec, 'Labels'), ...objectAt(pinned, 'Labels') }
  const withImage = setAt({ ...objectAt(spec), Labels: labels }, IMAGE, at(pinned, ...IMAGE))
  const platforms = at(spec, ...PLATFORMS) ?? at(pinned, ...PLATFORMS)
  return platforms === undefined ? withImage : setAt(withImage, PLATFORMS, platforms)
}

/**
 * Returns each deployed service's image, keyed by service name. Each image is named as in the
 * Compose file, without the digest that a deployment adds.
 */
async function listImages(client: Client): Promise<ReadonlyMap<string, string>> {
  const services = listAt(await client.get('/services'))
  return new Map(
    services.map((service) => [
      textAt(service, 'Spec', 'Name'),
      textAt(service, 'Spec', 'Labels', STACK_IMAGE_LABEL),
    ]),
  )
}

/** Returns the policy that `--atomic` gives the managers. */
function readAtomic(flags: Invocation['flags']): Pick<DeploymentBody, 'Atomic' | 'TimeoutSeconds'> {
  if (!flags.has('atomic')) return {}
  if (flags.has('no-rollback'))
    throw usageError('--atomic and --no-rollback cannot be used together')
  const timeoutMs = readTimeoutMs(flags)
  return {
    Atomic: true,
    ...(timeoutMs < Infinity && { TimeoutSeconds: Math.max(1, Math.ceil(timeoutMs / 1_000)) }),
  }
}
