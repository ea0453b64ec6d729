/**
 * Infers the type of an unquoted YAML value. Compose files follow YAML 1.2 with some YAML 1.1
 * syntax: `0440` is an octal number and `1_000` is a thousand, but `yes` and `on` are strings.
 */
import { entriesOf, formatPath, type Node, type Path } from './node.ts'

export type Scalar = {
  readonly value: string | number | boolean | undefined
  readonly text: string
  readonly isFraction?: boolean
}

const INTEGER = /^([-+]?)(?:0[xX]([\da-fA-F]+)|0[oO]?([0-7]+)|0[bB]([01]+)|(0|[1-9]\d*))$/
const FLOAT = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:[eE][-+]?\d+)?$/
const INFINITE = /^[-+]?\.(?:inf|Inf|INF)$/
const NOT_A_NUMBER = /^\.(?:nan|NaN|NAN)$/
const WORDS: ReadonlyMap<string, boolean | undefined> = new Map([
  ['', undefined],
  ['~', undefined],
  ['null', undefined],
  ['Null', undefined],
  ['NULL', undefined],
  ['true', true],
  ['True', true],
  ['TRUE', true],
  ['false', false],
  ['False', false],
  ['FALSE', false],
])
const INTEGER_MAX = 2n ** 64n

export function parseScalar(source: string): Scalar {
  if (WORDS.has(source)) {
    const value = WORDS.get(source)
    return { value, text: value === undefined ? '' : String(value) }
  }
  const first = source.charCodeAt(0)
  // Fast path: the value is plain text if its first character cannot start a number. Digits, signs
  // and the dot all have character codes from 43 to 57.
  if (first > 57 || first < 43) return { value: source, text: source }
  const plain = source.replaceAll('_', '')
  const whole = findInteger(plain)
  if (whole !== undefined) return { value: Number(whole), text: String(whole) }
  const fraction = FLOAT.test(plain) ? Number(plain) : findSpecial(source)
  if (fraction === undefined) return { value: source, text: source }
  return { value: fraction, text: formatFloat(fraction), isFraction: true }
}

function findInteger(plain: string): bigint | undefined {
  const [, sign, hexadecimal, octal, binary, decimal] = INTEGER.exec(plain) ?? []
  const digits =
    hexadecimal !== undefined
      ? `0x${hexadecimal}`
      : octal !== undefined
        ? `0o${octal}`
        : binary !== undefined
          ? `0b${binary}`
          : decimal
  if (digits === undefined) return undefined
  const size = BigInt(digits)
  if (size >= INTEGER_MAX) return undefined
  return sign === '-' ? -size : size
}

function findSpecial(source: string): number | undefined {
  if (NOT_A_NUMBER.test(source)) return Number.NaN
  if (!INFINITE.test(source)) return undefined
  return source.startsWith('-') ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY
}

/** Formats a floating-point number as Go prints it: `2.5`, `1e+06`, `+Inf`. */
function formatFloat(value: number): string {
  if (Number.isNaN(value)) return 'NaN'
  if (!Number.isFinite(value)) return value > 0 ? '+Inf' : '-Inf'
  if (value === 0) return '0'
  const [digits = '', exponent = '0'] = value.toExponential().split('e')
  const size = Number(exponent)
  if (size >= -4 && size < 6) return String(value)
  const sign = size < 0 ? '-' : '+'
  return `${digits}e${sign}${String(Math.abs(size)).padStart(2, '0')}`
}

/** The keys of the mappings whose values are passed on as text. */
const TEXT_MAPS = [
  'environment',
  'labels',
  'args',
  'annotations',
  'options',
  'driver_opts',
  'sysctls',
]

/**
 * Yields a notice for each unquoted value that reaches a program in another form than the file
 * shows, such as `01234`. Docker Compose changes them in the same way, but silently.
 */
export function* listRewritten(node: Node, path: Path = []): Iterable<string> {
  // Nothing reads an extension, unless an alias repeats it in another place.
  if (path[0]?.startsWith('x-')) return
  if (node.kind === 'list')
    for (const [index, item] of node.items.entries())
      yield* listRewritten(item, [...path, `[${index}]`])
  for (const [key, child] of entriesOf(node)) yield* listRewritten(child, [...path, key])
  if (node.kind !== 'value' || node.written === undefined) return
  if (path.length > 3 && TEXT_MAPS.includes(path.at(-2) ?? ''))
    yield `${node.place.file}:${node.place.line}: ${formatPath(path)}: YAML reads ${node.written} as ${node.text}: write it in quotes to keep it as it is`
}
