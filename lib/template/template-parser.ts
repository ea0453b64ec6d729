/**
 * The parser for Go text/template syntax. It supports the subset that `--format` and services need:
 * text, fields, pipelines, function calls, `if`, `range`, `with`, variables and whitespace
 * trimming. It refuses `define`, `template`, `block` and `break`. `template-scanner.ts` produces
 * the tokens, and `template.ts` evaluates the tree.
 */
import { type Piece, scanTemplate, type Token, templateError } from './template-scanner.ts'

/**
 * One part of a function call in a template, such as the function's name or an argument. `at` is
 * its position in the template's source, for error messages.
 */
export type Operand = { readonly at: number } & OperandValue
type OperandValue =
  | { readonly kind: 'literal'; readonly value: string | number | boolean | undefined }
  | { readonly kind: 'function'; readonly name: string }
  | { readonly kind: 'dot'; readonly fields: readonly string[] }
  | { readonly kind: 'variable'; readonly name: string; readonly fields: readonly string[] }
  | { readonly kind: 'group'; readonly pipe: Pipe; readonly fields: readonly string[] }

/**
 * One command in a template, as a list of operands. If the first operand is a function, the
 * remaining operands are its arguments. A command can also be a single plain value.
 */
export type Call = readonly Operand[]
/** A pipeline of calls. Each call gets the result of the previous call as its last argument. */
export type Pipe = readonly Call[]

export type TemplateNode =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'output'; readonly pipe: Pipe }
  | { readonly kind: 'assign'; readonly name: string; readonly pipe: Pipe }
  | {
      readonly kind: 'if' | 'with' | 'range'
      readonly names: readonly string[]
      readonly pipe: Pipe
      readonly body: readonly TemplateNode[]
      readonly otherwise: readonly TemplateNode[]
    }

/**
 * The maximum depth of nested blocks and parentheses. It is limited because parsing and evaluation
 * are recursive.
 */
const DEPTH_MAX = 200
/** The maximum number of arguments in a call. They are passed on the stack. */
const ARGUMENTS_MAX = 1_000

/**
 * Parses a template. Throws a SwarmError `invalid-argument` with the position if there is an error.
 */
export function parseTemplate(source: string): readonly TemplateNode[] {
  return new Parser(source).parse()
}

type Parsed = {
  readonly nodes: readonly TemplateNode[]
  /**
   * The `{{end}}` or `{{else}}` at which the parser stopped. Undefined if the parser reached the
   * end of the template.
   */
  readonly end: Action | undefined
}
type Action = Extract<Piece, { readonly kind: 'action' }>

class Parser {
  readonly #source: string
  readonly #pieces: readonly Piece[]
  #next = 0
  #depth = 0

  constructor(source: string) {
    this.#source = source
    this.#pieces = scanTemplate(source)
  }

  parse(): readonly TemplateNode[] {
    const { nodes, end } = this.#parseNodes()
    if (end !== undefined)
      throw this.#syntaxError(end.at, 'this is only allowed inside if, range or with')
    return nodes
  }

  #parseNodes(): Parsed {
    const nodes: TemplateNode[] = []
    for (let piece = this.#pieces[this.#next]; piece; piece = this.#pieces[this.#next]) {
      this.#next += 1
      if (piece.kind === 'text') {
        nodes.push({ kind: 'text', text: piece.text })
        continue
      }
      const word = keywordOf(piece.tokens[0])
      if (word === 'end' || word === 'else') return { nodes, end: piece }
      if (word === undefined) nodes.push(this.#parseAction(piece))
      else nodes.push(this.#parseBlock(word, piece, piece.tokens.slice(1)))
    }
    return { nodes, end: undefined }
  }

  #parseBlock(
    kind: 'if' | 'with' | 'range',
    { at }: Action,
    header: readonly Token[],
  ): TemplateNode {
    this.#enter(at)
    const { names, pipe } = this.#parseHeader(header, at)
    const body = this.#parseNodes()
    const otherwise = this.#parseElse(body)
    if (otherwise.end === undefined) throw this.#syntaxError(at, `this ${kind} has no {{end}}`)
    this.#depth -= 1
    return { kind, names, pipe, body: body.nodes, otherwise: otherwise.nodes }
  }

