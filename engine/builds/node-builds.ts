/**
 * Builds images on this node (`docker build`), with the rules of BuildKit or of Docker's classic
 * builder. This file prepares a build, and `build.ts` runs it. The code in `buildkit` lets Docker's
 * buildx plugin use the same builder.
 */
import { parseDockerfile } from '../../lib/dockerfile/parse.ts'
import { Build, type BuildParts, type BuildTools } from './build.ts'
import { ClientFiles, type Files } from './client-files.ts'
import { ConfinedBuilds, type ConfinedLimits, type Meters } from './confined-builds.ts'
import { Context, checkDockerfile, type HostPrograms, listSpellings } from './context.ts'
import type { BuildEvent, BuildRequest, ClientFolder, LocalBuilds } from './local-builds.ts'
import { planStages, withoutReplacedStages } from './plan.ts'
import { ImageDigests } from './source-digests.ts'

export type NodeBuildsOptions = BuildTools & {
  /** The folder for the temporary files of builds in progress. */
  readonly directory: string
  readonly confinedLimits?: ConfinedLimits | undefined
}

export class NodeBuilds implements LocalBuilds {
  readonly confined: ConfinedBuilds
  readonly #options: NodeBuildsOptions
  readonly #digests: ImageDigests

  constructor(options: NodeBuildsOptions) {
    this.#options = options
    this.confined = new ConfinedBuilds(options, options.confinedLimits)
    this.#digests = new ImageDigests(options.host)
  }

  build(
    request: BuildRequest,
    report: (event: BuildEvent) => Promise<void>,
    signal: AbortSignal,
  ): Promise<string> {
    const { confinement, names } = request
    if (confinement === undefined) return this.#build(request, report, signal)
    return this.confined.run(confinement, { names, signal }, (bounded, meters) =>
      this.#build(request, report, bounded, meters),
    )
  }

  async #build(
    request: BuildRequest,
    report: (event: BuildEvent) => Promise<void>,
    signal: AbortSignal,
    meters?: Meters,
  ): Promise<string> {
    const { host, directory, building } = this.#options
    const source = typeof request.context === 'function' ? undefined : request.context
    const isClassic = request.buildKit === undefined
    const context = await Context.open(source, {
      host,
      directory,
      signal,
      mayBeDockerfile: !isClassic,
      addMeter: (meter) => meters?.add(meter),
    })
    try {
      const { text, ...inputs } = await readInputs(request, context, host)
      const stages = planStages(parseDockerfile(text), request)
      const plan = withoutReplacedStages(stages, request.buildKit?.contexts ?? new Map())
      const images = building.open(signal)
      try {
        const build = new Build(this.#options, {
          ...inputs,
          request,
          report,
          signal,
          context,
          images,
          plan,
          isClassic,
          digests: this.#digests,
        })
        meters?.add(() => build.measure())
        return await build.run()
      } finally {
        await images.close()
      }
    } finally {
      await context.close()
    }
  }
}

async function readInputs(
  { context: source, dockerfile, buildKit }: BuildRequest,
  context: Context,
  host: HostPrograms,
): Promise<Pick<BuildParts, 'files' | 'folders'> & { readonly text: string }> {
  const open = (folder: ClientFolder, ignored?: string): ClientFiles =>
    new ClientFiles(folder, host, () => context.newFolder(), ignored)
  const folders = new Map<string, Files>()
  for (const [name, named] of buildKit?.contexts ?? [])
    if (named.kind === 'folder') folders.set(name, open(named.folder))
  const unpacked = { fetch: async () => context.root, hasCapabilities: context.hasCapabilities }
  if (buildKit?.dockerfileFolder === undefined) {
    const text = await context.readDockerfile(dockerfile)
    await context.removeIgnored(dockerfile, { hasOwnRules: buildKit !== undefined })
    return { text, files: unpacked, folders }
  }
  const names = [`${dockerfile}.dockerignore`, ...listSpellings(dockerfile)]
  const [ignored, ...texts] = await open(buildKit.dockerfileFolder).findTexts(names)
  const text = texts.find((each) => each !== undefined)
  const files = typeof source === 'function' ? open(source, ignored) : unpacked
  return { text: checkDockerfile(dockerfile, text), files, folders }
}
