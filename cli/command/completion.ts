/**
 * `tsswarm completion SHELL` prints a shell's completion script. The script calls `tsswarm
 * __complete` each time the user presses Tab. Completion must be fast, so object names are omitted
 * if the daemon does not respond quickly. The names are fetched with stale reads, which any manager
 * can serve even without a leader.
 */

import { type Json, listAt, parseJson, textAt, textsAt } from '../../lib/json/json.ts'
import { Client, encodeFilters } from '../client.ts'
import { Connector } from '../client-connector.ts'
import { findTarget } from '../client-endpoint.ts'
import type { CommandSpec, Invocation, Loaded, World } from '../command.ts'
import { complete, readHostFlags } from '../completion/complete.ts'
import { SCRIPTS } from '../completion/scripts.ts'
import type { Kind } from '../completion/values.ts'
import { DEFAULT_CONTEXT, readContexts } from '../context/store.ts'
import { collectHostFlags } from '../host-options.ts'
import { readAllText } from '../read-all.ts'
import { nodeName, taskName } from '../task-table.ts'
import { usageError } from '../usage-error.ts'

const TIMEOUT_MS = 1_000
/** An SSH login takes many round trips. */
const SSH_TIMEOUT_MS = 3_000

export const completionCommand: CommandSpec = {
  name: 'completion',
  summary: 'Print a shell completion script',
  args: '<bash|zsh|fish>',
  flags: [],
  examples: [
    'tsswarm completion bash > /etc/bash_completion.d/tsswarm',
    'tsswarm completion zsh > /usr/share/zsh/site-functions/_tsswarm',
    'tsswarm completion fish > ~/.config/fish/completions/tsswarm.fish',
  ],
  run: async ({ args, flags, world }) => {
    const script = SCRIPTS.get(args[0] ?? '')
    if (script === undefined)
      throw usageError(`unknown shell "${args[0]}": use ${[...SCRIPTS.keys()].join(', ')}`)
    if (flags.has('json')) world.print(JSON.stringify({ Script: script }))
    else world.write(script)
  },
}

/** Returns the hidden command `__complete`, which prints shell completions for all commands. */
export function newCompleteCommand(loadTree: () => Promise<readonly Loaded[]>): CommandSpec {
  return {
    name: '__complete',
    summary: 'Print completions for a command line',
    args: '[word...]',
    isPassThrough: true,
    flags: [],
    examples: ['tsswarm __complete -- service rm ""'],
    run: async (invocation) => printCompletion(invocation, await loadTree()),
  }
}

async function printCompletion(
  { args, world }: Invocation,
  tree: readonly Loaded[],
): Promise<void> {
  // All names share one client, and so one SSH login.
  let client: Client | undefined
  const getClient = (): Client => {
    client ??= newSilentClient(args, world)
    return client
  }
  const { candidates, hasFiles } = await complete(args, {
    tree,
    listNames: (kind) => listNames(kind, getClient, world),
  }).finally(() => client?.close())
  for (const { text, help } of candidates) world.print(`${text}\t${help}`)
  if (hasFiles) world.print(':files')
}

/** Returns a client for the daemon that the typed words choose. It prints and asks nothing. */
function newSilentClient(words: readonly string[], { env, nowMs }: World): Client {
  const given = readHostFlags(words)
  const flags = collectHostFlags((name) => given.get(name))
  const ignore = (): void => undefined
  const silent = { env, nowMs, columns: undefined, write: ignore, warn: ignore, isBatch: true }
  return new Client(new Connector(findTarget(flags, env), silent), 'stale')
}

/**
 * Fetches the names of objects, such as services, from the daemon. Returns an empty list if the
 * daemon does not answer in time.
 */
async function listNames(
  kind: Kind,
  getClient: () => Client,
  world: World,
): Promise<readonly string[]> {
  try {
    if (kind === 'context')
      return [DEFAULT_CONTEXT, ...readContexts(world.env).contexts.map(({ name }) => name)]
    const client = getClient()
    const signal = AbortSignal.timeout(client.host.startsWith('ssh:') ? SSH_TIMEOUT_MS : TIMEOUT_MS)
    if (kind === 'swarm-volume')
      return (await client.ask('GET /volumes', {}, { signal })).map(({ Name }) => Name)
    const get = async (path: string, filters?: string): Promise<Json> =>
      parseJson(await readAllText(client.stream(path, { query: { filters }, signal })))
    return [...new Set(await fetchNames(kind, get))].sort()
  } catch {
    // Errors are ignored, because a message would appear in the middle of the user's command line.
    return []
  }
}

async function fetchNames(
  kind: Exclude<Kind, 'context' | 'swarm-volume'>,
  get: (path: string, filters?: string) => Promise<Json>,
): Promise<readonly string[]> {
  switch (kind) {
    case 'service':
    case 'config':
    case 'secret':
      return listAt(await get(`/${kind}s`)).map((each) => textAt(each, 'Spec', 'Name'))
    case 'node':
      return listAt(await get('/nodes')).map(nodeName)
    case 'network':
      return listAt(await get('/networks')).map((each) => textAt(each, 'Name'))
    case 'volume':
      return listAt(await get('/volumes'), 'Volumes').map((each) => textAt(each, 'Name'))
    case 'container':
      return listAt(await get('/containers/json?all=1')).map(
        (each) => textsAt(each, 'Names')[0]?.slice(1) ?? '',
      )
    case 'task': {
      const running = encodeFilters({ 'desired-state': ['running'] })
      const [tasks, services] = await Promise.all([get('/tasks', running), get('/services')])
      const names = new Map(
        listAt(services).map((each) => [textAt(each, 'ID'), textAt(each, 'Spec', 'Name')]),
      )
      return listAt(tasks).map((task) => taskName(task, names))
    }
    default:
      return kind satisfies never
  }
}
