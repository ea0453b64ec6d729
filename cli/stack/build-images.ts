/**
 * Builds a stack's images on the node that the CLI talks to. Other nodes fetch the images from that
 * node. An image whose name includes a registry host is also pushed, if there is a login for it.
 *
 * A label on each service stores a hash of the image's build inputs (files and settings). If the
 * hash is unchanged, the image is not rebuilt, and the service's tasks keep running. This holds
 * even when the user deploys from a fresh checkout or through another manager. `stack-builder.ts`
 * knows the names that the images of a confined caller get.
 */
import { createHash } from 'node:crypto'
import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { IMAGE, PLATFORMS } from '../../lib/docker/spec-paths.ts'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { at, type Json, parseJson, setAt, textAt } from '../../lib/json/json.ts'
import { isConfinedImage, toConfinedImage } from '../../rules/builds/confined-images.ts'
import { fullNameOf, type ServiceBuild } from '../../rules/stack/map-build.ts'
import { BUILD_LABEL, PLANNED_DIGEST, type StackContext } from '../../rules/stack/mapping.ts'
import {
  type ContextFiles,
  findDockerfile,
  hashContext,
  locateDockerfile,
  packContext,
} from '../build/pack-context.ts'
import { formatBuildLine } from '../build/request-build.ts'
import type { Invocation } from '../command.ts'
import { transfer } from '../image/transfer.ts'
import { pinImage } from '../service/image-digest.ts'
import { findRegistryAuth } from '../service/registry-auth.ts'
import { listDeployed } from './deployed-specs.ts'
import { isWithin } from './folders/read-source.ts'
import { listBases, type OwnImages, withOwnBases } from './preview-images.ts'
import type { StackBuilder } from './stack-builder.ts'

type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>

const BUILD_ELSEWHERE = 'push the image to a registry, name it in "image", and add --no-build'

export type BuiltImages = {
  /**
   * Maps each image's name to the fields that a service spec needs in order to run exactly this
   * build. The fields are the image reference (`name@digest`), the image's platforms, and a label
   * with the hash of the build inputs.
   */
  readonly pins: ReadonlyMap<string, Json>
  /** The builds that were run. In a dry run, the builds that would have been run. */
  readonly changed: readonly ServiceBuild[]
}

/** Builds the images whose files or settings have changed. With `isPlan`, it only lists them. */
export async function buildImages(
  given: CommandContext,
  builds: readonly ServiceBuild[],
  {
    stack,
    isPlan,
    isPreview,
    repository,
    ownImages,
    builder,
    extended,
  }: Pick<StackContext, 'stack' | 'repository'> & {
    readonly isPlan: boolean
    readonly isPreview: boolean
    readonly ownImages: OwnImages
    readonly builder: StackBuilder
    /** The images to which a large folder is added. */
    readonly extended: readonly string[]
  },
): Promise<BuiltImages> {
  const deployed = builds.length === 0 ? [] : await listDeployed(given.client, stack)
  const { isConfined } = builder
  // A preview and a confined build must run the local sources, and never the published image.
  const mayPull = !isPreview && !isConfined && !given.flags.has('rebuild')
  const wanted: ServiceBuild[] = []
  for (const build of builds) {
    const isNew = repository === undefined && !build.isAlways && !findBuilt(build, deployed)
    if (isNew && lacksSources(build))
      given.world.warn(
        `note: ${build.folder} has no Dockerfile, so ${build.image} is pulled and not built`,
      )
    else if (isNew && mayPull && (await isPublishedByOthers(given, build, stack)))
      given.world.warn(
        `note: ${build.image} is in its registry, so it is pulled: to build it, add --rebuild`,
      )
    else wanted.push(build)
  }
  const sources = mapOrRefuse(wanted, (build) => ({
    build,
    files: withOwnBases(locateFiles(build, repository), build, ownImages),
  }))
  const pins = new Map<string, Json>()
  const changed: ServiceBuild[] = []
  const names = sources.flatMap(({ build }) => (isConfined ? listNames(build) : []))
  const renamed = new Map(names.map((name) => [fullNameOf(name), builder.nameOf(name)]))
  const bases = new Set([
    ...(isConfined ? extended.map(fullNameOf) : []),
    ...sources.flatMap(({ build, files }) => (isConfined ? listBases(files, build) : [])),
  ])
  for (const { build, files } of sources) {
    const hash = createHash('sha256').update(JSON.stringify([build.query, files.dockerfile]))
    // The label is public, so the hash must not depend on the values of secrets.
    hash.update([...build.secrets.keys()].join())
    await hashContext(hash, build.folder, files)
    const fingerprint = hash.digest('hex').slice(0, 32)
    const isBase = listNames(build).some((name) => bases.has(fullNameOf(name)))
    // A confined build can start only from a confined image. Other callers keep no such image,
    // because their build also sets and pushes the tags in the file.
    const isUsable = (image: string): boolean =>
      isConfined ? !isBase || isConfinedImage(image) : !isConfinedImage(image)
    const known = deployed.find((spec) => {
      const label = readLabel(spec)
      return label.fingerprint === fingerprint && isUsable(label.image)
    })
    const isKept = known !== undefined && !build.isAlways && !given.flags.has('rebuild')
    const due = isKept ? build : { ...build, pushed: await listPushed(given, build, builder) }
    if (!isKept) changed.push(due)
    const pin = isKept
      ? newPin(readLabel(known).image, at(known, ...PLATFORMS))
      : isPlan
        ? planImage(builder.nameOf(build.image), build, deployed)
        : await buildImage(given, due, withOwnBases(files, build, renamed), builder)
    const label = `${fingerprint} ${textAt(pin, ...IMAGE)}`
    for (const name of isConfined ? listNames(build) : [build.image])
      pins.set(fullNameOf(name), setAt(pin, ['Labels', BUILD_LABEL], label))
  }
  return { pins, changed }
}

