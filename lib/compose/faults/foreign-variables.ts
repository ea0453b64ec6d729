/**
 * Follows the stored variables that another token has written through a project's files
 * (docs/stack-settings.md#whose-rights-apply). The managers check the finished services with that
 * token's rights. They cannot see what the client reads from its own computer, or how it builds.
 */
import { refusal } from '../../errors.ts'
import {
  entriesOf,
  findNode,
  mapChildren,
  type Node,
  type Path,
  refuseNode,
  type SourceLocation,
  type ValueNode,
} from '../node.ts'
import { newPathTable } from '../path-table.ts'
import type { Environment } from '../resolve-environment.ts'

type Source = { readonly name: string; readonly author: string; readonly isRemoved?: boolean }
type Effect = 'refused' | 'allowed'

/** The nearest key decides. The managers check what has no entry, and `listInImages` the rest of a build. */
const EFFECTS = newPathTable<Effect>({
  include: 'refused',
  'x-tsswarm': 'refused',
  'x-tsswarm.registries.*.username': 'allowed',
  'configs.*.environment': 'refused',
  'configs.*.file': 'refused',
  'secrets.*.environment': 'refused',
  'secrets.*.file': 'refused',
  'services.*.build': 'refused',
  'services.*.build.args': 'allowed',
  'services.*.build.labels': 'allowed',
  'services.*.build.platforms': 'allowed',
  'services.*.build.tags': 'allowed',
  'services.*.build.target': 'allowed',
  'services.*.env_file': 'refused',
  'services.*.extends': 'refused',
  'services.*.label_file': 'refused',
  'services.*.profiles': 'refused',
  'services.*.security_opt': 'refused',
})
/** An item without `=` takes its value from the environment of the client. */
const PAIRS = newPathTable({ 'services.*.environment.*': true, 'services.*.build.args.*': true })
const IMAGES = newPathTable({ 'services.*.image': true })
const MARK = '\0'

/** Stands for the removed variables whose names are not stored. */
const ANY_NAME = '…'

/** Returns the value with which an env file is parsed. */
export type See = (name: string, value: string | undefined) => string | undefined

export class ForeignVariables {
  readonly #names = new Map<string, Source>()
  /** These count only where nothing else sets them. */
  readonly #removed = new Map<string, string>()
  /** Later steps keep the place of a value, also when they split or move it. */
  readonly #places = new WeakMap<SourceLocation, Source>()

  /** The places of the images whose first part has a foreign variable. That part names the registry. */
  readonly #registries = new WeakSet<SourceLocation>()

  get isEmpty(): boolean {
    return this.#names.size + this.#removed.size === 0
  }

  /** Adds the variables of a stored file that have these authors, unless stronger ones replace them. */
  add(
    authors: Environment | undefined,
    stored: Environment | undefined,
    stronger: Environment,
  ): void {
    for (const [name, author] of authors ?? [])
      if (!stored?.has(name)) this.#removed.set(name, author)
      else if (!stronger.has(name)) this.#names.set(name, { name, author })
  }

