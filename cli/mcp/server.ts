/** Serves the tools with the Model Context Protocol. Only the protocol goes to standard output. */

import { addAbortListener, once } from 'node:events'
import { Readable, Writable } from 'node:stream'
import {
  type CallToolResult,
  McpServer,
  type ServerContext,
  type StandardSchemaWithJSON,
} from '@modelcontextprotocol/server'
import { StdioServerTransport, serveStdio } from '@modelcontextprotocol/server/stdio'
import { FILE_BYTES_MAX } from '../../lib/compose/budget.ts'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { messageOf, refusal } from '../../lib/errors.ts'
import manifest from '../../package.json' with { type: 'json' }
import { toJsonSchemaOf } from '../../rules/api/openapi.ts'
import { parse, type Schema } from '../../rules/api/schema.ts'
import type { Invocation, World } from '../command.ts'
import { newQuietWorld } from '../git/quiet-world.ts'
import { formatAnswer } from './answer.ts'
import { PLAN_TOOL, WRITE_TOOLS } from './deploy-tools.ts'
import { KnownSecrets } from './known-secrets.ts'
import { READ_TOOLS } from './read-tools.ts'
import type { LateAnswer, Tool } from './tool.ts'

type Session = Pick<Invocation, 'world' | 'client'> & { readonly secrets: KnownSecrets }

const LINE_FEED = 10
const MIB = 1024 * 1024
const MESSAGE_BYTES_MAX = 10 * MIB
/** The official client gives up after 60 s, and progress does not extend that. */
const ANSWER_MS = 50_000
const LATE = Symbol('late')
const NO_ANSWER: LateAnswer = {
  advice: 'Nothing has changed. Call problems, or call this tool again.',
  isError: true,
}
const INSTRUCTIONS =
  'These tools operate a tsswarm cluster with the rights of one token. To find a fault, call problems, then tasks and logs. Call plan before deploy. An ellipsis stands for a hidden value. Report a refusal to the user, and do not work around it.'

/** Returns when the agent closes standard input. */
export async function serveTools(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  { mayWrite }: { readonly mayWrite: boolean },
): Promise<void> {
  const session = { world, client, secrets: new KnownSecrets(client) }
  const tools = [...READ_TOOLS, PLAN_TOOL, ...(mayWrite ? WRITE_TOOLS : [])]
  let lineBytes = 0
  // The input ends before the transport refuses a long message with words of its own.
  async function* readInput(): AsyncGenerator<Uint8Array> {
    for await (const data of world.stdin) {
      const chunk = Buffer.from(data)
      lineBytes += chunk.length
      if (lineBytes > MESSAGE_BYTES_MAX) return
      const end = chunk.lastIndexOf(LINE_FEED)
      if (end >= 0) lineBytes = chunk.length - end - 1
      yield chunk
    }
  }
  const input = Readable.from(readInput(), { objectMode: false })
  const output = new Writable({
    write: (data, _, done) => void world.writeBytes('stdout', data).then(() => done(), done),
  })
  const transport = new StdioServerTransport(input, output, { maxBufferSize: MESSAGE_BYTES_MAX })
  const onerror = (error: Error): void => world.warn(error.message)
  const served = serveStdio(() => newServer(session, tools), { transport, onerror })
  // The transport can close itself after an error, and then only pauses its input.
  await Promise.race([once(input, 'close'), once(input, 'pause')])
  await served.close()
  if (lineBytes > MESSAGE_BYTES_MAX)
    throw refusal(
      `a message has more than ${MESSAGE_BYTES_MAX / MIB} MiB, and File may have ${FILE_BYTES_MAX / MIB} MiB: start the server again, and send less`,
    )
}

function newServer(session: Session, tools: readonly Tool[]): McpServer {
  const identity = { name: 'tsswarm', version: toOwnVersion(manifest.version) }
  const server = new McpServer(identity, { instructions: INSTRUCTIONS })
  for (const tool of tools) {
    const config = {
      description: tool.description,
      inputSchema: toStandardSchema(tool.input),
      annotations: { readOnlyHint: !WRITE_TOOLS.includes(tool) },
    }
    server.registerTool(tool.name, config, (input, context) => call(session, tool, input, context))
  }
  return server
}

function toStandardSchema(schema: Schema): StandardSchemaWithJSON {
  const describe = () => ({ ...toJsonSchemaOf(schema), additionalProperties: false })
  const validate = (value: unknown) => {
    try {
      return { value: parse(schema, value) }
    } catch (error) {
      return { issues: [{ message: messageOf(error) }] }
    }
  }
  const jsonSchema = { input: describe, output: describe }
  return { '~standard': { version: 1, vendor: 'tsswarm', validate, jsonSchema } }
}

async function call(
  { world: outer, client, secrets }: Session,
  tool: Tool,
  input: unknown,
  { mcpReq: { signal: cancelled, notify, _meta } }: ServerContext,
): Promise<CallToolResult> {
  const due = new AbortController()
  const signal = AbortSignal.any([cancelled, due.signal])
  const timeout = Promise.withResolvers<typeof LATE>()
  const timer = setTimeout(() => timeout.resolve(LATE), ANSWER_MS)
  let late = NO_ANSWER
  const ifLate = (next: LateAnswer): void => {
    late = next
  }
  const printed: string[] = []
  const progressToken = _meta?.progressToken
  const print = (data: string | Uint8Array): void => {
    const text = Buffer.from(data).toString()
    const progress = printed.push(text)
    if (progressToken === undefined || signal.aborted) return
    const params = { progressToken, progress, message: formatAnswer(text, secrets.hide) }
    notify({ method: 'notifications/progress', params }).catch((error: unknown) =>
      outer.warn(messageOf(error)),
    )
  }
  const world: World = {
    ...newQuietWorld({}, print),
    nowMs: outer.nowMs,
    sleep: outer.sleep,
    onInterrupt: (listener) => addAbortListener(signal, listener)[Symbol.dispose],
  }
  const answer = (result: unknown): CallToolResult['content'] => {
    const notes = [...new Set(printed)].join('')
    const parts =
      typeof result === 'string' ? [notes + result] : [...(notes ? [notes] : []), result]
    return parts.map((part) => ({ type: 'text', text: formatAnswer(part, secrets.hide) }))
  }
  const run = async (): Promise<unknown> => {
    // A service can be of any stack.
    const { name, stack, service } = Object(input)
    await secrets.learn(service === undefined ? (name ?? stack) || undefined : undefined)
    return tool.run({ client, world, signal, ifLate, secrets }, input)
  }
  try {
    const result = await Promise.race([run(), timeout.promise])
    if (result !== LATE) return { content: answer(result) }
    due.abort()
    // The advice stands outside the text whose instructions the agent must ignore.
    const text = `The tool ${tool.name} has not finished within ${ANSWER_MS / 1000} s. ${late.advice}`
    const content = [...answer(late.getResult?.() ?? ''), { type: 'text' as const, text }]
    return { content, isError: late.isError === true }
  } catch (error) {
    return { content: answer(messageOf(error)), isError: true }
  } finally {
    clearTimeout(timer)
  }
}
