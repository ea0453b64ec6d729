/**
 * Finds all that is wrong with a project's files. Each step of loading lists its own refusals, but
 * the next step needs a valid result. So the refused keys are left out, and the rest is loaded
 * again. A project that loads only in this way is never returned.
 */
import { assert } from '../../assert.ts'
import { SwarmError } from '../../errors.ts'
import {
  entriesOf,
  KeyRefusal,
  type Node,
  newMap,
  newValue,
  type Path,
  withEntry,
} from '../node.ts'
import { joinRefusals, LISTED_MAX, listRefusals } from './refusal-list.ts'

/** Each round gets one step further, and loading has about this many steps. */
const ROUNDS_MAX = 8

const OBJECTS = ['networks', 'volumes', 'secrets', 'configs']
const NEEDED_KEYS = [
  'build',
  'command',
  'deploy',
  'entrypoint',
  'extends',
  'mem_limit',
  'x-tsswarm',
]

export type RestOptions<T> = {
  /** If the files are refused, this gets their valid rest. Its refusals are listed too. */
  readonly checkRest?: ((rest: T, lost: readonly Path[]) => void) | undefined
  /** If true, `checkRest` also gets files that load, and is called until it accepts their rest. */
  readonly seeksRest?: boolean
}

/** Returns the result of `load`, or throws all refusals in the order of their lines. */
export function loadOrListFaults<T>(
  load: (skipped: readonly Path[]) => T,
  { checkRest, seeksRest = false }: RestOptions<T>,
): T {
  const found = new Map<string, SwarmError>()
  const skipped = new Map<string, Path>()
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const lost = [...skipped.values()]
    let isLoaded = false
    try {
      const project = load(lost)
      if (round === 0 && !seeksRest) return project
      isLoaded = !seeksRest
      checkRest?.(project, lost)
      if (round === 0) return project
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      for (const each of listRefusals(error)) {
        if (round === 0 || standsAlone(each, lost)) found.set(each.message, each)
        const key = findSkippable(each)
        if (key !== undefined) skipped.set(JSON.stringify(key), key)
      }
    }
    if (isLoaded || skipped.size === lost.length || found.size > LISTED_MAX) break
  }
  const [first, ...others] = [
    ...Map.groupBy(found.values(), ({ facts }) => facts['file']).values(),
  ].flatMap((ofFile) => ofFile.toSorted((left, right) => lineOf(left) - lineOf(right)))
  assert(first !== undefined, 'the first round was refused')
  throw joinRefusals(first, others)
}

/** Returns a file without a refused key. What other keys depend on gets a harmless value instead. */
export function withoutKey(file: Node, path: Path): Node {
  const [section = '', , key] = path
  const { place } = file
  if (OBJECTS.includes(section))
    return replace(file, path, newMap([['external', newValue(true, place)]], place))
  const image = newValue('image', place)
  if (isService(path)) return replace(file, path, newMap([['image', image]], place))
  return replace(file, path, key === 'image' ? image : undefined)
}

function replace(node: Node, [name = '', ...rest]: Path, value: Node | undefined): Node {
  const child = entriesOf(node).get(name)
  if (node.kind !== 'map' || child === undefined) return node
  return withEntry(node, name, rest.length === 0 ? value : replace(child, rest, value))
}

/** Returns the key that can be left out for this refusal. */
function findSkippable(refusal: SwarmError): Path | undefined {
  if (!(refusal instanceof KeyRefusal)) return undefined
  const [section = '', name, key] = refusal.path
  if (section.startsWith('x-')) return refusal.path.slice(0, 2)
  if (name !== undefined && OBJECTS.includes(section)) return [section, name]
  if (isService(refusal.path)) return refusal.path
  // A service without its profiles would become active, and its dependencies would be missing.
  return key === undefined || key === 'profiles' ? undefined : refusal.path.slice(0, 3)
}

/** Returns whether the refusal would also occur in the files with all of their keys. */
function standsAlone(refusal: SwarmError, lost: readonly Path[]): boolean {
  if (!(refusal instanceof KeyRefusal)) return refusal.facts['line'] !== undefined
  const [section, name] = refusal.path
  return !lost.some((path) => path[0] === section && path[1] === name && isNeededKey(path))
}

/** Returns whether a service that has lost this key can be refused for that alone. */
export function isNeededKey(path: Path): boolean {
  return isService(path) || NEEDED_KEYS.includes(path[2] ?? '')
}

function isService(path: Path): boolean {
  return path.length === 2 && path[0] === 'services'
}

function lineOf({ facts }: SwarmError): number {
  return Number(facts['line'] ?? 0)
}