  /** Adds the variables of an env file that refer to one of them. */
  addDerived(parse: (see: See) => Environment): void {
    if (this.isEmpty) return
    const own = parse((_name, value) => value)
    const see: See = (name, value) =>
      this.#findUsed(name, value ?? own.get(name)) ? `${MARK}${name}${MARK}` : value
    for (const [name, value] of parse(see)) {
      const [, used] = value.split(MARK)
      const source = used === undefined ? undefined : this.#findUsed(used, undefined)
      if (source !== undefined && !this.#names.has(name)) this.#names.set(name, source)
    }
  }

  /** Throws if one of these variables, which steer the client, is foreign. */
  checkUnused(...names: readonly string[]): void {
    const source = this.#find(names)
    if (source !== undefined) throw refusal(explain(source))
  }

  /**
   * Takes a value in which these variables were replaced. Throws if its key acts on the client.
   * `again` replaces them once more, with other values.
   */
  trace(
    node: ValueNode,
    path: Path,
    used: ReadonlyMap<string, string | undefined>,
    again: (see: See) => string,
  ): ValueNode {
    const source = [...used].map(([name, value]) => this.#findUsed(name, value)).find(Boolean)
    if (source === undefined) return node
    const isName = PAIRS.find(path) && path.at(-1)?.startsWith('[') && !node.text.includes('=')
    if (isName || findEffect(path) === 'refused') throw refuseNode(node, path, explain(source))
    const place = { ...node.place }
    this.#places.set(place, source)
    const mark: See = (name, value) => (this.#findUsed(name, value) ? MARK : value)
    if (IMAGES.find(path) && again(mark).split('/', 1)[0]?.includes(MARK))
      this.#registries.add(place)
    return { ...node, place }
  }

  /** Throws if a foreign variable has chosen a folder of the client. Only the long form tells that. */
  checkMounts(project: Node): void {
    if (this.isEmpty) return
    for (const [name, service] of entriesOf(findNode(project, 'services'))) {
      const mounts = findNode(service, 'volumes')
      if (mounts === undefined) continue
      mapChildren(mounts, ['services', name, 'volumes'], (mount, path) => {
        const folder = findNode(mount, 'source')
        const source = folder?.kind === 'value' && folder.origin && this.#places.get(folder.place)
        if (source) throw refuseNode(mount, path, explain(source))
        return mount
      })
    }
  }

  /** For each service, describes a foreign variable that reaches its image or its build. */
  listInImages(project: Node): ReadonlyMap<string, string> {
    const found = new Map<string, string>()
    for (const [key, service] of this.isEmpty ? [] : entriesOf(findNode(project, 'services'))) {
      const [build, image] = [findNode(service, 'build'), findNode(service, 'image')]
      const args = findNode(build, 'args')
      const names = args?.kind === 'list' ? args.items.map(nameOfPair) : entriesOf(args).keys()
      const source = this.#findBelow(build) ?? this.#findBelow(image) ?? this.#find(names)
      if (source !== undefined) found.set(key, describe(source))
    }
    return found
  }

  /** For each service, describes a foreign variable that can choose the registry of its image. */
  listInRegistries(project: Node): ReadonlyMap<string, string> {
    const found = new Map<string, string>()
    for (const [key, service] of this.isEmpty ? [] : entriesOf(findNode(project, 'services'))) {
      const place = findNode(service, 'image')?.place
      const source = place && this.#registries.has(place) ? this.#places.get(place) : undefined
      if (source !== undefined) found.set(key, describe(source))
    }
    return found
  }

  #findUsed(name: string, value: string | undefined): Source | undefined {
    const author = this.#removed.get(name) ?? this.#removed.get(ANY_NAME)
    const isRemoved = value === undefined && author !== undefined
    return this.#names.get(name) ?? (isRemoved ? { name, author, isRemoved } : undefined)
  }

  #find(names: Iterable<string>): Source | undefined {
    return [...names].map((name) => this.#names.get(name)).find(Boolean)
  }

  #findBelow(node: Node | undefined): Source | undefined {
    if (node === undefined || node.kind === 'value') return node && this.#places.get(node.place)
    const children = node.kind === 'list' ? node.items : [...node.entries.values()]
    return children.map((child) => this.#findBelow(child)).find(Boolean)
  }
}

function findEffect(path: Path): Effect | undefined {
  return path.length === 0 ? undefined : (EFFECTS.find(path) ?? findEffect(path.slice(0, -1)))
}

function nameOfPair(pair: Node): string {
  return pair.kind === 'value' ? (pair.text.split('=', 1)[0] ?? '') : ''
}

function describe({ name, author, isRemoved }: Source): string {
  return `the ${isRemoved ? 'removed' : 'stored'} variable ${name} from token ${author}`
}

function explain(source: Source): string {
  const setting = `${source.name}=VALUE`
  return `${describe(source)} would choose what this command reads, builds or sends with your rights: set ${setting} in your environment, or store it yourself with "tsswarm stack env update STACK ${setting}"`
}
