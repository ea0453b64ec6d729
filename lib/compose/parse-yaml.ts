/**
 * Parses the text of a Compose file into trees, one for each YAML document. The `yaml` library
 * parses the syntax. This module then determines each value's type, and refuses map keys that are
 * duplicates or are not strings. It also resolves anchors and merge keys (`<<`), and keeps the tags
 * `!reset` and `!override`.
 */
import {
  type Alias,
  CST,
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  parseAllDocuments,
  stringify,
  type YAMLMap,
  type YAMLSeq,
  type Scalar as YamlScalar,
} from 'yaml'
import { type Budget, DEPTH_MAX } from './budget.ts'
import {
  type MapNode,
  type MergeTag,
  type Node,
  refuseAt,
  type SourceLocation,
  type ValueNode,
} from './node.ts'
import { parseScalar } from './scalar.ts'

/** The maximum number of nodes in a YAML document after alias expansion. */
const NODES_MAX = 250_000

/**
 * The maximum total number of commas, `[`, `{` and line breaks in a file. This count is a cheap
 * estimate of the number of values. It is checked before parsing, because parsing takes about 10 µs
 * per value.
 */
const SEPARATORS_MAX = 100_000

/** An entry such as `key: value,` has four tokens. Anchors and tags are rare. */
const TOKENS_PER_VALUE = 5

const MERGE_KEY = '<<'

/** The extent of a value after its aliases are replaced. */
type Extent = {
  /** The number of values. */
  readonly size: number
  readonly depth: number
  /** The length of all keys and scalars. */
  readonly characters: number
}

type Sized = Extent & { readonly node: Node }

const EMPTY: Extent = { size: 1, depth: 1, characters: 0 }

type ParseContext = {
  readonly file: string
  readonly lines: LineCounter
  readonly anchors: Map<string, Sized>
  readonly budget: Budget
}