function listNames({ query }: ServiceBuild): readonly string[] {
  return query.flatMap(([key, value]) => (key === 't' ? value : []))
}

/** People often download only a project's Compose file, whose image is published too. */
function lacksSources({ image, folder, dockerfile, inline }: ServiceBuild): boolean {
  return (
    image.includes('/') &&
    inline === undefined &&
    dockerfile === 'Dockerfile' &&
    findDockerfile(resolve(folder, dockerfile)) === undefined
  )
}

/** Docker Compose pulls such an image too. Whoever has a login for the registry is taken for its author. */
async function isPublishedByOthers(
  given: CommandContext,
  { image, pushed }: ServiceBuild,
  stack: string,
): Promise<boolean> {
  if (!pushed.includes(image) || (await mayHaveLogin(given, image, stack))) return false
  const path = `/distribution/${encodeURI(image)}/json`
  return given.client.get(path, { stack }).then(Boolean, () => false)
}

/** Returns the names under which the image is pushed, and says why the others are not. */
async function listPushed(
  given: CommandContext,
  build: ServiceBuild,
  { isConfined, stack }: StackBuilder,
): Promise<readonly string[]> {
  const pushed: string[] = []
  for (const name of build.pushed) {
    const reason = isConfined
      ? 'your token builds only for its stack'
      : `there is no login for ${parseReference(name).registry}`
    if (!isConfined && (await mayHaveLogin(given, name, stack))) pushed.push(name)
    else
      given.world.warn(
        `note: ${name} is not pushed, because ${reason}: the nodes get the image from each other`,
      )
  }
  return pushed
}

/** Returns a deployed service that runs an earlier build of the image. */
function findBuilt({ image }: ServiceBuild, deployed: readonly Json[]): Json {
  return deployed.find((spec) =>
    [image, toConfinedImage(image, textAt(spec, 'Labels', STACK_LABEL))].some((name) =>
      readLabel(spec).image.startsWith(withDigest(name, '')),
    ),
  )
}