  /**
   * Parses the part of the template between `else` and `end`. An `else if` is parsed as a nested
   * block that shares the outer block's `end`.
   */
  #parseElse({ end }: Parsed): Parsed {
    if (end === undefined) return { nodes: [], end }
    const [first, second, ...rest] = end.tokens
    if (keywordOf(first) === 'end') {
      if (second !== undefined) throw this.#syntaxError(second.at, 'unexpected text after end')
      return { nodes: [], end }
    }
    if (second === undefined) {
      const otherwise = this.#parseNodes()
      const last = otherwise.end
      if (last !== undefined && keywordOf(last.tokens[0]) !== 'end')
        throw this.#syntaxError(last.at, 'a second else')
      return otherwise
    }
    const kind = keywordOf(second)
    if (kind !== 'if' && kind !== 'with')
      throw this.#syntaxError(second.at, 'only if and with may follow else')
    return { nodes: [this.#parseBlock(kind, end, rest)], end }
  }

  #parseAction({ tokens, at }: Action): TemplateNode {
    const { names, pipe } = this.#parseHeader(tokens, at)
    const [name, second] = names
    if (second !== undefined) throw this.#syntaxError(at, 'two variables are set outside of range')
    return name === undefined ? { kind: 'output', pipe } : { kind: 'assign', name, pipe }
  }

  /**
   * Parses the header of a Go template block such as `range`: an expression, optionally after
   * `$key, $value :=`.
   */
  #parseHeader(
    tokens: readonly Token[],
    at: number,
  ): { readonly names: readonly string[]; readonly pipe: Pipe } {
    const assign = tokens.findIndex((token) => isSign(token, ':='))
    const names = tokens.slice(0, Math.max(0, assign)).filter((token) => !isSign(token, ','))
    const strange = names.find(({ kind }) => kind !== 'variable')
    if (strange !== undefined) throw this.#syntaxError(strange.at, 'only a variable can be set')
    const reader = { tokens, position: assign + 1, at }
    const pipe = this.#readPipe(reader)
    const rest = tokens[reader.position]
    if (rest !== undefined) throw this.#syntaxError(rest.at, 'unexpected )')
    return { names: names.map(({ text }) => text), pipe }
  }

  #readPipe(reader: Reader): Pipe {
    const calls: Operand[][] = [[]]
    for (
      let token = reader.tokens[reader.position];
      token;
      token = reader.tokens[reader.position]
    ) {
      if (isSign(token, ')')) break
      reader.position += 1
      if (isSign(token, '|')) calls.push([])
      else calls.at(-1)?.push({ at: token.at, ...this.#readOperand(reader, token) })
    }
    const end = reader.tokens[reader.position]?.at ?? reader.at
    if (calls.some((call) => call.length === 0)) throw this.#syntaxError(end, 'missing value')
    if (calls.some((call) => call.length > 1 + ARGUMENTS_MAX))
      throw this.#syntaxError(end, `a call has more than ${ARGUMENTS_MAX} arguments`)
    return calls
  }

  #readOperand(reader: Reader, token: Token): OperandValue {
    switch (token.kind) {
      case 'text':
        return { kind: 'literal', value: token.text }
      case 'number':
        return { kind: 'literal', value: Number(token.text) }
      case 'field':
        return { kind: 'dot', fields: namesIn(token) }
      case 'variable':
        return { kind: 'variable', name: token.text, fields: readFields(reader) }
      case 'word':
        return readWord(token.text)
      case 'sign': {
        if (token.text !== '(') throw this.#syntaxError(token.at, `unexpected ${token.text}`)
        this.#enter(token.at)
        const pipe = this.#readPipe(reader)
        if (reader.tokens[reader.position] === undefined)
          throw this.#syntaxError(token.at, 'missing )')
        reader.position += 1
        this.#depth -= 1
        return { kind: 'group', pipe, fields: readFields(reader) }
      }
      default:
        return token.kind satisfies never
    }
  }

  #enter(at: number): void {
    this.#depth += 1
    if (this.#depth > DEPTH_MAX)
      throw this.#syntaxError(at, `more than ${DEPTH_MAX} nested blocks and parentheses`)
  }

  #syntaxError(at: number, reason: string): Error {
    return templateError(this.#source, at, reason)
  }
}

type Reader = { readonly tokens: readonly Token[]; position: number; readonly at: number }

function keywordOf(token: Token | undefined): 'if' | 'with' | 'range' | 'end' | 'else' | undefined {
  if (token?.kind !== 'word') return undefined
  const { text } = token
  return text === 'if' || text === 'with' || text === 'range' || text === 'end' || text === 'else'
    ? text
    : undefined
}

function isSign(token: Token, sign: string): boolean {
  return token.kind === 'sign' && token.text === sign
}

function readWord(word: string): OperandValue {
  if (word === 'true' || word === 'false') return { kind: 'literal', value: word === 'true' }
  return word === 'nil' ? { kind: 'literal', value: undefined } : { kind: 'function', name: word }
}

/**
 * Reads the fields that directly follow a variable or a closing parenthesis, as in `$service.Spec`.
 */
function readFields(reader: Reader): readonly string[] {
  const token = reader.tokens[reader.position]
  if (token?.kind !== 'field' || token.text === '.' || !token.isJoined) return []
  reader.position += 1
  return namesIn(token)
}

function namesIn({ text }: Token): readonly string[] {
  return text.split('.').filter((name) => name !== '')
}