export function parseYaml(text: string, file: string, budget: Budget): readonly Node[] {
  const separators = text.match(/[,[{\n]/g)?.length ?? 0
  if (separators > SEPARATORS_MAX)
    throw refuseAt({ file, line: 1 }, `too large: more than ${SEPARATORS_MAX} lines and values`)
  if (!budget.hasNodes(separators))
    throw refuseAt({ file, line: 1 }, `too large: it has ${separators} lines and values`)
  // Invalid YAML can have many tokens without any separators, and each of them causes an error.
  const tokens = countTokens(text)
  if (!budget.hasNodes(tokens / TOKENS_PER_VALUE))
    throw refuseAt({ file, line: 1 }, `too large: it has ${tokens} words and signs`)
  checkSpaces(text, file)
  const lines = new LineCounter()
  try {
    const documents = parseDocuments(text, lines)
    return documents.flatMap((document) => {
      const [error] = document.errors
      if (error !== undefined) {
        const place = { file, line: lines.linePos(error.pos[0]).line }
        throw refuseAt(place, `invalid YAML: ${explain(error.code, error.message)}`)
      }
      if (document.contents === null) return []
      const reading = { file, lines, anchors: new Map<string, Sized>(), budget }
      const { node, size } = read(document.contents, { file, line: 1 }, reading)
      budget.spendNodes(size)
      return node.kind === 'value' && node.value === undefined ? [] : [node]
    })
  } catch (error) {
    // The parser is recursive. Thousands of nested brackets exhaust its stack and cause a
    // RangeError.
    if (error instanceof RangeError)
      throw refuseAt({ file, line: 1 }, 'its values are nested too deeply', error)
    throw error
  }
}

/** Text that was copied from a web page often has these spaces. To YAML, they are letters. */
const SPECIAL_SPACE = /[\u00a0\u2000-\u200b\u202f\u3000]/
const AS_INDENTATION = new RegExp(`^ *-?${SPECIAL_SPACE.source}`, 'm')
const AFTER_KEY = new RegExp(`^ *[\\w.-]+:${SPECIAL_SPACE.source}`, 'm')

/** Refuses special spaces that stand for indentation, or for the space after `-` or a key. */
function checkSpaces(text: string, file: string): void {
  if (!SPECIAL_SPACE.test(text)) return
  let line = 1
  let previous = ''
  let isBlock = false
  let isValue = false
  for (const token of new Lexer().lex(text)) {
    if (previous === CST.SCALAR) {
      const found = AS_INDENTATION.exec(token) ?? (isValue ? undefined : AFTER_KEY.exec(token))
      if (found && !isBlock) {
        const code = found[0].slice(-1).charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')
        throw refuseAt(
          { file, line: line + countLineBreaks(token.slice(0, found.index)) },
          `the no-break or special space U+${code} is not a space in YAML: replace it with an ordinary one`,
        )
      }
      isBlock = false
    } else if (CST.tokenType(token) === 'block-scalar-header') isBlock = true
    isValue = token === ':' || (isValue && !token.includes('\n'))
    line += countLineBreaks(token)
    previous = token
  }
}

function countLineBreaks(text: string): number {
  return text.split('\n').length - 1
}

function countTokens(text: string): number {
  let count = 0
  for (const token of new Lexer().lex(text))
    if (token !== CST.SCALAR && !/^(?:#|\s*$)/.test(token)) count += 1
  return count
}

function parseDocuments(text: string, lineCounter: LineCounter): readonly Document.Parsed[] {
  // The library goes on after a mistake, and creates an Error for each one. Recording their stack
  // traces would take most of the time.
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 0
  try {
    return parseAllDocuments(text, {
      lineCounter,
      prettyErrors: false,
      schema: 'failsafe',
      uniqueKeys: false,
      logLevel: 'silent',
    })
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

/** Formats data as YAML. Words such as `yes` are quoted, because they are booleans in YAML 1.1. */
export function formatYaml(value: unknown): string {
  return stringify(value, { compat: 'yaml-1.1', lineWidth: 0 })
}

function explain(code: string, message: string): string {
  if (code === 'TAB_AS_INDENT') return 'a tab is not allowed as indentation: use spaces'
  return `${message.charAt(0).toLowerCase()}${message.slice(1)}`
}

function read(source: unknown, above: SourceLocation, reading: ParseContext): Sized {
  const place = locationOfSource(source, above, reading)
  if (isAlias(source)) return readAlias(source, place, reading)
  const sized = readContent(source, place, reading)
  const { anchor, tag }: { anchor?: string; tag?: string } = Object(source)
  const mark = findMergeTag(tag)
  const marked = mark === undefined ? sized : { ...sized, node: { ...sized.node, mark } }
  if (anchor !== undefined) reading.anchors.set(anchor, marked)
  return marked
}

function readContent(source: unknown, place: SourceLocation, reading: ParseContext): Sized {
  if (isMap(source)) return readMap(source, place, reading)
  if (isSeq(source)) return readList(source, place, reading)
  if (!isScalar(source))
    return { ...EMPTY, node: { kind: 'value', value: undefined, text: '', place } }
  const node = readScalar(source, place)
  return { ...EMPTY, node, characters: node.text.length }
}

function readAlias(source: Alias, place: SourceLocation, { anchors, budget }: ParseContext): Sized {
  const target = anchors.get(source.source)
  if (target === undefined)
    throw refuseAt(place, `alias *${source.source}: there is no such anchor before this line`)
  budget.spendText(target.characters)
  return target
}

function readList(source: YAMLSeq, place: SourceLocation, reading: ParseContext): Sized {
  const items: Node[] = []
  let extent = EMPTY
  for (const item of source.items) {
    const found = read(item, place, reading)
    extent = addChild(extent, found, place)
    // Skip list items that have the YAML tag `!reset`, which deletes a value.
    if (found.node.mark !== 'reset') items.push(found.node)
  }
  return { ...extent, node: { kind: 'list', items, place } }
}

function readMap(source: YAMLMap, place: SourceLocation, reading: ParseContext): Sized {
  const lineOfKey = new Map<string, number>()
  let merged: readonly (readonly [string, Node])[] = []
  const entries = new Map<string, Node>()
  let extent = EMPTY
  for (const pair of source.items) {
    const at = locationOfSource(pair.key, place, reading)
    const key = readKey(pair.key, at, reading)
    const earlier = lineOfKey.get(key)
    if (earlier !== undefined)
      throw refuseAt(
        at,
        `the key "${key}" is a duplicate: it is already defined on line ${earlier}`,
      )
    lineOfKey.set(key, at.line)
    const value = read(pair.value, at, reading)
    extent = addChild(extent, { ...value, characters: key.length + value.characters }, at)
    if (key === MERGE_KEY) merged = listMerged(value.node, at)
    // Use the key's location for the entry, so that errors point to the key's line.
    else entries.set(key, { ...value.node, place: at })
  }
  for (const [key, node] of merged) if (!entries.has(key)) entries.set(key, node)
  const node: MapNode = { kind: 'map', entries, place }
  return { ...extent, node }
}

/**
 * Returns the entries that a merge key (`<<`) adds. If it refers to several maps, the first one
 * takes precedence.
 */
function listMerged(node: Node, place: SourceLocation): readonly (readonly [string, Node])[] {
  const maps = node.kind === 'list' ? node.items : [node]
  return maps.flatMap((map) => {
    if (map.kind !== 'map') throw refuseAt(place, 'the merge key << needs a map, or a list of maps')
    return [...map.entries]
  })
}

function readKey(source: unknown, place: SourceLocation, reading: ParseContext): string {
  const { node } = read(source, place, reading)
  if (node.kind === 'value' && typeof node.value === 'string') return node.value
  const shown = node.kind === 'value' ? node.text || 'null' : `a ${node.kind}`
  throw refuseAt(place, `the key ${shown} is not text: write it in quotes`)
}

function readScalar(source: YamlScalar, place: SourceLocation): ValueNode {
  const text = String(source.value ?? '')
  const kind = /^tag:yaml\.org,2002:(\w+)$/.exec(source.tag ?? '')?.[1]
  if (kind === 'str' || (kind === undefined && source.type !== 'PLAIN'))
    return { kind: 'value', value: text, text, place }
  const node: ValueNode = { kind: 'value', ...parseScalar(text), place }
  return node.value === undefined || node.text === text ? node : { ...node, written: text }
}

function addChild(parent: Extent, child: Extent, place: SourceLocation): Extent {
  const size = parent.size + child.size
  if (size > NODES_MAX)
    throw refuseAt(place, `too large: more than ${NODES_MAX} values after its aliases are replaced`)
  if (child.depth >= DEPTH_MAX)
    throw refuseAt(place, `its values are nested too deeply: the limit is ${DEPTH_MAX} levels`)
  const depth = Math.max(parent.depth, child.depth + 1)
  return { size, depth, characters: parent.characters + child.characters }
}

function findMergeTag(tag: string | undefined): MergeTag | undefined {
  return tag === '!reset' ? 'reset' : tag === '!override' ? 'override' : undefined
}

function locationOfSource(
  source: unknown,
  above: SourceLocation,
  { file, lines }: ParseContext,
): SourceLocation {
  const { range }: { range?: readonly number[] | null } = Object(source)
  const [start] = range ?? []
  return start === undefined ? above : { file, line: lines.linePos(start).line }
}