function locateFiles(
  { folder: given, dockerfile, inline, refuse }: ServiceBuild,
  repository: string | undefined,
): ContextFiles {
  const folder = resolve(given)
  const path = resolve(folder, dockerfile)
  for (const [key, each] of Object.entries({ context: folder, dockerfile: path }))
    if (repository !== undefined && !isWithin(each, repository))
      throw refuse(key, 'it is outside of the repository')
  if (statSync(folder, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw refuse('context', `there is no folder ${folder}`)
  if (inline !== undefined) return locateDockerfile(folder, { text: inline })
  const found = findDockerfile(path)
  if (found === undefined) throw refuse('dockerfile', `there is no file ${path}`)
  return locateDockerfile(folder, { path: found })
}

/**
 * Reads the service label that records the last build. The label holds the hash of the build's
 * inputs and the resulting image. If the inputs are unchanged, a deployment reuses the image from
 * the label. The service's own image field is unsuitable, because `service update` might have
 * changed it since the build.
 */
function readLabel(spec: Json): { readonly fingerprint: string; readonly image: string } {
  const [fingerprint = '', image = ''] = textAt(spec, 'Labels', BUILD_LABEL).split(' ')
  return { fingerprint, image }
}

function newPin(image: string, platforms: Json): Json {
  const pin = setAt({}, IMAGE, image)
  return platforms === undefined ? pin : setAt(pin, PLATFORMS, platforms)
}

function withDigest(image: string, digest: string): string {
  return `${formatFamiliar(parseReference(image))}@${digest}`
}

/**
 * Returns placeholder image settings for `stack plan`, which builds nothing. They copy the deployed
 * service's list of platforms.
 */
function planImage(name: string, build: ServiceBuild, deployed: readonly Json[]): Json {
  const former = findBuilt(build, deployed)
  return newPin(withDigest(name, PLANNED_DIGEST), at(former, ...PLATFORMS))
}

async function buildImage(
  given: CommandContext,
  build: ServiceBuild,
  files: ContextFiles,
  builder: StackBuilder,
): Promise<Json> {
  const { flags, world } = given
  const isQuiet = flags.has('quiet') || flags.has('json')
  const secrets = new Map([...build.secrets].map(([id, read]) => [id, read()]))
  const query = new URLSearchParams({ dockerfile: files.dockerfile })
  for (const [name, value] of build.query) query.append(name, value)
  if (!isQuiet) world.print(`image ${build.image}: building`)
  // In quiet mode, the daemon sends the output only if the build fails.
  if (isQuiet) query.set('q', '1')
  const held: string[] = []
  try {
    for await (const line of builder.build(query, packContext(build.folder, files), secrets))
      if (isQuiet) held.push(formatBuildLine(line))
      else await world.writeBytes('stdout', Buffer.from(formatBuildLine(line)))
  } catch (error) {
    await world.writeBytes('stderr', Buffer.from(held.join('')))
    const advice = isCode(error, 'permission-denied') ? `: ${BUILD_ELSEWHERE}` : ''
    const reason = `image ${build.image} could not be built: ${messageOf(error)}${advice}`
    const failure = build.refuse('', reason)
    throw isCode(error, 'unavailable') ? new SwarmError(error.code, failure.message) : failure
  }
  const digests = new Map<string, string>()
  for (const name of build.pushed) {
    if (!isQuiet) world.print(`image ${name}: pushing`)
    digests.set(name, await push(given, name, builder.stack))
  }
  return pinBuilt(given, { ...build, image: builder.nameOf(build.image) }, digests.get(build.image))
}

/** Pushes an image and returns its registry digest. A failure says nothing about the project. */
async function push(
  { world, client }: CommandContext,
  name: string,
  stack: string,
): Promise<string> {
  const { registry, repository, tag } = parseReference(name)
  let digest = ''
  const print = (line: string): void => {
    digest = textAt(parseJson(line), 'aux', 'Digest') || digest
  }
  const path = `/images/${encodeURI(`${registry}/${repository}`)}/push`
  try {
    await transfer({ client, env: world.env, print, isJson: true }, path, {
      query: { tag, stack },
      name,
    })
    return digest
  } catch (cause) {
    throw new SwarmError('unavailable', messageOf(cause), { cause })
  }
}

/** Returns false only if neither the user nor the swarm has a login for the image's registry. */
async function mayHaveLogin(
  { world, client }: Omit<CommandContext, 'flags'>,
  name: string,
  stack: string,
): Promise<boolean> {
  if (findRegistryAuth(name, world.env) !== '') return true
  const { registry } = parseReference(name)
  const logins = await client.ask('GET /registries', {}).catch(() => undefined)
  return (
    logins?.some((each) => each.Registry === registry && ['', stack].includes(each.Stack)) ?? true
  )
}

/**
 * Pins a newly built image to its digest. A rebuilt image keeps its tag. Without the digest, the
 * service's spec would therefore stay the same, and no task would restart.
 */
async function pinBuilt(
  given: CommandContext,
  { image, refuse }: ServiceBuild,
  pushedDigest: string | undefined,
): Promise<Json> {
  if (pushedDigest !== undefined) {
    const found = await given.client.get(`/images/${encodeURI(image)}/json`)
    const platform = { Architecture: textAt(found, 'Architecture'), OS: textAt(found, 'Os') }
    return newPin(withDigest(image, pushedDigest), [platform])
  }
  const pin = await pinImage(given, newPin(image, undefined), {})
  if (textAt(pin, ...IMAGE).includes('@')) return pin
  throw refuse(
    '',
    `other nodes cannot get image ${image}: turn on the setting image-exchange on all nodes, or include a registry in the image name`,
  )
}
