/**
 * Build executes the instructions in a Dockerfile. Each instruction creates an image from the
 * previous one, unless the result is in the build cache. Commands run in standalone containers, and
 * files are copied directly, without a container.
 */
import { hash } from 'node:crypto'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { formatPlatform, isSamePlatform, parsePlatform } from '../../lib/docker/platform.ts'
import { SHORT_ID_LENGTH } from '../../lib/docker/short-id.ts'
import { checkInstructionCount, HISTORY_LENGTH_MAX } from '../../lib/dockerfile/limits.ts'
import { BUILDKIT_HINT, needsBuildKit } from '../../lib/dockerfile/needs-buildkit.ts'
import { type Instruction, parseTriggers } from '../../lib/dockerfile/parse.ts'
import { applySetting, isSetting, shellOf } from '../../lib/dockerfile/settings.ts'
import { expandWord, newExpansion } from '../../lib/dockerfile/words.ts'
import { isCode, messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import type { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { type JsonObject, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import { CONFINED_LABEL } from '../../rules/builds/confined-images.ts'
import { parseSignal } from '../../rules/signal.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import type { BuildImage, ImageBuild, ImageBuilding, StepFiles } from '../runtime/image-building.ts'
import type { LocalImages, LocalVolumes } from '../runtime/node-stores.ts'
import { newHexId } from '../standalone/new-container.ts'
import { BuildArgs } from './build-args.ts'
import type { Files } from './client-files.ts'
import { findConfinedBase, isImageId } from './confined-base.ts'
import type { Context, HostPrograms } from './context.ts'
import { makeFolder, type Owner, ROOT, resolveLinks } from './copy.ts'
import { findOwner, planCopy } from './copy-step.ts'
import { type BuildEvent, BuildFailure, type BuildRequest } from './local-builds.ts'
import {
  countSteps,
  listUsedStages,
  type Plan,
  type PlannedStage,
  withoutUnusedStages,
} from './plan.ts'
import { planRun } from './run-command.ts'
import { type MountParts, withMounts } from './run-mounts.ts'
import { type RunTools, runStep } from './run-step.ts'
import type { ImageDigests } from './source-digests.ts'
import type { Origin } from './sources.ts'
import { newStage, type Stage } from './stage.ts'

export type BuildTools = RunTools & {
  readonly building: ImageBuilding
  readonly images: LocalImages
  readonly host: HostPrograms
  /**
   * Locks that give one command at a time access to an exclusive cache mount, even across builds.
   */
  readonly locks: KeyedLock
  /** An in-memory folder for the files of `RUN --mount=type=secret`. */
  readonly secretDirectory: string
  readonly volumes: LocalVolumes
}

type Report = (event: BuildEvent) => Promise<void>

export type BuildParts = {
  readonly request: BuildRequest
  readonly report: Report
  readonly signal: AbortSignal
  readonly context: Context
  /** The files of the build context. */
  readonly files: Files
  /** The additional build contexts (`--build-context`) that are folders, keyed by name. */
  readonly folders: ReadonlyMap<string, Files>
  readonly images: ImageBuild
  readonly digests: ImageDigests
  readonly plan: Plan
  /** Whether the build follows the classic builder's rules instead of BuildKit's. */
  readonly isClassic: boolean
}

/**
 * Describes the image that a Dockerfile instruction produces. The image has not been stored yet.
 */
type Outcome = {
  /** The instruction's description in the image history. It is also part of the build cache key. */
  readonly createdBy: string
  /** Additional inputs to the step's cache key, such as file digests. */
  readonly sources?: readonly string[]
  /** Creates the new image's files. Not called on a build cache hit. */
  readonly files: () => Promise<StepFiles>
  /** Called after the instruction's result has been stored. */
  readonly finish?: () => Promise<void>
}

/** The image without files. It belongs to no instruction, so the output does not mention it. */
const EMPTY: Outcome = { createdBy: 'FROM scratch', files: async () => ({ kind: 'none' }) }

const OWNED: Outcome = { ...EMPTY, createdBy: `LABEL ${CONFINED_LABEL}` }

export class Build {
  readonly #options: BuildTools
  readonly #parts: BuildParts
  readonly #args: BuildArgs
  /** The finished build stages, keyed by their position in the Dockerfile. */
  readonly #stages = new Map<number, Stage>()
  readonly #containers: string[] = []
  #steps: ReadonlyMap<string, BuildImage> = new Map()
  #number = 0
  #count = 0
  #triggerCount = 0
  #historyLength = 0

  constructor(options: BuildTools, parts: BuildParts) {
    this.#options = options
    this.#parts = parts
    this.#args = new BuildArgs({
      given: parts.request.args,
      platform: options.building.platform,
      target: parts.plan.stages.at(-1)?.name ?? '',
      isClassic: parts.isClassic,
    })
  }

  async run(): Promise<string> {
    const { images, request, report, isClassic } = this.#parts
    this.#checkPlatform(request.platform)
    if (request.usesCache) this.#steps = await this.#listSteps()
    const find = (key: string): string | undefined => this.#args.findGlobal(key)
    const expansion = newExpansion(find, this.#parts.plan.escapeChar)
    for (const { text } of this.#parts.plan.globals) this.#args.declare(text, expansion)
    const plan = isClassic ? this.#parts.plan : withoutUnusedStages(this.#parts.plan, find)
    this.#count = plan.count
    for (const instruction of plan.globals) await this.#begin(instruction)
    let stage: Stage | undefined
    try {
      for (const planned of plan.stages) {
        stage = await this.#runStage(planned)
        if (!isClassic && planned === plan.stages.at(-1)) await this.#ensureImage(stage)
        // Without a step of its own, the tag would name an image that is not the stack's.
        if (request.confinement && planned === plan.stages.at(-1)) await this.#store(stage, OWNED)
        if (stage.image !== undefined) await report({ kind: 'image', id: stage.image.id })
      }
    } catch (error) {
      // A failed step's container is normally kept for debugging. If the client has disconnected,
      // nobody will debug it, so remove it.
      const isUnwanted = this.#parts.signal.aborted && request.removal !== 'never'
      if (request.removal === 'always' || isUnwanted) await this.#discardContainers()
      throw error
    }
    const unused = this.#args.listUnused()
    if (isClassic && unused.length > 0)
      await this.#print(
        `[Warning] One or more build-args [${unused.join(' ')}] were not consumed\n`,
      )
    if (!isClassic && (request.args.get('SOURCE_DATE_EPOCH') ?? find('SOURCE_DATE_EPOCH')))
      await this.#warn(
        `SOURCE_DATE_EPOCH does not change the times in the image: for that, ${BUILDKIT_HINT}`,
      )
    const image = stage?.image
    if (image === undefined)
      throw new SwarmError('invalid-argument', 'No image was generated. Is your Dockerfile empty?')
    for (const name of request.names) await images.tag(image, name)
    return image.id
  }

  /** Returns how many bytes the running command has written. */
  async measure(): Promise<number> {
    const [id] = this.#containers
    return id === undefined ? 0 : this.#options.images.measure(id)
  }

  /**
   * Returns the build cache that this build may use: the images of earlier build steps, by cache
   * key.
   */
  async #listSteps(): Promise<ReadonlyMap<string, BuildImage>> {
    const { images, request } = this.#parts
    const steps = await images.listSteps()
    if (request.cacheSources.length === 0) return steps
    const all = await this.#options.images.list()
    const parents = new Map(all.map(({ id, parentId }) => [id, parentId]))
    const allowed = new Set<string>()
    for (const source of request.cacheSources) {
      let id = (await this.#findImageId(source)) ?? ''
      for (; id !== '' && !allowed.has(id); id = parents.get(id) ?? '') allowed.add(id)
    }
    return new Map([...steps].filter(([, { id }]) => allowed.has(id)))
  }

  async #runStage(planned: PlannedStage): Promise<Stage> {
    const { from, base, instructions, position } = planned
    const { escapeChar } = this.#parts.plan
    await this.#begin(from)
    const find = (key: string): string | undefined => this.#args.findGlobal(key)
    const expansion = newExpansion(find, escapeChar)
    for (const { value = '' } of from.flags) this.#checkPlatform(expandWord(value, expansion))
    const reference = expandWord(base, expansion)
    if (reference === '') throw refusal(`base name (${base}) should not be blank`)
    const parent = this.#findStage(reference, position)
    const image = parent === undefined ? await this.#findBase(reference) : parent.image
    const document = image === undefined ? {} : await this.#parts.images.read(image)
    const stage = newStage(
      position,
      image,
      document,
      this.#parts.isClassic ? undefined : parent?.args,
    )
    const triggers = parseTriggers(textsAt(document, 'config', 'OnBuild'), escapeChar)
    this.#triggerCount += triggers.length
    checkInstructionCount(this.#count + this.#triggerCount)
    // BuildKit skips unused build stages. But the base image's ONBUILD triggers can refer
    // to a skipped stage. The triggers are known now, so run any such stage.
    const used = listUsedStages(this.#parts.plan, { ...planned, instructions: triggers }, find)
    for (const other of used) {
      if (this.#stages.has(other.position)) continue
      this.#count += countSteps([], [other])
      await this.#runStage(other)
    }
    await this.#runTriggers(stage, triggers)
    await this.#showImage(stage)
    for (const instruction of instructions) {
      await this.#begin(instruction)
      await this.#run(stage, instruction)
      await this.#showImage(stage)
    }
    this.#stages.set(position, stage)
    return stage
  }

  /** Runs the instructions that the base image defines with ONBUILD. */
  async #runTriggers(stage: Stage, triggers: readonly Instruction[]): Promise<void> {
    if (triggers.length === 0) return
    const noun = triggers.length === 1 ? 'trigger' : 'triggers'
    await this.#print(`# Executing ${triggers.length} build ${noun}`)
    await this.#print('\n')
    for (const trigger of triggers) await this.#run(stage, trigger)
  }

  /** Executes one instruction and makes its result the stage's current image. */
  async #run(stage: Stage, instruction: Instruction): Promise<void> {
    this.#parts.signal.throwIfAborted()
    await this.#store(stage, await this.#execute(stage, instruction))
  }

  /** Returns the stage's image. Right after `FROM scratch`, it first creates an empty one. */
  async #ensureImage(stage: Stage): Promise<BuildImage> {
    return stage.image ?? this.#store(stage, EMPTY)
  }

  async #store(stage: Stage, outcome: Outcome): Promise<BuildImage> {
    const { images, isClassic, request } = this.#parts
    const { image: parent, author } = stage
    const config = withOwner(stage.config, request.confinement?.stack)
    const { createdBy } = outcome
    // The history holds every expanded value, so this limit also bounds the sum of all variables.
    this.#historyLength += createdBy.length
    if (this.#historyLength > HISTORY_LENGTH_MAX)
      throw refusal(
        `the instructions expand to more than ${HISTORY_LENGTH_MAX} characters in total: keep large data in files`,
      )
    const parts = [parent?.id ?? '', createdBy, author, config, outcome.sources, isClassic]
    const key = hash('sha256', JSON.stringify(parts))
    const stored = this.#steps.get(key)
    if (stored !== undefined && (await images.keep(stored))) {
      if (outcome !== EMPTY && outcome !== OWNED) await this.#parts.report({ kind: 'cached' })
      stage.image = stored
      return stored
    }
    const files = await outcome.files()
    stage.image = await images.add({ parent, key, config, author, createdBy, files })
    await outcome.finish?.()
    return stage.image
  }

  async #execute(stage: Stage, instruction: Instruction): Promise<Outcome> {
    const { name } = instruction
    const { plan, isClassic } = this.#parts
    const expansion = newExpansion(this.#args.newFinder(stage), plan.escapeChar)
    const parts: MountParts = {
      ...this.#options,
      ...this.#parts,
      expansion,
      directory: textAt(stage.config, 'WorkingDir'),
      findOrigin: (from) => this.#findOrigin(from, stage),
      warn: (text) => this.#warn(text),
    }
    if (name === 'RUN') return this.#runCommand(stage, instruction, parts)
    const note = (text: string, space = '  '): string =>
      `${shellOf(stage.config).join(' ')} #(nop)${space}${text}`
    if (name === 'COPY' || name === 'ADD') {
      const copy = await planCopy(instruction, parts)
      return { createdBy: note(copy.note, ' '), sources: [copy.key], files: async () => copy.files }
    }
    if (name === 'ARG') {
      const shown = this.#args.declare(instruction.text, expansion, stage)
      return this.#newMetadataOutcome(note(`ARG ${shown}`))
    }
    if (name === 'MAINTAINER') {
      stage.author = instruction.text
      return this.#newMetadataOutcome(note(`MAINTAINER ${instruction.text}`))
    }
    if (!isSetting(name)) throw refusal(`${name} is not allowed here`)
    const applied = applySetting(stage.config, instruction, expansion)
    stage.config = applied.config
    for (const variable of applied.variables ?? []) stage.args.delete(variable)
    if (name === 'STOPSIGNAL') parseSignal(textAt(stage.config, 'StopSignal'))
    if (name === 'CMD') stage.hasCommand = true
    // A new ENTRYPOINT removes the inherited CMD, because that CMD was written for the base image's
    // ENTRYPOINT.
    if (name === 'ENTRYPOINT' && !stage.hasCommand) stage.config = { ...stage.config, Cmd: null }
    if (name !== 'WORKDIR') return this.#newMetadataOutcome(note(applied.note))
    const path = textAt(stage.config, 'WorkingDir')
    // Choose the owner of a folder that WORKDIR creates. With BuildKit it is the current USER, and
    // with the classic builder it is root.
    const user = isClassic ? '' : textAt(stage.config, 'User')
    return this.#newMetadataOutcome(note(applied.note, ' '), {
      kind: 'change',
      change: async (root) => {
        if ((await findInRoot(root, `${path}/`)) !== undefined) return
        const owner = user === '' ? ROOT : await this.#findFolderOwner(root, user)
        await makeFolder(root, isClassic ? path : await resolveLinks(root, path), { owner })
      },
    })
  }

  /** As in BuildKit, root stands in for a user whom the image does not have yet. */
  async #findFolderOwner(root: string, user: string): Promise<Owner> {
    try {
      return await findOwner(root, user)
    } catch (error) {
      if (!isCode(error, 'invalid-argument')) throw error
      await this.#warn(`the new folder belongs to root: ${messageOf(error)}`)
      return ROOT
    }
  }

  /**
   * Returns the result of a Dockerfile instruction that runs no command, such as ENV. To match
   * Docker's build output, it prints a made-up container id.
   */
  #newMetadataOutcome(createdBy: string, files: StepFiles = { kind: 'none' }): Outcome {
    const id = newHexId(systemRandom).slice(0, SHORT_ID_LENGTH)
    return {
      createdBy,
      files: async () => {
        await this.#print(` ---> Running in ${id}\n`)
        return files
      },
      finish: async () => {
        if (this.#parts.request.removal !== 'never')
          await this.#print(`Removing intermediate container ${id}\n`)
      },
    }
  }

  async #runCommand(stage: Stage, instruction: Instruction, parts: MountParts): Promise<Outcome> {
    const { request, report, signal, isClassic } = this.#parts
    if (stage.image === undefined && isClassic)
      throw refusal('Please provide a source image with `from` prior to commit')
    const image = await this.#ensureImage(stage)
    const { config } = stage
    const { command, mounts, network, key } = await planRun(instruction, shellOf(config), parts)
    const args = formatVariables(stage.args).toSorted()
    const prefix = args.length === 0 ? [] : [`|${args.length}`, ...args]
    const secrets = mounts.flatMap((mount) => mount.env ?? [])
    const env = formatVariables(new Map([...this.#args.listEnv(stage), ...secrets]))
    const hostname = findHostname(request, network)
    return {
      createdBy: [...prefix, ...command].join(' '),
      sources: [key, hostname ?? '', ...args],
      files: async () => {
        const hostConfig = {
          ...request.hostConfig,
          ...(network === '' ? {} : { NetworkMode: network }),
        }
        // Only the classic builder mounts the image's volumes, and so loses what is written there.
        const used = isClassic ? config : { ...config, Volumes: null }
        const document = { ...(await this.#parts.images.read(image)), config: used }
        const runReport = {
          begun: async (id: string): Promise<void> => {
            this.#containers.push(id)
            await this.#print(` ---> Running in ${id.slice(0, SHORT_ID_LENGTH)}\n`)
          },
          output: (output: string, isError: boolean): Promise<void> =>
            report({ kind: 'output', text: output, isError }),
        }
        const { containerId, exitCode, error } = await withMounts(
          mounts,
          this.#options.locks,
          (Mounts) => {
            const settings = Mounts.length === 0 ? hostConfig : { ...hostConfig, Mounts }
            const wish = { image, document, command, env, hostname, hostConfig: settings }
            return runStep(this.#options, wish, runReport, signal)
          },
        )
        if (exitCode === 0) {
          const isKept = request.removal === 'never'
          return { kind: 'container', id: containerId, isKept }
        }
        const reason = error === '' ? '' : `: ${error}`
        const message = `The command '${command.join(' ')}' returned a non-zero code: ${exitCode}`
        throw new BuildFailure(`${message}${reason}`, exitCode)
      },
      finish: async () => {
        if (request.removal !== 'never') await this.#removeContainers()
      },
    }
  }

  /** Resolves the name of an image, and pulls the image if this node does not have it. */
  async #findBase(given: string): Promise<BuildImage | undefined> {
    if (given === 'scratch') return undefined
    const { images } = this.#options
    const { request, signal, report } = this.#parts
    const named = request.buildKit?.contexts.get(toContextName(given))
    if (named?.kind === 'folder') throw needsBuildKit(`FROM with the folder ${given}`)
    const reference = named?.reference ?? given
    if (request.confinement !== undefined)
      return findConfinedBase(reference, request.confinement.stack, {
        ...this.#parts,
        store: images,
      })
    const pulls = request.pulls && !isImageId(reference)
    const known = pulls ? undefined : await this.#findStored(reference)
    if (known !== undefined && (await this.#parts.images.keep(known))) return known
    if (pulls || (await this.#findImageId(reference)) === undefined) {
      const pull = { image: reference, registryAuth: await request.findAuth(reference) }
      for await (const event of images.pull(pull, signal))
        await report({ kind: 'pull', image: reference, event })
    }
    const { image } = await images.get(reference)
    const [first] = image.names
    const found = first && (await this.#parts.images.find(first.name))
    if (found === undefined || !(await this.#parts.images.keep(found)))
      throw new SwarmError('not-found', `No such image: ${reference}`)
    return found
  }

  /** Looks up a local image by name only, which is faster than also matching IDs. */
  async #findStored(reference: string): Promise<BuildImage | undefined> {
    if (isImageId(reference)) return undefined
    return this.#parts.images.find(formatReference(parseReference(reference)))
  }

  async #findImageId(reference: string): Promise<string | undefined> {
    try {
      return (await this.#options.images.get(reference)).image.id
    } catch (error) {
      if (isCode(error, 'not-found')) return undefined
      throw error
    }
  }

  /** Returns the nearest stage before `position` that has this name and that no folder replaces. */
  #findStage(reference: string, position: number): Stage | undefined {
    const { plan, folders } = this.#parts
    const name = reference.toLowerCase()
    if (folders.has(name)) return undefined
    return this.#stages.get(plan.names.slice(0, position).lastIndexOf(name))
  }

  /**
   * Resolves `--from` to a build stage, image or folder. Without the flag, returns the build
   * context.
   */
  async #findOrigin(reference: string, { position }: Stage): Promise<Origin> {
    const { plan, folders, isClassic } = this.#parts
    const isNumber = /^\d{1,9}$/.test(reference)
    const name = (isNumber && plan.names[Number(reference)]) || toContextName(reference)
    const files = reference === '' ? this.#parts.files : folders.get(name)
    if (files !== undefined) return { kind: 'files', files }
    const stage = isNumber
      ? this.#stages.get(Number(reference))
      : this.#findStage(reference, position)
    if (stage !== undefined) return { kind: 'image', image: stage.image }
    try {
      if (isNumber) throw refusal('no earlier stage has this number')
      if (!isClassic && plan.names.includes(reference.toLowerCase()))
        throw refusal('this stage is not built yet: move it above the stage that uses it')
      return { kind: 'image', image: await this.#findBase(reference) }
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      throw new SwarmError(error.code, `invalid from flag value ${reference}: ${error.message}`, {
        cause: error,
      })
    }
  }

  #checkPlatform(text: string): void {
    const own = this.#options.building.platform
    for (const platform of text === '' ? [] : text.split(','))
      if (!isSamePlatform(parsePlatform(platform, own), own))
        throw needsBuildKit(`the platform ${platform}, only ${formatPlatform(own)}`)
  }

  async #removeContainers(): Promise<void> {
    for (const id of this.#containers.splice(0)) await this.#removeContainer(id)
  }

  /**
   * Removes the containers of a failed build. Errors are ignored, so that they do not hide the
   * build's own error.
   */
  async #discardContainers(): Promise<void> {
    for (const id of this.#containers.splice(0))
      await this.#removeContainer(id).catch(() => undefined)
  }

  async #removeContainer(id: string): Promise<void> {
    await this.#options.standalone.remove(id, { isForced: true, hasVolumes: true })
    await this.#print(`Removing intermediate container ${id.slice(0, SHORT_ID_LENGTH)}\n`)
  }

  async #begin({ source }: Instruction): Promise<void> {
    this.#number += 1
    await this.#parts.report({ kind: 'step', number: this.#number, count: this.#count, source })
  }

  async #showImage({ image }: Stage): Promise<void> {
    const id = image?.id.replace('sha256:', '').slice(0, SHORT_ID_LENGTH) ?? ''
    await this.#print(` ---> ${id}\n`)
  }

  #warn(text: string): Promise<void> {
    return this.#parts.report({ kind: 'warning', text })
  }

  #print(text: string): Promise<void> {
    return this.#parts.report({ kind: 'text', text })
  }
}

/**
 * Labels a step with its stack, whatever the Dockerfile or the base image says. The config is a part
 * of the cache key, so no other build finds the step.
 */
function withOwner(config: JsonObject, stack: string | undefined): JsonObject {
  const { [CONFINED_LABEL]: given, ...others } = objectAt(config, 'Labels')
  if (stack !== undefined) return { ...config, Labels: { ...others, [CONFINED_LABEL]: stack } }
  return given === undefined ? config : { ...config, Labels: others }
}

/** Returns the short form of an image's name, which buildx uses for `--build-context`. */
function toContextName(reference: string): string {
  return reference.replace(/^(?:docker\.io\/)?(?:library\/)?|:latest$/g, '')
}

/** Returns BuildKit's host name for commands. In a shared network, that name would not resolve. */
function findHostname(
  { buildKit, args, hostConfig }: BuildRequest,
  network: string,
): string | undefined {
  if (buildKit === undefined) return undefined
  const isShared = /^(?:host$|container:)/.test(network || textAt(hostConfig, 'NetworkMode'))
  return args.get('BUILDKIT_SANDBOX_HOSTNAME') || (isShared ? undefined : 'buildkitsandbox')
}

function formatVariables(variables: ReadonlyMap<string, string>): readonly string[] {
  return [...variables].map(([name, value]) => `${name}=${value}`)
}
