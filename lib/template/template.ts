/**
 * Evaluates templates in Go's text/template syntax (see `template-parser.ts`). It provides Docker's
 * functions (`json`, `split`, `join`, `title`, `lower`, `upper`, `pad`, `truncate`, `println`) and
 * Go's own (`eq`, `len`, `index`, `printf`, …). Values are printed as in Go: `true`, `[a b]`,
 * `map[k:v]`, and `<no value>` for missing ones.
 *
 * Templates in service specs come from users, so each evaluation has a budget that limits its time
 * and memory. The cost of each step and each value is deducted before the work is done. Errors give
 * a position but never quote the template, because it may contain a secret.
 */
import { refusal, SwarmError } from '../errors.ts'
import {
  type Call,
  type Operand,
  type Pipe,
  parseTemplate,
  type TemplateNode,
} from './template-parser.ts'
import { templateError } from './template-scanner.ts'

/** The data that a template can use: values, and methods such as `.Label "key"`. */
export type TemplateValue =
  | string
  | number
  | boolean
  | null
  | undefined
  | Method
  | readonly TemplateValue[]
  | TemplateObject
  | ReadonlyMap<string, string>
/**
 * An object with a fixed set of fields that a template can read. If the template is compiled as
 * strict, reading an unknown field is an error. Reading a missing key of a map, such as a label, is
 * always allowed.
 */
export type TemplateObject = { readonly [name: string]: TemplateValue }
export type Method = (...args: readonly TemplateValue[]) => TemplateValue

export type Template = (value: TemplateValue) => string

/**
 * The maximum width to which a template can pad a string. It is larger than any terminal or name
 * needs.
 */
const WIDTH_MAX = 1_000
/**
 * Evaluating a template has a work limit, counted in characters. Each list item counts as this many
 * characters.
 */
const ITEM_COST = 10
/** The evaluation of one action or operand counts as this many characters. */
const STEP_COST = 5

type Scope = {
  readonly dot: TemplateValue
  /** The variables defined in this block. Those of the enclosing blocks are in `outer`. */
  readonly variables: Map<string, TemplateValue>
  readonly outer: Scope | undefined
  /** Whether an unknown field causes an error instead of printing as `<no value>`. */
  readonly isStrict: boolean
  readonly functions: Functions
  readonly work: Budget
}

type Functions = Readonly<Record<string, Builtin>>
/**
 * A function that templates can call. `work` tracks the evaluation's remaining time and memory
 * budget. If the result can be larger than the arguments, the function must deduct the result's
 * size from `work` before it builds the result.
 */
type Builtin = (args: readonly TemplateValue[], work: Budget) => TemplateValue

export type TemplateOptions = {
  /**
   * Whether an unknown field causes an error that lists the known fields, instead of printing as
   * `<no value>`.
   */
  readonly isStrict: boolean
  /**
   * Limits the work of one evaluation, counted in steps executed and characters processed. Always
   * set it for user-supplied templates.
   */
  readonly workMax?: number
  /** A budget that several templates share, in the same unit as `workMax`. */
  readonly account?: { left: number }
  /**
   * Additional functions that the template can call. A function must not include its arguments in
   * an error message.
   */
  readonly functions?: Readonly<Record<string, Method>>
}

/**
 * Compiles a template and returns a function that evaluates it. Errors in either step are thrown as
 * a SwarmError `invalid-argument` with the position in the template.
 */
export function compileTemplate(
  source: string,
  {
    isStrict,
    workMax = Number.POSITIVE_INFINITY,
    account,
    functions: further = {},
  }: TemplateOptions,
): Template {
  const nodes = parseTemplate(source)
  const functions: Functions = {
    ...FUNCTIONS,
    ...Object.fromEntries(
      Object.entries(further).map(([name, call]) => [name, (args) => call(...args)]),
    ),
  }
  checkFunctions(source, nodes, functions)
  return (value) => {
    // The budget caps the number of characters processed, to limit time and memory. Raise it by the
    // template's length, so that even a long template can print its literal text once.
    const work = new Budget(source.length + Math.min(workMax, account?.left ?? workMax))
    const variables = new Map([['$', value]])
    try {
      return render(nodes, { dot: value, variables, outer: undefined, isStrict, functions, work })
    } catch (cause) {
      if (!(cause instanceof SwarmError)) throw cause
      throw templateError(source, work.at, cause.message)
    } finally {
      if (account !== undefined) account.left -= Math.max(0, work.spent - source.length)
    }
  }
}

