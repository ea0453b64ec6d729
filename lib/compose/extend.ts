/**
 * Resolves `extends` by merging each service with its base service. The base may be in the same
 * file or in another one, and may itself extend a service.
 */
import { type Budget, DEPTH_MAX } from './budget.ts'
import { applyMergeTags, mergeNodes } from './merge.ts'
import {
  entriesOf,
  findNode,
  findText,
  isNull,
  type MapNode,
  type Node,
  type Path,
  refuseNode,
  withEntry,
} from './node.ts'
import { type Folders, toAbsolute } from './resolve-paths.ts'

export type ExtendContext = {
  readonly path: string
  /** Two folders: the base for this Compose file's relative paths, and the user's home. */
  readonly folders: Folders
  readonly budget: Budget
  /** Returns the services of another Compose file, or undefined if it has none. */
  readonly loadServices: (path: string) => Node | undefined
}

/**
 * A Compose file that contains base services for `extends`. A base service can use `extends` too.
 * `done` caches the fully resolved base services by name.
 */
type Source = {
  readonly path: string
  readonly services: Node | undefined
  readonly done: Map<string, Node>
}

export function extendServices(file: MapNode, extending: ExtendContext): MapNode {
  const services = findNode(file, 'services')
  if (services?.kind !== 'map') return file
  const isExtending = [...services.entries.values()].some((each) => findNode(each, 'extends'))
  if (!isExtending) return file
  const extender = new Extender(extending, services)
  const entries = [...services.entries.keys()].map((name) => [name, extender.extend(name)] as const)
  return withEntry(file, 'services', { ...services, entries: new Map(entries) })
}

class Extender {
  readonly #context: ExtendContext
  readonly #sources = new Map<string, Source>()
  readonly #rootSource: Source

  constructor(extending: ExtendContext, services: Node) {
    this.#context = extending
    this.#rootSource = { path: extending.path, services, done: new Map() }
  }

  extend(name: string): Node {
    return this.#extend(name, this.#rootSource, [])
  }

  #extend(name: string, source: Source, chain: readonly string[]): Node {
    const known = source.done.get(name)
    if (known !== undefined) return known
    const service = entriesOf(source.services).get(name)
    if (service === undefined) throw new TypeError(`service ${name} is not in ${source.path}`)
    const extended = this.#merge(service, name, source, chain)
    source.done.set(name, extended)
    return extended
  }

  #merge(service: Node, name: string, source: Source, chain: readonly string[]): Node {
    const reference = findNode(service, 'extends')
    if (service.kind !== 'map' || reference === undefined) return service
    const path = ['services', name, 'extends']
    const own = withEntry(service, 'extends', undefined)
    const baseName = findText(reference) ?? findText(findNode(reference, 'service'))
    if (baseName === undefined) throw refuseNode(reference, path, 'service is missing')
    const steps = [...chain, `${name} in ${source.path}`]
    const base = this.#findSource(reference, path, source)
    if (!entriesOf(base.services).has(baseName))
      throw refuseNode(reference, path, `there is no service "${baseName}" in ${base.path}`)
    if (steps.includes(`${baseName} in ${base.path}`)) {
      const circle = [...steps, `${baseName} in ${base.path}`].join(' -> ')
      throw refuseNode(reference, path, `the services extend each other in a cycle: ${circle}`)
    }
    if (steps.length >= DEPTH_MAX)
      throw refuseNode(
        reference,
        path,
        `more than ${DEPTH_MAX} services extend each other: shorten the chain`,
      )
    const extended = this.#extend(baseName, base, steps)
    this.#context.budget.spendTree(extended)
    if (isNull(extended)) return own
    return mergeNodes(applyMergeTags(extended), own, ['services', name])
  }

  #findSource(reference: Node, path: Path, source: Source): Source {
    const file = findText(findNode(reference, 'file'))
    if (file === undefined) return source
    const target = toAbsolute(file, this.#context.folders)
    const known = this.#sources.get(target)
    if (known !== undefined) return known
    let services: Node | undefined
    try {
      services = this.#context.loadServices(target)
    } catch (error) {
      throw error instanceof Error ? refuseNode(reference, path, error.message, error) : error
    }
    const loaded: Source = { path: target, services, done: new Map() }
    this.#sources.set(target, loaded)
    return loaded
  }
}
