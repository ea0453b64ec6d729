/** Sends a build to the daemon with the user's stored credentials, and reads its output. */
import {
  type BuildInputs,
  formatBuildInputs,
  INPUTS_REMOTE,
} from '../../lib/dockerfile/build-inputs.ts'
import { SwarmError } from '../../lib/errors.ts'
import { at, type Json, numberAt, parseJson, textAt } from '../../lib/json/json.ts'
import { toRequest } from '../client.ts'
import type { Invocation } from '../command.ts'
import { readLines } from '../frames.ts'
import { newRegistryConfig } from '../service/registry-auth.ts'
import { escapeLine } from '../text/control-characters.ts'

type Body = AsyncIterable<Uint8Array | string>

/**
 * Builds with BuildKit's rules, and yields the output as parsed JSON lines. Throws if the build
 * fails. With `stack`, the build is confined to that stack.
 */
export async function* requestBuild(
  invocation: Pick<Invocation, 'world' | 'client'>,
  options: URLSearchParams,
  body: Body,
  secrets: BuildInputs['secrets'],
  stack?: string,
): AsyncGenerator<Json> {
  const path =
    stack === undefined ? '/build' : toRequest('POST /stacks/:name/build', { name: stack }).path
  const query = new URLSearchParams([...options, ['version', '2']])
  if (secrets.size === 0) return yield* send(invocation, `${path}?${query}`, body)
  const inputs = formatBuildInputs({ secrets, remote: query.get('remote') ?? '' })
  query.set('remote', INPUTS_REMOTE)
  yield* send(invocation, `${path}?${query}`, prepend(inputs, body))
}

async function* prepend(line: string, body: Body): Body {
  yield Buffer.from(line)
  yield* body
}

async function* send(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  url: string,
  body: Body,
): AsyncGenerator<Json> {
  const headers = {
    'Content-Type': 'application/x-tar',
    'X-Registry-Config': newRegistryConfig(world),
  }
  const call = { method: 'POST', headers } as const
  for await (const { data } of readLines(client.uploadForStream(url, call, body))) {
    const line = parseJson(data.toString())
    const code = at(line, 'errorDetail', 'unavailable') === true ? 'unavailable' : 'unknown'
    if (textAt(line, 'error') !== '') throw new SwarmError(code, textAt(line, 'error'))
    if (line !== undefined) yield line
  }
}

/**
 * Formats one JSON line of build output for the terminal. Returns an empty string for per-layer
 * progress updates.
 */
export function formatBuildLine(line: Json): string {
  if (textAt(line, 'stream') !== '') return withoutControls(textAt(line, 'stream'))
  if (textAt(line, 'status') === '' || numberAt(line, 'progressDetail', 'total') > 0) return ''
  const parts = [textAt(line, 'id'), textAt(line, 'status')].filter((part) => part !== '')
  return `${escapeLine(parts.join(': '))}\n`
}

/**
 * Removes escape sequences from the build's output, so that it cannot manipulate the terminal.
 * Colours are kept.
 */
function withoutControls(text: string): string {
  const [first = '', ...parts] = text.split('\u001B')
  return [first, ...parts.map((part) => (/^\[[\d;]*m/.test(part) ? `\u001B${part}` : part))].join(
    '',
  )
}