/**
 * Tracks one evaluation's remaining budget, which limits its time and memory, and its current
 * position in the template.
 */
class Budget {
  #left: number
  spent = 0
  at = 0

  constructor(max: number) {
    this.#left = max
  }

  spend(amount: number): void {
    this.spent += amount
    this.#left -= amount
    if (this.#left < 0) throw refusal('the template takes too much time or memory')
  }

  /**
   * Subtracts the cost of reading or printing a value from the template's budget, which limits time
   * and memory. Throws as soon as the budget is used up.
   */
  spendValue(value: TemplateValue): void {
    if (this.#left === Number.POSITIVE_INFINITY) return
    if (typeof value === 'string') this.spend(1 + value.length)
    else if (isList(value))
      for (const item of value) {
        this.spend(ITEM_COST)
        this.spendValue(item)
      }
    else if (isMap(value) || isTemplateObject(value))
      for (const [key, member] of isMap(value) ? value : Object.entries(value)) {
        this.spend(ITEM_COST + key.length)
        this.spendValue(member)
      }
    else this.spend(1)
  }
}

/**
 * Evaluates a list of syntax tree nodes and returns the resulting text. A variable defined by one
 * node is visible to the nodes after it.
 */
function render(nodes: readonly TemplateNode[], scope: Scope): string {
  let output = ''
  for (const node of nodes) {
    scope.work.spend(STEP_COST)
    if (node.kind === 'text') {
      scope.work.spend(node.text.length)
      output += node.text
    } else if (node.kind === 'output') {
      const value = evaluate(node.pipe, scope)
      scope.work.spendValue(value)
      output += formatValue(value)
    } else if (node.kind === 'assign') scope.variables.set(node.name, evaluate(node.pipe, scope))
    else if (node.kind === 'range') output += renderRange(node, scope)
    else output += renderConditional(node, scope)
  }
  return output
}

type Block = Extract<TemplateNode, { readonly body: unknown }>

function renderConditional(node: Block, scope: Scope): string {
  const value = evaluate(node.pipe, scope)
  const [name] = node.names
  scope.work.spend(ITEM_COST)
  const inner = innerScope(scope, name === undefined ? [] : [[name, value]])
  if (!isTruthy(value)) return render(node.otherwise, inner)
  return render(node.body, node.kind === 'with' ? { ...inner, dot: value } : inner)
}

function renderRange(node: Block, scope: Scope): string {
  const value = evaluate(node.pipe, scope)
  scope.work.spend(ITEM_COST * countItems(value))
  const entries: readonly (readonly [TemplateValue, TemplateValue])[] = isList(value)
    ? value.map((item, at) => [at, item] as const)
    : entriesOf(value).sort(([a], [b]) => (a < b ? -1 : 1))
  if (entries.length === 0) return render(node.otherwise, innerScope(scope, []))
  const [first, second] = node.names
  let output = ''
  for (const [key, item] of entries) {
    scope.work.spend(1)
    const bound: (readonly [string, TemplateValue])[] = []
    if (first !== undefined) bound.push([first, second === undefined ? item : key])
    if (second !== undefined) bound.push([second, item])
    output += render(node.body, { ...innerScope(scope, bound), dot: item })
  }
  return output
}

function innerScope(outer: Scope, variables: readonly (readonly [string, TemplateValue])[]): Scope {
  return { ...outer, variables: new Map(variables), outer }
}

function findVariable(name: string, from: Scope): TemplateValue {
  for (let scope: Scope | undefined = from; scope !== undefined; scope = scope.outer) {
    if (scope.variables.has(name)) return scope.variables.get(name)
    from.work.spend(1)
  }
  throw refusal('undefined variable')
}

function evaluate(pipe: Pipe, scope: Scope): TemplateValue {
  let piped: readonly TemplateValue[] = []
  for (const call of pipe) piped = [evaluateCall(call, piped, scope)]
  return piped[0]
}

function evaluateCall(
  [first, ...rest]: Call,
  piped: readonly TemplateValue[],
  scope: Scope,
): TemplateValue {
  if (first === undefined) return undefined
  const args = [...rest.map((operand) => evaluateOperand(operand, scope)), ...piped]
  if (first.kind === 'function') return callFunction(first, args, scope)
  const value = evaluateOperand(first, scope)
  if (typeof value === 'function') return value(...args)
  if (args.length > 0) throw refusal('a value was given arguments')
  return value
}

/**
 * Calls a template function. Its arguments and result are charged against the budget that limits
 * the evaluation's time and memory.
 */
function callFunction(
  { at, name }: Extract<Operand, { readonly kind: 'function' }>,
  args: readonly TemplateValue[],
  { functions, work }: Scope,
): TemplateValue {
  const call = findFunction(name, functions)
  work.at = at
  if (call === undefined) throw refusal('there is no such function')
  if (UNMETERED.has(name)) return call(args, work)
  for (const value of args) work.spendValue(value)
  const result = call(args, work)
  work.spendValue(result)
  return result
}

function evaluateOperand(operand: Operand, scope: Scope): TemplateValue {
  scope.work.at = operand.at
  scope.work.spend(STEP_COST)
  switch (operand.kind) {
    case 'literal':
      return operand.value
    case 'function':
      return callFunction(operand, [], scope)
    case 'dot':
      return followFields(scope.dot, operand.fields, scope)
    case 'variable':
      return followFields(findVariable(operand.name, scope), operand.fields, scope)
    case 'group':
      return followFields(evaluate(operand.pipe, scope), operand.fields, scope)
    default:
      return operand satisfies never
  }
}

function followFields(from: TemplateValue, fields: readonly string[], scope: Scope): TemplateValue {
  let value = from
  for (const name of fields) {
    if (isMap(value)) value = value.get(name)
    else if (isTemplateObject(value) && Object.hasOwn(value, name)) value = value[name]
    else if (scope.isStrict && isTemplateObject(value))
      throw refusal(
        `there is no such field, use one of ${Object.keys(value)
          .map((known) => `.${known}`)
          .join(' ')}`,
      )
    else return undefined
  }
  return value
}

const FUNCTIONS: Functions = {
  json: ([value]) => JSON.stringify(value) ?? 'null',
  split: ([text, separator], work) => split(formatValue(text), formatValue(separator), work),
  join: ([list, separator], work) => join(itemsOf(list), formatValue(separator), work),
  title: ([text]) => formatValue(text).replaceAll(/(^|\s)\S/g, (letter) => letter.toUpperCase()),
  lower: ([text]) => formatValue(text).toLowerCase(),
  upper: ([text]) => formatValue(text).toUpperCase(),
  pad: ([text, before, after]) =>
    formatValue(text) === '' ? '' : blanks(before) + formatValue(text) + blanks(after),
  truncate: ([text, length], work) => truncate(formatValue(text), Number(length), work),
  print: (values) => values.map(formatValue).join(' '),
  println: (values) => `${values.map(formatValue).join(' ')}\n`,
  printf: ([format, ...values], work) => printf(formatValue(format), values, work),
  len: ([value]) => (typeof value === 'string' ? value.length : countItems(value)),
  index: ([value, ...keys], work) => {
    work.spendValue(keys)
    return keys.reduce(memberOf, value)
  },
  eq: ([left, ...rights]) => rights.some((right) => isSame(left, right)),
  ne: ([left, right]) => !isSame(left, right),
  lt: ([left, right]) => compare(left, right) < 0,
  le: ([left, right]) => compare(left, right) <= 0,
  gt: ([left, right]) => compare(left, right) > 0,
  ge: ([left, right]) => compare(left, right) >= 0,
  not: ([value]) => !isTruthy(value),
  and: (values) => values.find((value) => !isTruthy(value)) ?? values.at(-1),
  or: (values) => values.find(isTruthy) ?? values.at(-1),
}

/**
 * The template functions that do not count toward the template's memory limit. They allocate almost
 * nothing: each returns an argument, part of an argument, or a small value.
 */
const UNMETERED: ReadonlySet<string> = new Set(['and', 'index', 'len', 'not', 'or'])

function split(text: string, separator: string, work: Budget): readonly string[] {
  let count = separator === '' ? text.length : 1
  if (separator !== '')
    for (let at = text.indexOf(separator); at >= 0; at = text.indexOf(separator, at)) {
      at += separator.length
      count += 1
    }
  work.spend(ITEM_COST * count)
  return text.split(separator)
}

function join(items: readonly TemplateValue[], separator: string, work: Budget): string {
  work.spend(items.length * separator.length)
  return items.map(formatValue).join(separator)
}

function truncate(text: string, length: number, work: Budget): string {
  if (text.length <= length) return text
  work.spend(ITEM_COST * text.length)
  return [...text].slice(0, length).join('')
}

function blanks(count: TemplateValue): string {
  const width = Number(count)
  if (width >= 0 && width <= WIDTH_MAX) return ' '.repeat(width)
  throw refusal(`a field can be at most ${WIDTH_MAX} wide`)
}

function findFunction(name: string, functions: Functions): Builtin | undefined {
  return Object.hasOwn(functions, name) ? functions[name] : undefined
}

/**
 * Throws if the template uses an unknown function. Every call is checked, even one that would never
 * run, such as inside a range over an empty list.
 */
function checkFunctions(
  source: string,
  nodes: readonly TemplateNode[],
  functions: Functions,
): void {
  const checkPipe = (pipe: Pipe): void => {
    for (const operand of pipe.flat()) {
      if (operand.kind === 'function' && findFunction(operand.name, functions) === undefined)
        throw templateError(source, operand.at, 'there is no such function')
      if (operand.kind === 'group') checkPipe(operand.pipe)
    }
  }
  for (const node of nodes) {
    if (node.kind === 'text') continue
    checkPipe(node.pipe)
    if (!('body' in node)) continue
    checkFunctions(source, node.body, functions)
    checkFunctions(source, node.otherwise, functions)
  }
}

/** Formats a value the way Go's `fmt` package does. */
export function formatValue(value: TemplateValue): string {
  if (value === undefined || value === null) return '<no value>'
  if (isList(value)) return `[${value.map(formatValue).join(' ')}]`
  if (!isTemplateObject(value) && !isMap(value)) return String(value)
  const members = entriesOf(value).sort(([a], [b]) => (a < b ? -1 : 1))
  return `map[${members.map(([key, member]) => `${key}:${formatValue(member)}`).join(' ')}]`
}

function printf(format: string, values: readonly TemplateValue[], work: Budget): string {
  let next = 0
  return format.replaceAll(
    /%(-?)(\d*)(?:\.(\d+))?([%svdqt])/g,
    (_, left: string, width: string, precision: string | undefined, verb: string) => {
      if (verb === '%') return '%'
      const value = formatValue(values[next])
      next += 1
      const cut = precision === undefined ? value : value.slice(0, Number(precision))
      const text = verb === 'q' ? JSON.stringify(cut) : cut
      if (Number(width) > WIDTH_MAX) throw refusal(`a field can be at most ${WIDTH_MAX} wide`)
      work.spend(text.length + Number(width))
      return left === '-' ? text.padEnd(Number(width)) : text.padStart(Number(width))
    },
  )
}

function isTruthy(value: TemplateValue): boolean {
  if (isList(value) || isTemplateObject(value) || isMap(value)) return countItems(value) > 0
  return Boolean(value)
}

function isSame(left: TemplateValue, right: TemplateValue): boolean {
  return left === right || (left === undefined && right === null)
}

function compare(left: TemplateValue, right: TemplateValue): number {
  if (typeof left === 'number' && typeof right === 'number') return left - right
  const [a, b] = [formatValue(left), formatValue(right)]
  return a < b ? -1 : a > b ? 1 : 0
}

function memberOf(value: TemplateValue, key: TemplateValue): TemplateValue {
  if (isList(value)) return value[Number(key)]
  if (isMap(value)) return value.get(String(key))
  return isTemplateObject(value) && Object.hasOwn(value, String(key))
    ? value[String(key)]
    : undefined
}

function itemsOf(value: TemplateValue): readonly TemplateValue[] {
  return isList(value) ? value : entriesOf(value).map(([, member]) => member)
}

function countItems(value: TemplateValue): number {
  if (isList(value)) return value.length
  if (isMap(value)) return value.size
  return isTemplateObject(value) ? Object.keys(value).length : 0
}

function entriesOf(value: TemplateValue): (readonly [string, TemplateValue])[] {
  if (isMap(value)) return [...value]
  return isTemplateObject(value) ? Object.entries(value) : []
}

function isMap(value: TemplateValue): value is ReadonlyMap<string, string> {
  return value instanceof Map
}

function isList(value: TemplateValue): value is readonly TemplateValue[] {
  return Array.isArray(value)
}

function isTemplateObject(value: TemplateValue): value is TemplateObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !isMap(value)
}
