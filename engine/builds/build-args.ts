/**
 * Tracks the build arguments of a `docker build`: the Dockerfile's defaults and the user's values.
 * An argument is in scope from its ARG instruction to the end of the build stage.
 */
import type { ImagePlatform } from '../runtime/node-image.ts'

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

export class BuildArgs {
  readonly #given: ReadonlyMap<string, string>
  /** The arguments declared before the first FROM, plus the platform arguments. */
  readonly #global: Map<string, string | undefined>
  #declared = new Map<string, string | undefined>()
  readonly #used = new Set<string>()

  constructor(given: ReadonlyMap<string, string>, { os, architecture, variant }: ImagePlatform) {
    this.#given = given
    const platform = [os, architecture, variant].filter((part) => part !== '').join('/')
    this.#global = new Map(
      ['TARGET', 'BUILD'].flatMap((side): [string, string][] => [
        [`${side}PLATFORM`, platform],
        [`${side}OS`, os],
        [`${side}ARCH`, architecture],
        [`${side}VARIANT`, variant],
      ]),
    )
  }

  /** Declares a build argument whose ARG instruction comes before the first FROM. */
  declareGlobal(name: string, value: string | undefined): void {
    this.#used.add(name)
    this.#global.set(name, value)
  }

  /**
   * Declares a build argument in the current build stage. If `value` is undefined, the default
   * comes from an ARG of the same name before the first FROM.
   */
  declare(name: string, value: string | undefined): void {
    this.#used.add(name)
    this.#declared.set(name, value ?? this.#global.get(name))
  }

  endStage(): void {
    this.#declared = new Map()
  }

  findGlobal(name: string): string | undefined {
    return this.#global.has(name) ? (this.#given.get(name) ?? this.#global.get(name)) : undefined
  }

  find(name: string): string | undefined {
    const isKnown = this.#declared.has(name) || PROXIES.has(name)
    return isKnown ? (this.#given.get(name) ?? this.#declared.get(name)) : undefined
  }

  /**
   * Returns the build arguments to pass to a command as `NAME=value` environment variables. A
   * variable of the same name in the image takes precedence.
   */
  listFor(env: ReadonlyMap<string, string>): {
    readonly all: readonly string[]
    /**
     * The subset of `all` that the Dockerfile declares with ARG. Only these arguments are part of
     * the command's cache key.
     */
    readonly keyed: readonly string[]
  } {
    const names = [...new Set([...this.#declared.keys(), ...PROXIES])].toSorted()
    const all = names.flatMap((name) => {
      const value = env.has(name) ? undefined : this.find(name)
      return value === undefined ? [] : [{ name, text: `${name}=${value}` }]
    })
    const keyed = all.filter(({ name }) => this.#declared.has(name))
    return { all: all.map(({ text }) => text), keyed: keyed.map(({ text }) => text) }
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
