/** Defines how a tool of `tsswarm mcp` is declared. Its input is made of the API's schemas. */
import { about, matching, parse, type Schema } from '../../rules/api/schema.ts'
import type { Client } from '../client.ts'
import type { World } from '../command.ts'
import type { KnownSecrets } from './known-secrets.ts'

export type LateAnswer = {
  /** Says what has happened so far, and which tool to call next. */
  readonly advice: string
  readonly getResult?: () => string
  readonly isError?: boolean
}

export type ToolCall = {
  readonly client: Client
  /** What a tool prints there becomes its progress, and the beginning of its answer. */
  readonly world: World
  /** Aborts when the agent cancels the call, or when its answer is due. */
  readonly signal: AbortSignal
  /** Sets what the agent gets if the tool has not returned when its answer is due. */
  readonly ifLate: (answer: LateAnswer) => void
  readonly secrets: KnownSecrets
}

export type Tool<T = unknown> = {
  readonly name: string
  readonly description: string
  readonly input: Schema<T>
  /** Returns a text, of which a cut keeps the end, or JSON, of which it keeps the beginning. */
  readonly run: (call: ToolCall, input: T) => Promise<unknown>
}

export const stackName: Schema<string> = about(
  matching(/^[a-zA-Z0-9][\w.-]*$/, 'must be the name of a stack'),
  'the name of the stack',
)

/** Returns the tool in a form that takes any input, and checks it. */
export function defineTool<T>(tool: Tool<T>): Tool {
  return { ...tool, run: (call, input) => tool.run(call, parse(tool.input, input)) }
}
