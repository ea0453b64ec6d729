/**
 * Gets the images that Docker's tasks run onto the new nodes, before anything stops. An image comes
 * from its registry if that still has the very same one, and otherwise from a Docker node.
 */
import { findReference, formatFamiliar } from '../../lib/docker/image-reference.ts'
import { IMAGE, PLATFORMS } from '../../lib/docker/spec-paths.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { at, type Json, numberAt, setAt, textAt, textsAt } from '../../lib/json/json.ts'
import { ARCHIVE_UPLOAD } from '../image/archive.ts'
import { printStatuses, pullQuery, readJsonLines } from '../image/transfer.ts'
import { pinImage } from '../service/image-digest.ts'
import { findRegistryAuth } from '../service/registry-auth.ts'
import { type Finding, note, warning } from './finding.ts'
import { ignoreMissing, type Run, reasonOf } from './run.ts'
import type { OldService } from './stacks.ts'
import { idOf, nameOfNode, type Source, unique } from './swarms.ts'

export type ImagePlan = {
  /** The name by which the new service refers to the image. */
  readonly name: string
  readonly findings: readonly Finding[]
} & (
  | { readonly kind: 'missing' }
  | { readonly kind: 'pull'; readonly spare: Held | undefined }
  | ({ readonly kind: 'copy' } & Held)
)

/** A Docker node, and the ID of an image that it has. */
type Held = { readonly nodeId: string; readonly id: string }

export async function planImage(run: Run, service: OldService, source: Source): Promise<ImagePlan> {
  const name = textAt(service.spec, ...IMAGE)
  const held = await findHeld(run, service)
  const pinned = findPinned(name, textsAt(held?.image, 'RepoDigests'))
  const refused =
    pinned &&
    (await run.client
      .get(`/distribution/${encodeURI(pinned)}/json`, {}, authOf(run, pinned))
      .then(() => '', reasonOf))
  if (pinned !== undefined && refused === '') {
    // In Docker's containerd store, the ID is the digest, and a copy keeps it. So tsswarm may know
    // the digest only from the copy of an earlier move, and then no registry has the image.
    const id = idOf(held?.image)
    const spare = held && pinned.endsWith(`@${id}`) ? { nodeId: held.nodeId, id } : undefined
    return { kind: 'pull', name: pinned, spare, findings: [note(`image ${pinned} is pulled`)] }
  }
  const findings = refused
    ? [warning(`tsswarm cannot pull ${name}, perhaps for lack of --with-registry-auth: ${refused}`)]
    : []
  if (held === undefined) {
    const text = `image ${name} is on none of the named Docker nodes, so it is not copied`
    return { kind: 'missing', name, findings: [...findings, warning(text)] }
  }
  const tagged = withoutDigest(name)
  const megabytes = Math.ceil(numberAt(held.image, 'Size') / 1e6)
  const text = `image ${tagged} is copied from ${nameOfNode(source, held.nodeId)} (${megabytes} MB)`
  const { nodeId, image } = held
  return {
    kind: 'copy',
    name: tagged,
    nodeId,
    id: idOf(image),
    findings: [...findings, note(text)],
  }
}

/** Returns the name with the digest under which Docker got the image from its registry, if it did. */
export function findPinned(name: string, repoDigests: readonly string[]): string | undefined {
  const wanted = findReference(name)
  if (wanted?.digest !== undefined) return name
  const digest = repoDigests
    .map(findReference)
    .find(
      (each) => each?.registry === wanted?.registry && each?.repository === wanted?.repository,
    )?.digest
  return digest && `${withoutDigest(name)}@${digest}`
}

/** Puts the image on the nodes, and returns the spec that runs it. */
export async function bringImage(
  run: Run,
  spec: Json,
  plan: ImagePlan,
  nodeIds: readonly string[],
  managerId: string,
): Promise<Json> {
  const named = setAt(spec, IMAGE, plan.name)
  if (plan.kind === 'missing') return named
  if (plan.kind === 'pull')
    try {
      for (const nodeId of nodeIds) await pullImage(run, plan.name, nodeId)
      return named
    } catch (error) {
      if (plan.spare === undefined || run.signal.aborted) throw error
      const name = withoutDigest(plan.name)
      run.world.warn(
        `warning: image ${name} is copied from Docker, because its pull has failed: ${messageOf(error)}`,
      )
      const copy: ImagePlan = { ...plan.spare, kind: 'copy', name, findings: [] }
      return bringImage(run, spec, copy, nodeIds, managerId)
    }
  // The tag of a copied image counts for the whole swarm only if a manager has it.
  for (const nodeId of unique([...nodeIds, managerId])) await copyImage(run, plan, nodeId)
  // A copy has one platform, and may have another digest than the registry's image.
  return pinImage(run, at(named, ...PLATFORMS) ? setAt(named, PLATFORMS, undefined) : named, {})
}

export function authOf({ options, world }: Run, image: string): Readonly<Record<string, string>> {
  const auth = options.hasRegistryAuth ? findRegistryAuth(image, world.env) : ''
  return auth === '' ? {} : { 'X-Registry-Auth': auth }
}

async function findHeld(
  { docker }: Run,
  { spec, places, imageId }: OldService,
): Promise<{ readonly nodeId: string; readonly image: Json } | undefined> {
  const isUsed = (id: string): boolean => imageId === '' || places[0]?.nodeId === id
  const path = `/images/${encodeURI(imageId || textAt(spec, ...IMAGE))}/json`
  for (const nodeId of docker.nodeIds.filter(isUsed)) {
    const image = await docker.at(nodeId).get(path).catch(ignoreMissing)
    if (image !== undefined) return { nodeId, image }
  }
  return undefined
}

function pullImage(run: Run, name: string, nodeId: string): Promise<void> {
  const call = { query: pullQuery(name), headers: authOf(run, name), signal: run.signal }
  const reply = run.client.atNode(nodeId).stream('/images/create', { ...call, method: 'POST' })
  return printStatuses(reply, undefined, false)
}

/** The image is saved by its ID, because its tag may mean a newer one by now. */
async function copyImage(
  { docker, client, signal }: Run,
  plan: ImagePlan & { readonly kind: 'copy' },
  nodeId: string,
): Promise<void> {
  const to = client.atNode(nodeId)
  const tag = (image: string): Promise<Json> =>
    to.post(`/images/${image}/tag`, { query: { repo: plan.name } })
  if (await to.get(`/images/${plan.id}/json`).catch(ignoreMissing)) return void (await tag(plan.id))
  const archive = docker.at(plan.nodeId).stream(`/images/${plan.id}/get`, { signal })
  const reply = await to.upload('/images/load', { ...ARCHIVE_UPLOAD, signal }, archive)
  // The node makes up a name for an image that has none.
  const [, loaded] = /^Loaded image: (\S+)/.exec(textAt(readJsonLines(reply)[0], 'stream')) ?? []
  if (loaded === undefined)
    throw new SwarmError('unknown', `image ${plan.name} was not loaded: ${reply.trim()}`)
  await tag(loaded)
  if (loaded !== plan.name) await to.delete(`/images/${loaded}`)
}

function withoutDigest(name: string): string {
  const reference = findReference(name)
  if (reference === undefined) return name
  return formatFamiliar({ ...reference, tag: reference.tag ?? 'migrated', digest: undefined })
}
