/**
 * Tracks the build arguments of a `docker build`: the Dockerfile's defaults and the user's values.
 * An argument is in scope from its ARG instruction to the end of the build stage. With BuildKit's
 * rules, it is also in scope in the stages that are based on that stage.
 */
import { formatPlatform, type ImagePlatform, normalizePlatform } from '../../lib/docker/platform.ts'
import { type Expansion, expandWord, splitWords } from '../../lib/dockerfile/words.ts'
import { refusal } from '../../lib/errors.ts'
import { envOf, type Stage } from './stage.ts'

/**
 * The predefined proxy arguments, such as `HTTP_PROXY`, which need no ARG instruction. They are
 * left out of the cache key and of the image's history.
 */
const PROXIES: ReadonlySet<string> = new Set(
  ['http_proxy', 'https_proxy', 'ftp_proxy', 'no_proxy', 'all_proxy'].flatMap((name) => [
    name,
    name.toUpperCase(),
  ]),
)

export type ArgsOptions = {
  /** The user's values. */
  readonly given: ReadonlyMap<string, string>
  readonly platform: ImagePlatform
  /** The name of the stage that is built. */
  readonly target: string
  readonly isClassic: boolean
}

export class BuildArgs {
  readonly #given: ReadonlyMap<string, string>
  readonly #isClassic: boolean
  /** The arguments declared before the first FROM, plus the predefined ones. */
  readonly #global: Map<string, string>
  readonly #used = new Set<string>()

  constructor({ given, platform: own, target, isClassic }: ArgsOptions) {
    this.#given = given
    this.#isClassic = isClassic
    const platform = normalizePlatform(own)
    this.#global = new Map(
      ['TARGET', 'BUILD'].flatMap((side): [string, string][] => [
        [`${side}PLATFORM`, formatPlatform(platform)],
        [`${side}OS`, platform.os],
        [`${side}OSVERSION`, ''],
        [`${side}ARCH`, platform.architecture],
        [`${side}VARIANT`, platform.variant],
      ]),
    ).set('TARGETSTAGE', target || 'default')
  }

  /**
   * Declares the arguments of an ARG instruction in a stage, or else before the first FROM. Returns
   * their text for the image's history, which leaves out the user's values.
   */
  declare(text: string, expansion: Expansion, stage?: Stage): string {
    const scope = stage?.args ?? this.#global
    // In the classic builder, an argument never replaces a variable of the image.
    const fixed = this.#isClassic && stage !== undefined ? envOf(stage) : undefined
    const shown: string[] = []
    for (const word of splitWords(text, expansion.escapeChar)) {
      const [name = '', written] = word.split(/=(.*)/s)
      if (name === '') throw refusal('ARG names can not be blank')
      this.#used.add(name)
      const given = this.#given.get(name)
      const preset =
        written === undefined || given !== undefined ? written : expandWord(written, expansion)
      const value = given ?? preset ?? this.#global.get(name)
      if (value !== undefined && !fixed?.has(name)) scope.set(name, value)
      else if (this.#isClassic) scope.delete(name)
      shown.push(preset === undefined ? name : `${name}=${preset}`)
    }
    return shown.join(' ')
  }

  findGlobal(name: string): string | undefined {
    return this.#global.has(name) ? (this.#given.get(name) ?? this.#global.get(name)) : undefined
  }

  /** Returns the function that finds the variables in a stage's instructions. */
  newFinder(stage: Stage): Expansion['find'] {
    const env = envOf(stage)
    const proxies = this.#isClassic ? this.#listProxies() : undefined
    return (name) => stage.args.get(name) ?? env.get(name) ?? proxies?.get(name)
  }

  /** Returns the environment of a RUN instruction. */
  listEnv(stage: Stage): ReadonlyMap<string, string> {
    return new Map([...this.#listProxies(), ...envOf(stage), ...stage.args])
  }

  #listProxies(): ReadonlyMap<string, string> {
    const proxies = new Map<string, string>()
    for (const name of PROXIES) {
      // BuildKit sets both spellings, whichever of them the user has given.
      const names = this.#isClassic ? [name] : [name.toLowerCase(), name.toUpperCase()]
      const value = names.map((each) => this.#given.get(each)).find((each) => each !== undefined)
      if (value !== undefined) proxies.set(name, value)
    }
    return proxies
  }

  /**
   * Returns the names of build arguments that the user has set but the Dockerfile does not declare.
   */
  listUnused(): readonly string[] {
    return [...this.#given.keys()]
      .filter((name) => !this.#used.has(name) && !PROXIES.has(name))
      .toSorted()
  }
}
